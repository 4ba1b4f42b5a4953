package restorepoint

import (
	"path"
	"slices"
)

// Intact reports whether the point is neither missing nor damaged. Its host may be down, or lack the key.
func (p Point) Intact() bool { return p.MissingSince.IsZero() && p.Damage == "" }

// Lost returns the missing backups and site copies among a guest's sorted points, except those that look like
// housekeeping: moved ones, and damaged or manual ones that had an intact successor when they disappeared.
func Lost(points []Point) (lost []Point) {
	points = slices.DeleteFunc(slices.Clone(points), func(p Point) bool { return p.Name != "" || p.Offsite || p.Status == OtherGuest })
	var newer []Point // intact ones
	present := map[Capture]bool{}
	for _, p := range points {
		present[p.Capture] = present[p.Capture] || p.Intact()
	}
	for _, p := range slices.Backward(points) {
		if p.Intact() {
			newer = append(newer, p)
		}
		if p.MissingSince.IsZero() || present[p.Capture] {
			continue
		}
		manual := !p.In(path.Dir(p.Directory)) // it is in no series folder, so no retention deletes it
		succeeds := func(n Point) bool { return n.Kind == p.Kind && n.Site == p.Site && n.Time.Before(p.MissingSince) }
		if !manual && p.Damage == "" || !slices.ContainsFunc(newer, succeeds) {
			lost = append(lost, p)
		}
	}
	slices.Reverse(lost)
	return lost
}
