package restorepoint

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Owner identifies a guest. Its name does not: other clusters may use the same one.
type Owner struct {
	UUID    string
	Cluster string
	Created uint64 // Raft index at which the guest was created
	Named   uint64 // Raft index at which it got its name, if that is later
}

// Owns reports whether a point that bears the guest's name was taken of this guest, whose UUID may have been changed
// since. A point without a UUID can't be attributed, and is accepted.
func (o Owner) Owns(uuid string, c Capture) bool {
	return uuid == "" || strings.EqualFold(uuid, o.UUID) || c.Cluster != "" && c.Cluster == o.Cluster && c.Index >= max(o.Created, o.Named)
}

// Since returns the time of the oldest of the points that the guest's cluster has taken of it, or the zero time.
func (o Owner) Since(points []Point) (since time.Time) {
	for _, p := range points {
		if p.Cluster == o.Cluster && p.Index >= o.Created && !p.Time.IsZero() && (since.IsZero() || p.Time.Before(since)) {
			since = p.Time
		}
	}
	return since
}

// Forked reports whether another cluster made a backup after this guest had points of its own. That cluster runs a copy
// with the same UUID, such as a test restore. Its earlier backups are the history from which this guest was recreated.
func (o Owner) Forked(p Point, since time.Time) bool {
	return p.Kind == Backup && p.Cluster != "" && p.Cluster != o.Cluster && !since.IsZero() && p.Time.After(since)
}

// Sort orders points from oldest to newest. The Raft index decides within a cluster, and the number within a directory.
// Clocks, which may have been set back, only decide what is left.
func Sort(points []Point) {
	slices.SortFunc(points, func(a, b Point) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.ID, b.ID)) })
	sortGroups(points, func(p Point) string { return p.Cluster }, func(a, b Point) int { return cmp.Compare(a.Index, b.Index) })
	sortGroups(points, func(p Point) string {
		if p.Directory == "" {
			return ""
		}
		return fmt.Sprint(p.Directory, "/", p.Guest, slices.Sorted(slices.Values(p.Hosts)), p.MissingSince.Unix())
	}, func(a, b Point) int { return cmp.Compare(a.Number, b.Number) })
}

// sortGroups sorts the points of each group among the positions that the group occupies. "" is no group.
func sortGroups(points []Point, group func(Point) string, compare func(a, b Point) int) {
	positions, members := map[string][]int{}, map[string][]Point{}
	for i, p := range points {
		if g := group(p); g != "" {
			positions[g], members[g] = append(positions[g], i), append(members[g], p)
		}
	}
	for g, sorted := range members {
		slices.SortStableFunc(sorted, compare)
		for i, p := range sorted {
			points[positions[g][i]] = p
		}
	}
}

// Newest selects the newest of sorted points that is not later than at; zero means no limit. If that point can't be
// restored, the error names the next one that can, which is never substituted. Undo points are only restored by ID.
func Newest(points []Point, at time.Time) (Point, error) {
	points = slices.DeleteFunc(slices.Clone(points), func(p Point) bool { return p.Kind == Undo || p.Offsite || p.Status == OtherGuest })
	if len(points) == 0 {
		return Point{}, errors.New("the guest has no restore point: name the directory of its backups with --from")
	}
	oldest := points[0]
	if at.Nanosecond() == 0 && !at.IsZero() { // listings show whole seconds
		at = at.Add(time.Second - 1)
	}
	if points = slices.DeleteFunc(points, func(p Point) bool { return !at.IsZero() && p.Time.After(at) }); len(points) == 0 {
		return Point{}, fmt.Errorf("there is no restore point from %s or earlier; the oldest is %s", FormatTime(at), oldest.Label())
	}
	newest := points[len(points)-1]
	for _, p := range slices.Backward(points) {
		switch {
		case p.Status != Good:
		case p.Capture == newest.Capture && (p.ID == newest.ID || p.Index != 0): // itself, or a copy of it
			return p, nil
		default:
			return Point{}, fmt.Errorf("%s. The next older one is %s: name it to restore it instead", newest.Problem(), p.Label())
		}
	}
	return Point{}, fmt.Errorf("%s, and no older restore point is usable", newest.Problem())
}

// Problem returns why the point can't be restored, or "" if it can.
func (p Point) Problem() string {
	switch p.Status {
	case Damaged:
		return p.Label() + " is damaged: " + p.Damage
	case Unavailable:
		if p.Unmounted {
			return p.Label() + " is on storage that is not mounted"
		}
		if p.Unreadable != "" {
			return p.Label() + " can't be read: " + p.Unreadable
		}
		return p.Label() + " is on a host that is unreachable"
	case Missing:
		return p.Label() + " has been missing since " + FormatTime(p.MissingSince)
	case Locked:
		return p.Label() + " is locked, because encryption key " + p.MissingKey + " is missing: pass its recovery key file to `pollux encryption add-key`"
	case Remote:
		return p.Label() + " can only be restored at that site"
	case OtherGuest:
		return p.Label() + " belongs to another guest, with UUID " + p.UUID
	}
	return ""
}

// ParseTime parses the time of --at. One without a zone is in local, and must not be ambiguous there.
func ParseTime(text string, local *time.Location) (time.Time, error) {
	text = strings.TrimSpace(text)
	for _, layout := range []string{time.DateTime, "2006-01-02 15:04", "2006-01-02T15:04:05", "2006-01-02T15:04"} {
		for _, zone := range []string{"", "Z07:00", "Z0700", "Z07", " Z0700", " Z07", " MST"} {
			t, err := time.ParseInLocation(layout+zone, text, local)
			switch {
			case err != nil || t.IsZero():
			case zone == " MST" && t.Location() != local && t.Location() != time.UTC: // it would be read as UTC
				return time.Time{}, fmt.Errorf("the time zone of %q is not known here: give an offset like +01:00", text)
			case zone == "" && (strings.HasPrefix(text, t.Add(-time.Hour).Format(layout)) || strings.HasPrefix(text, t.Add(time.Hour).Format(layout))):
				return time.Time{}, fmt.Errorf("%q occurs twice because of daylight saving time: add an offset like +01:00", text)
			default:
				return t, nil
			}
		}
	}
	return time.Time{}, fmt.Errorf(`%.60q is not a time: write "2026-12-24 18:30", "2026-12-24 17:30:00 UTC" or RFC 3339`, text)
}

// Superseded reports whether sorted points have a good, verified snapshot that is newer than the named one.
func Superseded(points []Point, host, name string) bool {
	i := slices.IndexFunc(points, func(p Point) bool { return p.Name == name && slices.Contains(p.Hosts, host) })
	return i >= 0 && slices.ContainsFunc(points[i+1:], func(p Point) bool { return p.Kind == Snapshot && p.Status == Good && !p.Verified.IsZero() })
}
