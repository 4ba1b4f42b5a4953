package eligibility

import "slices"

// Vote is a voting member.
type Vote struct {
	Name    string
	Answers bool
}

// Votes are all voting members.
type Votes []Vote

// Without returns a copy in which the named members do not respond.
func (v Votes) Without(names ...string) Votes {
	v = slices.Clone(v)
	for i := range v {
		v[i].Answers = v[i].Answers && !slices.Contains(names, v[i].Name)
	}
	return v
}

// Names returns the members that respond, or those that don't.
func (v Votes) Who(answer bool) (all []string) {
	for _, one := range v {
		if one.Answers == answer {
			all = append(all, one.Name)
		}
	}
	return all
}

// Needed returns the size of a quorum.
func (v Votes) Needed() int { return len(v)/2 + 1 }

// Spare returns how many responding members can be lost without losing the quorum. If it is negative, that many are
// already missing.
func (v Votes) Spare() int { return len(v.Who(true)) - v.Needed() }

// HasQuorum reports whether enough members respond.
func (v Votes) Decide() bool { return v.Spare() >= 0 }
