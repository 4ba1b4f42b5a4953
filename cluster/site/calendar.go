package site

import (
	"slices"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/retention"
)

// Level returns the cluster level that the settings need.
func (s Settings) Level() int {
	switch {
	case s.To != nil && (s.To.HasRPO() || s.To.ReturnAddress != ""), s.From != nil && (s.From.Standby || !s.From.isZero()):
		return StandbyLevel
	case s.From == nil:
		return 0
	}
	return max(s.From.Level(), retention.LockLevel(s.From.LockSeconds), backupplan.TargetLevel(s.From.Directory), backupplan.TargetLevel(s.From.ReuseBackups))
}

// Shortens reports whether complete settings keep or lock less than old.
func (f *From) Shortens(old From) bool {
	return f.KeepSeconds < old.KeepSeconds || f.ShorterThan(old.Calendar) || f.LockSeconds < old.LockSeconds
}

// RetentionText describes the retention: "14d, 10 yearly, locked for 30d".
func (f *From) RetentionText() string {
	return retention.FormatSeconds(f.KeepSeconds) + f.CalendarText() + retention.LockText(f.LockSeconds)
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
