// Package retention decides whether restore points may be deleted. Backup plans, snapshot schedules, sites and operators
// only propose deletions. It does no I/O and has no clock.
package retention

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
)

// Reasons for which the gate keeps a point. They appear in Point.Retention.
const (
	Held         = "hold"
	Locked       = "lock"
	Sending      = "sending"
	InUse        = "in-use"
	LastVerified = "last-verified"
	TooYoung     = "too-young"
)

// Veto is why a deletion must not happen.
type Veto struct{ Reason, text string }

func (v *Veto) Error() string { return v.text }

// Vetoed reports whether err is a Veto.
func Vetoed(err error) bool { return errors.As(err, new(*Veto)) }

// Deletion proposes to delete a snapshot, the end of a chain, or some packed backups.
type Deletion struct {
	Guest, Directory string
	FormerName       string // the name that the files bear, if it is not Guest
	Snapshot         string // its name, if it is one
	After            int    // the highest backup number that stays; 0: none
	Only             []int  // if not nil, the numbers of the packed backups to delete
	Points           int    // how many complete points the directory has, which the catalog may not all list
	// MinAge is how old the points must be.
	MinAge time.Duration
	// Explicit deletions are stopped only by locks and holds.
	Explicit bool
}

// FileName returns the guest's name in the files.
func (d Deletion) FileName() string { return cmp.Or(d.FormerName, d.Guest) }

// Covers reports whether the deletion includes a point.
func (d Deletion) Covers(p restorepoint.Point) bool {
	return !p.Offsite && p.Directory == d.Directory && (d.After == 0 || p.Number > d.After) && (d.Only == nil || slices.Contains(d.Only, p.Number))
}

// Gate has the facts about one guest name that decide a deletion.
type Gate struct {
	Now    time.Time            // on the retention clock
	Points []restorepoint.Point // sorted, with status
	Hold   *Hold
	// CurrentLock returns the lock that plans and sites would give a point now, in seconds.
	CurrentLock func(restorepoint.Point) int64
	// Sending are the backups that site copies need. InUse are directories.
	Sending []Sent
	InUse   []string
}

// Sent is a backup in transit to another site, or with Base the one that the next copy is compared with.
type Sent struct {
	Directory string
	Number    int
	Base      bool
}

// needs reports whether a deletion would disturb the site copy. A base is not worth keeping a whole folder for.
func (s Sent) needs(d Deletion) bool {
	if d.Only == nil {
		return s.Directory == d.Directory && !s.Base
	}
	return s.Directory == d.Directory && slices.Contains(d.Only, s.Number)
}

// Check returns nil or a *Veto.
func (g *Gate) Check(d Deletion) error {
	if g.Hold != nil {
		return &Veto{Held, g.Hold.Text() + "; " + g.Hold.Remedy()}
	}
	var doomed []restorepoint.Point
	listed := 0
	for _, p := range g.Points {
		if p.Directory != d.Directory || p.Offsite {
			continue
		}
		if listed++; !d.Covers(p) {
			continue
		}
		if g.locked(p) {
			return &Veto{Locked, fmt.Sprintf("%s is locked for another %s, which no account can shorten", p.Label(), FormatSeconds(int64(g.lockLeft(p)/time.Second)+1))}
		}
		doomed = append(doomed, p)
	}
	switch {
	case listed < d.Points && (g.CurrentLock(restorepoint.Point{Guest: d.FileName(), Directory: d.Directory, Name: d.Snapshot}) > 0 || slices.ContainsFunc(g.Points, g.locked)):
		return &Veto{Locked, "the restore point is not in the catalogue yet, and may be locked: try again later"}
	case d.Explicit:
		return nil
	case slices.ContainsFunc(g.Sending, func(s Sent) bool { return s.needs(d) }):
		return &Veto{Sending, "it is being sent to another site"}
	case slices.Contains(g.InUse, d.Directory):
		return &Veto{InUse, "it is being read"}
	}
	for _, p := range doomed {
		if age, known := g.Age(p); known && d.MinAge > 0 && age < d.MinAge {
			return &Veto{TooYoung, "less time has passed than the system clock says"}
		}
		if p.Kind != restorepoint.Undo && p.Intact() && !slices.ContainsFunc(g.Points, func(o restorepoint.Point) bool { return !d.Covers(o) && replaces(o, p) }) {
			return &Veto{LastVerified, "no other verified restore point would remain"}
		}
	}
	return nil
}

// Blocks reports whether a deletion is vetoed for a reason that verifying other points can't remove.
func (g *Gate) Blocks(d Deletion) bool {
	var v *Veto
	return errors.As(g.Check(d), &v) && v.Reason != LastVerified
}

// replaces reports whether o is verified, and at least as safe a place as p. A snapshot is lost with its host.
func replaces(o, p restorepoint.Point) bool {
	if !o.Intact() || o.Verified.IsZero() || o.Offsite || o.Deleting() || o.MissingKey != "" {
		return false
	}
	if p.Kind == restorepoint.SiteCopy { // its status is OtherGuest if a local guest has the same name
		return o.Site == p.Site
	}
	return o.Status == restorepoint.Good && (o.Kind == p.Kind || o.Kind == restorepoint.Backup)
}

// Age returns how much time has certainly passed since a point was made. It is unknown below Level.
func (g *Gate) Age(p restorepoint.Point) (age time.Duration, known bool) {
	return g.Now.Sub(p.AgeFrom), !p.AgeFrom.IsZero()
}

func (g *Gate) lockLeft(p restorepoint.Point) time.Duration {
	lock := time.Duration(p.LockSeconds) * time.Second
	if age, known := g.Age(p); known {
		return lock - max(age, 0)
	}
	return lock
}

func (g *Gate) locked(p restorepoint.Point) bool { return g.lockLeft(p) > 0 }

// Lock returns the point with a lock of at least the given seconds. A lock is removed only when it has expired.
func (g *Gate) Lock(p restorepoint.Point, seconds int64) restorepoint.Point {
	p.LockSeconds = max(p.LockSeconds, seconds)
	if !g.locked(p) {
		p.LockSeconds = 0
	}
	return p
}

// Explain adds the gate's reasons to listed points, in place. They replace the reason expired. wall is the system time.
func (g *Gate) Explain(points []restorepoint.Point, expired string, wall time.Time) {
	for i := range points {
		p := &points[i]
		var reasons []string
		if g.Hold != nil && !p.Offsite {
			reasons = append(reasons, Held)
		}
		if g.locked(*p) {
			reasons, p.LockedUntil = append(reasons, Locked), wall.Add(g.lockLeft(*p)+time.Minute).Truncate(time.Minute).UTC()
		}
		unwanted := slices.Contains(p.Retention, expired)
		d := Deletion{Directory: p.Directory, After: max(0, p.Number-1)}
		if p.Packed {
			d = Deletion{Directory: p.Directory, Only: []int{p.Number}}
		}
		if p.Name != "" && !p.Expires.IsZero() && wall.After(p.Expires) {
			unwanted, d.MinAge = true, p.Expires.Sub(p.Time)
		}
		if v := (*Veto)(nil); reasons == nil && unwanted && errors.As(g.Check(d), &v) {
			reasons = []string{v.Reason}
		}
		if !unwanted || reasons == nil {
			reasons = append(reasons, p.Retention...)
		}
		p.Retention = reasons
	}
}
