package backupplan

import (
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// maxErrorLength limits the error messages in a record.
const maxErrorLength = 1000

// Record holds the results of a guest's backups.
type Record struct {
	Created uint64  `json:"created"`        // of the guest
	Last    *Backup `json:"last,omitempty"` // planned or not; see State.WithCatalog
	// HadCalendar is true if any plan of the guest has had a Calendar. The backups outlive that plan.
	HadCalendar bool `json:"had_calendar,omitempty"`

	// The remaining fields concern planned backups. A round is the series of attempts to make one backup.
	Planned   *Backup   `json:"planned,omitempty"` // the last good one
	Round     time.Time `json:"round,omitzero"`    // start of the last round
	Requested bool      `json:"ordered,omitempty"` // an immediate backup was requested
	Claim     *Claim    `json:"claim,omitempty"`   // the attempt under way
	Failed    int       `json:"failed,omitempty"`  // failed attempts of the current round
	Failure   *Failure  `json:"failure,omitempty"` // the last attempt, unless one has succeeded since
	// Waiting is why the host whose turn it is has not begun.
	Waiting string `json:"waiting,omitempty"`
	Space   *Space `json:"space,omitempty"`
	// Undeleted is the error that prevented the deletion of old backups.
	Undeleted string `json:"undeleted,omitempty"`
	// NewSeries is true if the next backup must be a full one. Renewed is when damage or loss last triggered one.
	NewSeries bool      `json:"new_series,omitempty"`
	Renewed   time.Time `json:"renewed,omitzero"`
	// Mounts has, by host, the mount point that the plan's directory is expected on.
	Mounts map[string]string `json:"mounts,omitempty"`
}

// Backup describes a complete backup.
type Backup struct {
	At        time.Time `json:"at"` // it holds every write acknowledged before this time
	Host      string    `json:"host"`
	Directory string    `json:"directory"`
	Number    int       `json:"number,omitempty"` // as in its image names; 0 for raw files
	Bytes     int64     `json:"bytes"`            // size of its own files
	Seconds   float64   `json:"seconds"`          // duration of the copy
	Planned   bool      `json:"planned,omitempty"`
	Checked   bool      `json:"checked,omitempty"` // it was verified
	// Stopped is true if the guest was not running. Term is the guest's term at that time.
	Stopped bool           `json:"stopped,omitempty"`
	Term    raftstate.Term `json:"term,omitempty"`
}

// Claim names the host that is making a planned backup.
type Claim struct {
	Host     string    `json:"host"`
	Began    time.Time `json:"began"`
	Checking bool      `json:"checking,omitempty"` // the backup is being verified
}

// Failure describes a failed attempt.
type Failure struct {
	At    time.Time `json:"at"`
	Host  string    `json:"host"`
	Error string    `json:"error"`
	InRow int       `json:"in_row"` // consecutive failures, including this one
}

// Holds reports whether c is still the current claim.
func (r *Record) Holds(c Claim) bool {
	return r.Claim != nil && r.Claim.Host == c.Host && r.Claim.Began.Equal(c.Began)
}

// Begin records that a host starts an attempt, and returns its claim.
func (s *State) Begin(host string, now time.Time) Claim {
	if s.due(now) {
		if s.lost && !s.Requested {
			s.Renewed = now
		}
		s.Round, s.Requested, s.Failed = now, false, 0
	}
	s.Claim, s.Waiting = &Claim{Host: host, Began: now}, ""
	return *s.Claim
}

// Succeed ends the round.
func (r *Record) Succeed(b Backup) {
	r.Last, r.Planned, r.Claim, r.Failed, r.Failure = &b, &b, nil, 0, nil
	r.NewSeries = r.NewSeries && b.Number != 1
}

// renewInterval limits unscheduled full backups: storage that damages each one must not be filled with them.
const renewInterval = 24 * time.Hour

// Renew asks for a backup now, unless a failed attempt is about to be retried. With full, the next one begins a series.
func (s *State) Renew(now time.Time, full bool) {
	if s.Plan == nil {
		return
	}
	retries := !s.nextRetry().IsZero() || s.Claim != nil && s.Claim.Checking
	if s.NewSeries = s.NewSeries || full; !retries && now.Sub(s.Renewed).Abs() >= renewInterval {
		s.Requested, s.Renewed = true, now
	}
}

// CheckMount fails if the plan's directory on a host has fallen through to a file system above the expected mount point.
func (r *Record) CheckMount(host, mount string) error {
	if want := r.Mounts[host]; want != mount && strings.HasPrefix(want, strings.TrimSuffix(mount, "/")+"/") {
		return fmt.Errorf("nothing is mounted at %s on %s: mount it, or set the plan again to use the directory as it is", want, host)
	}
	return nil
}

// SetMount records the mount point of the plan's directory on a host; "" if it is unknown.
func (r *Record) SetMount(host, mount string) {
	if mount != "" && r.Mounts[host] != mount {
		mounts := map[string]string{}
		maps.Copy(mounts, r.Mounts)
		mounts[host], r.Mounts = mount, mounts
	}
}

// Stop ends the round without a backup, after a cancellation.
func (r *Record) Stop() { r.Claim, r.Failed, r.Requested = nil, 0, false }

// Fail ends the attempt under way.
func (r *Record) Fail(why string, now time.Time) {
	f := &Failure{At: now, Host: r.Claim.Host, Error: textfmt.Short(why, maxErrorLength), InRow: 1}
	if r.Failure != nil {
		f.InRow += r.Failure.InRow
	}
	r.Claim, r.Failure = nil, f
	r.Failed++
}

// Pruned records the result of deleting old backups.
func (r *Record) Pruned(err error) {
	if r.Undeleted = ""; err != nil {
		r.Undeleted = textfmt.Short(err.Error(), maxErrorLength)
	}
}

// Unplan clears the results of a plan. A running attempt keeps its claim and finishes.
func (r *Record) Unplan() {
	*r = Record{Created: r.Created, Last: r.Last, HadCalendar: r.HadCalendar, Claim: r.Claim}
}
