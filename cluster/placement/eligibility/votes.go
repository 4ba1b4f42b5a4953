package eligibility

import "slices"

// Vote is one of those who decide.
type Vote struct {
	Name    string
	Answers bool
}

// Votes are all who decide.
type Votes []Vote

// Without are the same votes while some members do not answer.
func (v Votes) Without(names ...string) Votes {
	v = slices.Clone(v)
	for i := range v {
		v[i].Answers = v[i].Answers && !slices.Contains(names, v[i].Name)
	}
	return v
}

// Who names those that answer, or those that don't.
func (v Votes) Who(answer bool) (all []string) {
	for _, one := range v {
		if one.Answers == answer {
			all = append(all, one.Name)
		}
	}
	return all
}

// Needed is how many have to answer for a decision.
func (v Votes) Needed() int { return len(v)/2 + 1 }

// Spare is how many of those that answer may be lost before nothing can be decided; less than 0: so many are missing already.
func (v Votes) Spare() int { return len(v.Who(true)) - v.Needed() }

// Decide says whether enough of them answer.
func (v Votes) Decide() bool { return v.Spare() >= 0 }
