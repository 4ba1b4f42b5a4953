package backupplan

import (
	"path/filepath"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
)

// WithCatalog returns the state corrected by the guest's listed backups, oldest first. The record shows which backups
// were made, and the catalog which of them are still good.
func (s State) WithCatalog(points []restorepoint.Point, now time.Time) State {
	if s.Last = s.lastGood(points, now); s.Plan == nil || s.Planned == nil {
		return s
	}
	p, listed := s.Planned.find(points)
	s.lost = !p.MissingSince.IsZero() && filepath.Dir(p.Directory) == s.Plan.Directory
	s.unchanged = s.unchanged && (listed && p.Intact() || !listed && s.Planned.countsUnlisted(now))
	if s.Returned() {
		s.Failed, s.Failure = 0, nil
	}
	return s
}

// Returned reports whether the last round was to replace a stopped guest's missing backup, which is back.
func (s *State) Returned() bool {
	return s.unchanged && !s.Round.IsZero() && s.Round.Equal(s.Renewed)
}

// replacementDue reports whether a missing backup has to be replaced ahead of the schedule.
func (s *State) replacementDue(now time.Time) bool {
	return s.lost && now.Sub(s.Renewed).Abs() >= renewInterval
}

func (s *State) lastGood(points []restorepoint.Point, now time.Time) *Backup {
	var newest *Backup
	for _, p := range slices.Backward(points) {
		running := s.Claim != nil && !p.Time.Before(s.Claim.Began) && !s.Last.is(p) // its check may still fail
		if p.Intact() && !running {
			newest = s.describe(p)
			break
		}
	}
	if _, listed := s.Last.find(points); s.Last != nil && !listed && s.Last.countsUnlisted(now) && (newest == nil || s.Last.At.After(newest.At)) {
		return s.Last
	}
	return newest
}

// describe prefers the record's description of a point, which has more details.
func (s *State) describe(p restorepoint.Point) *Backup {
	for _, b := range []*Backup{s.Planned, s.Last} {
		if b.is(p) {
			return b
		}
	}
	return &Backup{At: p.Time.Truncate(time.Millisecond), Host: p.Hosts[0], Directory: p.Directory, Number: p.Number, Bytes: p.Bytes, Checked: !p.Verified.IsZero()}
}

// countsUnlisted reports whether a backup can be good although the catalog lacks it. Raw files are never listed. A
// recent backup would still be listed if it were missing, so the catalog is full or has not been updated yet.
func (b *Backup) countsUnlisted(now time.Time) bool {
	return b.Number == 0 || now.Sub(b.At).Abs() < restorepoint.MissingRetention
}

// is reports whether a point is this backup, which may be nil. 0.3.0 wrote no index, and dated its images separately.
func (b *Backup) is(p restorepoint.Point) bool {
	return b != nil && p.Directory == b.Directory && p.Number == b.Number && (p.Index == 0 || p.Time.Sub(b.At).Abs() < time.Millisecond)
}

func (b *Backup) find(points []restorepoint.Point) (restorepoint.Point, bool) {
	for _, p := range slices.Backward(points) {
		if b.is(p) {
			return p, true
		}
	}
	return restorepoint.Point{}, false
}
