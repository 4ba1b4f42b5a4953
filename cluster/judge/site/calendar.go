package site

import (
	"slices"

	"github.com/pollux-ha/pollux/cluster/judge/backupplan"
)

// Level is the cluster level that the settings need.
func (s Settings) Level() int {
	if s.From == nil {
		return 0
	}
	return s.From.Level()
}

// Pinned returns, by folder, the highest number that the calendar keeps. Each period is represented by its first
// arrival, by the receiver's clock in UTC, so nothing that a sender uploads later can take its place.
func (f *From) Pinned(copies []Arrival) map[string]int {
	copies = slices.SortedStableFunc(slices.Values(copies), func(a, b Arrival) int { return a.At.Compare(b.At) })
	candidates := make([]backupplan.Candidate, len(copies))
	for i, c := range copies {
		candidates[i] = backupplan.Candidate{Time: c.At.UTC(), Suspect: c.Damage != ""}
	}
	pinned := map[string]int{}
	for i, reasons := range f.Select(candidates) {
		if c := copies[i]; reasons != nil {
			pinned[c.Folder] = max(pinned[c.Folder], c.Number)
		}
	}
	return pinned
}
