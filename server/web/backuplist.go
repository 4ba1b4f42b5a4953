package web

import (
	"cmp"
	"slices"

	"github.com/pollux-ha/pollux/console"
)

// viewBackups lists the last backup of each guest with disks: failed and overdue ones first, then the oldest.
func viewBackups(v *pageRequest) (*view, error) {
	st, err := v.status()
	if err != nil {
		return nil, err
	}
	guests := slices.DeleteFunc(slices.Clone(st.Guests), func(g guest) bool { return len(g.Spec.Disks) == 0 })
	slices.SortStableFunc(guests, func(a, b guest) int {
		return cmp.Or(b2i(b.BackupAtRisk())-b2i(a.BackupAtRisk()), a.Backups.Last.At.Compare(b.Backups.Last.At))
	})
	failed, overdue, missing := 0, 0, 0
	for _, g := range guests {
		failed += b2i(g.Backups.Failure != nil)
		overdue += b2i(g.Backups.Overdue)
		missing += b2i(g.Backups.Last.At.IsZero())
	}
	o := &view{Heading: "All guests have a backup", Tone: toneOK, Lead: "Open a guest's restore points to restore it, or to download single files."}
	deleted, err := cachedGet[[]console.DeletedGuest](v, "/deleted-guests")
	if err != nil {
		return nil, err
	}
	o.Body = struct {
		Guests  []guest
		Deleted []console.DeletedGuest
		Holds   holdList
	}{guests, deleted, v.holds("")}
	switch {
	case len(guests) == 0:
		o.Heading, o.Tone, o.Lead = "No guest has disks to back up", toneNeutral, ""
	case failed > 0:
		o.Heading, o.Tone = "The last scheduled backup of "+count(failed, "guest", "guests")+" failed", toneWarning
	case overdue > 0:
		o.Heading, o.Tone = count(overdue, "backup is", "backups are")+" overdue", toneWarning
	case missing > 0:
		o.Heading, o.Tone = count(missing, "guest has", "guests have")+" no backup", toneWarning
	}
	return o, nil
}

// BackupAtRisk reports whether the last scheduled backup has failed, or one is overdue.
func (g guest) BackupAtRisk() bool { return g.Backups.Failure != nil || g.Backups.Overdue }
