package placement

import (
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/pollux-ha/pollux/internal/names"
)

// Limits of a rule.
const (
	MaxRuleHosts    = 128
	MaxLabels       = 16
	MaxAntiAffinity = 16
)

// Rule constrains the hosts of a pooled guest. Hosts and Labels are hard constraints. Apart and Rooms are soft: they
// are violated if the guest would otherwise have no replica.
type Rule struct {
	// Hosts are the only allowed hosts. If it is empty, all are allowed.
	Hosts []string `json:"hosts,omitempty"`
	// Labels must all be present on a host.
	Labels []string `json:"labels,omitempty"`
	// Apart are the anti-affinity guests, which must not run on the same host. They need no rule of their own, and need
	// not exist yet.
	Apart []string `json:"apart,omitempty"`
	// Rooms is 2 if the two copies must be in different server rooms.
	Rooms int `json:"rooms,omitempty"`
}

// RuleKind is the kind of the documents that hold a PostedRule under each guest's name.
const RuleKind = "placement"

// PostedRule is a rule as stored in the document store.
type PostedRule struct {
	Created uint64 `json:"created"` // of the guest: it does not apply to a later one of that name
	Rule    *Rule  `json:"rule"`
}

// Check validates the rule of a guest.
func (r *Rule) Check(guest string) error {
	var errs []error
	list := func(what string, all []string, limit int, check func(string) error) {
		if len(all) > limit {
			errs = append(errs, fmt.Errorf("the rule has %d %s; the limit is %d", len(all), what, limit))
			return
		}
		for i, name := range all {
			if err := check(name); err != nil {
				errs = append(errs, fmt.Errorf("the rule's %s: %w", what, err))
			} else if slices.Contains(all[:i], name) {
				errs = append(errs, fmt.Errorf("the rule has %s twice among its %s", name, what))
			}
		}
	}
	list("hosts", r.Hosts, MaxRuleHosts, names.Machine)
	list("labels", r.Labels, MaxLabels, names.Label)
	list("anti-affinity guests", r.Apart, MaxAntiAffinity, names.Guest)
	if len(r.Hosts) == 1 {
		errs = append(errs, errors.New("the rule has one host, but a guest of the pool needs two: add another, or give the guest fixed hosts"))
	}
	if slices.Contains(r.Apart, guest) {
		errs = append(errs, errors.New("a guest can't be apart from itself"))
	}
	if r.Rooms < 0 || r.Rooms > 2 {
		errs = append(errs, fmt.Errorf("a guest has two hosts, so it spans 1 or 2 server rooms, not %d", r.Rooms))
	}
	return errors.Join(errs...)
}

// String describes the rule for users.
func (r *Rule) String() string {
	parts := []string{"any host"}
	if len(r.Hosts) > 0 {
		parts[0] = "any of " + strings.Join(r.Hosts, ", ")
	}
	if len(r.Labels) > 0 {
		parts[0] += " with " + strings.Join(r.Labels, " and ")
	}
	if len(r.Apart) > 0 {
		parts = append(parts, "apart from "+strings.Join(r.Apart, " and "))
	}
	if r.Rooms == 2 {
		parts = append(parts, "in two server rooms")
	}
	return strings.Join(parts, "; ")
}

// Allows reports whether a host satisfies the rule's hard constraints.
func (r *Rule) Allows(h *Host) bool {
	return (len(r.Hosts) == 0 || slices.Contains(r.Hosts, h.Name)) &&
		!slices.ContainsFunc(r.Labels, func(l string) bool { return !slices.Contains(h.Labels, l) })
}

// Apply completes a pool with the rules of its guests, in the same order. A fixed guest's rule is nil.
func (p *Pool) Apply(rules []*Rule) {
	for i := range p.Guests {
		g := &p.Guests[i]
		g.Pooled, g.excluded, g.named, g.twoRooms, g.antiAffinity = rules[i] != nil, nil, false, false, nil
	}
	for i, r := range rules {
		if r == nil {
			continue
		}
		g := &p.Guests[i]
		g.named, g.twoRooms = len(r.Hosts) > 0, r.Rooms == 2
		if len(r.Hosts)+len(r.Labels) > 0 {
			g.excluded = make(Set, len(p.Hosts))
			for h := range p.Hosts {
				g.excluded[h] = !r.Allows(&p.Hosts[h])
			}
		}
		for _, name := range r.Apart {
			if o := p.Find(name); o != None && o != i && !slices.Contains(g.antiAffinity, o) {
				g.antiAffinity, p.Guests[o].antiAffinity = append(g.antiAffinity, o), append(p.Guests[o].antiAffinity, i)
			}
		}
	}
}

// Find returns the index of a guest, or None.
func (p *Pool) Find(guest string) int {
	at, found := sort.Find(len(p.Guests), func(i int) int { return strings.Compare(guest, p.Guests[i].Name) })
	if !found {
		return None
	}
	return at
}

// Host returns the index of a host, or None.
func (p *Pool) Host(name string) int {
	return slices.IndexFunc(p.Hosts, func(h Host) bool { return h.Name == name })
}

// excludes reports whether the guest's rule excludes a host. A hypothetical new host has all labels, and is in no host
// list.
func (g *Guest) excludes(host int) bool {
	return g.excluded.Has(host) || g.named && host >= len(g.excluded)
}
