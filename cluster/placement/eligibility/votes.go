package eligibility

import "slices"

// Vote is a voting member.
type Vote struct {
	Name       string
	Responding bool
}

// Votes are all voting members.
type Votes []Vote

// Without returns a copy in which the named members do not respond.
func (v Votes) Without(names ...string) Votes {
	v = slices.Clone(v)
	for i := range v {
		v[i].Responding = v[i].Responding && !slices.Contains(names, v[i].Name)
	}
	return v
}

// Names returns the members that respond, or those that don't.
func (v Votes) Names(responding bool) (all []string) {
	for _, one := range v {
		if one.Responding == responding {
			all = append(all, one.Name)
		}
	}
	return all
}

// Needed returns the size of a quorum.
func (v Votes) Needed() int { return len(v)/2 + 1 }

// Spare returns how many responding members can be lost without losing the quorum. If it is negative, that many are
// already missing.
func (v Votes) Spare() int { return len(v.Names(true)) - v.Needed() }

// HasQuorum reports whether enough members respond.
func (v Votes) HasQuorum() bool { return v.Spare() >= 0 }
