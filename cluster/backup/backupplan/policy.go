package backupplan

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// PolicyKind is the kind of the documents that hold a PostedPolicy.
	PolicyKind = "backup-policy"
	// MaxPolicies limits the policies of a cluster.
	MaxPolicies = 64
	maxPriority = 1000
)

// Policy is one plan for all guests, or for those with a tag.
type Policy struct {
	Name      string `json:"name"`
	Tag       string `json:"tag,omitempty"` // empty: all guests
	ExceptTag string `json:"except_tag,omitempty"`
	Priority  int    `json:"priority,omitempty"`
	Plan      Plan   `json:"plan"`
}

var policyName = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,31}$`)

// Complete fills in the defaults and validates the policy.
func (p Policy) Complete() (_ Policy, err error) {
	for _, tag := range []string{p.Tag, p.ExceptTag} {
		if err := names.Tag(tag); tag != "" && err != nil {
			return p, err
		}
	}
	switch {
	case !policyName.MatchString(p.Name):
		return p, fmt.Errorf("%q is not a valid policy name: use 1 to 32 lowercase letters, digits and hyphens", textfmt.Short(p.Name, 40))
	case p.Tag != "" && p.Tag == p.ExceptTag:
		return p, errors.New("a policy can't select and exclude the same tag")
	case p.Priority < 0 || p.Priority > maxPriority:
		return p, fmt.Errorf("the priority must be 0 to %d, not %d", maxPriority, p.Priority)
	case p.Plan.Host != "":
		return p, errors.New("a policy can't be pinned to a host: give the guest its own plan")
	}
	p.Plan, err = p.Plan.Complete()
	return p, err
}

// Scope describes the guests that the policy selects.
func (p Policy) Scope() string {
	text := "all guests"
	if p.Tag != "" {
		text = "tag " + p.Tag
	}
	if p.ExceptTag != "" {
		text += " except tag " + p.ExceptTag
	}
	return text
}

// PostedPolicy is a policy as stored in the document store.
type PostedPolicy struct {
	Policy
	Mounts  map[string]string `json:"mounts,omitempty"` // for the Record of each guest
	Version uint64            `json:"-"`                // of its document
}

// Level returns the cluster level that the document needs.
func (p PostedPolicy) Level() int { return max(4, p.Plan.Level()) }

// SortPolicies sorts by precedence: those with a tag first, then by descending priority, then by name.
func SortPolicies(all []PostedPolicy) {
	slices.SortFunc(all, func(a, b PostedPolicy) int {
		return cmp.Or(min(len(b.Tag), 1)-min(len(a.Tag), 1), b.Priority-a.Priority, cmp.Compare(a.Name, b.Name))
	})
}

// Under returns the plan that a guest with these tags should have under the sorted policies, or nil if none. It returns
// s.Plan itself if that is up to date, which a guest's own plan always is.
func (s *State) Under(policies []PostedPolicy, tags []string, now time.Time) *Posted {
	i := slices.IndexFunc(policies, func(p PostedPolicy) bool {
		return (p.Tag == "" || slices.Contains(tags, p.Tag)) && !slices.Contains(tags, p.ExceptTag)
	})
	switch old := s.Plan; {
	case old != nil && (old.Policy == "" || i >= 0 && old.PolicyVersion == policies[i].Version):
		return old
	case i < 0:
		return nil
	}
	p := policies[i]
	next := s.Replaced(p.Plan, now)
	next.Policy, next.PolicyVersion, next.Adopted = p.Name, p.Version, s.staysAdopted(p.Name, p.Plan)
	return &next
}

// staysAdopted reports whether an adoption also holds for the next plan.
func (s *State) staysAdopted(policy string, next Plan) bool {
	return s.Plan != nil && s.Plan.Adopted && s.Plan.Policy == policy && s.Plan.Directory == next.Directory
}

// PolicyStatus is a policy with the guests that follow it.
type PolicyStatus struct {
	Policy
	Revision string   `json:"revision,omitempty"` // of its settings
	Guests   []string `json:"guests"`
}
