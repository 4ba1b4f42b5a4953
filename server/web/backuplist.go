package web

import (
	"cmp"
	"slices"
)

// viewBackups lists the last backup of each guest with disks: overdue ones first, then the oldest.
func viewBackups(v *pageRequest) (*view, error) {
	st, err := v.status()
	if err != nil {
		return nil, err
	}
	guests := slices.DeleteFunc(slices.Clone(st.Guests), func(g guest) bool { return len(g.Spec.Disks) == 0 })
	slices.SortStableFunc(guests, func(a, b guest) int {
		return cmp.Or(b2i(b.Backups.Overdue)-b2i(a.Backups.Overdue), a.Backups.Last.At.Compare(b.Backups.Last.At))
	})
	overdue, missing := 0, 0
	for _, g := range guests {
		overdue += b2i(g.Backups.Overdue)
		missing += b2i(g.Backups.Last.At.IsZero())
	}
	o := &view{Heading: "All guests have a backup", Tone: toneOK, Lead: "Open a guest's restore points to restore it, or to download single files.", Body: guests}
	switch {
	case len(guests) == 0:
		o.Heading, o.Tone, o.Lead = "No guest has disks to back up", toneNeutral, ""
	case overdue > 0:
		o.Heading, o.Tone = count(overdue, "backup is", "backups are")+" overdue", toneWarning
	case missing > 0:
		o.Heading, o.Tone = count(missing, "guest has", "guests have")+" no backup", toneWarning
	}
	return o, nil
}
