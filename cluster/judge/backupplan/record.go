package backupplan

import (
	"time"

	"github.com/pollux-ha/pollux/plain"
)

// errorMax bounds what a record keeps of an error.
const errorMax = 1000

// Record is what has come of the backups of a guest.
type Record struct {
	Created uint64  `json:"created"`        // of the guest
	Last    *Backup `json:"last,omitempty"` // the last good one, planned or not

	// All that follows is about planned backups. A round is the attempts to make one of them.
	Planned *Backup   `json:"planned,omitempty"` // the last good one
	Round   time.Time `json:"round,omitzero"`    // when the last one began
	Ordered bool      `json:"ordered,omitempty"` // somebody wants one now
	Claim   *Claim    `json:"claim,omitempty"`   // the attempt under way
	Failed  int       `json:"failed,omitempty"`  // attempts of a round that is not over
	Failure *Failure  `json:"failure,omitempty"` // the last attempt, unless one has succeeded since
	// Undeleted says why old backups are still there.
	Undeleted string `json:"undeleted,omitempty"`
}

// Backup is one that is whole.
type Backup struct {
	At        time.Time `json:"at"` // the moment that it holds, which is when the copying ended
	Host      string    `json:"host"`
	Directory string    `json:"directory"`
	Number    int       `json:"number,omitempty"` // in the names of its images; 0: it has raw files
	Bytes     int64     `json:"bytes"`            // that its own files take
	Seconds   float64   `json:"seconds"`          // that the copying took
	Planned   bool      `json:"planned,omitempty"`
	Checked   bool      `json:"checked,omitempty"` // it was read back
}

// Claim says which host makes a planned backup.
type Claim struct {
	Host     string    `json:"host"`
	Began    time.Time `json:"began"`
	Checking bool      `json:"checking,omitempty"` // it is being read back
}

// Failure is an attempt that has made no good backup.
type Failure struct {
	At    time.Time `json:"at"`
	Host  string    `json:"host"`
	Error string    `json:"error"`
	InRow int       `json:"in_row"` // so many have failed, this one included
}

// Holds says that a claim is still the one that counts.
func (r *Record) Holds(c Claim) bool {
	return r.Claim != nil && r.Claim.Host == c.Host && r.Claim.Began.Equal(c.Began)
}

// Begin notes that a host makes an attempt.
func (s *State) Begin(host string, now time.Time) Claim {
	if s.due(now) {
		s.Round, s.Ordered, s.Failed = now, false, 0
	}
	s.Claim = &Claim{Host: host, Began: now}
	return *s.Claim
}

// Succeed ends the round.
func (r *Record) Succeed(b Backup) {
	r.Last, r.Planned, r.Claim, r.Failed, r.Failure = &b, &b, nil, 0, nil
}

// Stop ends the round without a backup, as somebody has ordered.
func (r *Record) Stop() { r.Claim, r.Failed, r.Ordered = nil, 0, false }

// Fail ends the attempt under way.
func (r *Record) Fail(why string, now time.Time) {
	f := &Failure{At: now, Host: r.Claim.Host, Error: plain.Short(why, errorMax), InRow: 1}
	if r.Failure != nil {
		f.InRow += r.Failure.InRow
	}
	r.Claim, r.Failure = nil, f
	r.Failed++
}

// Pruned notes how deleting old backups has ended.
func (r *Record) Pruned(err error) {
	if r.Undeleted = ""; err != nil {
		r.Undeleted = plain.Short(err.Error(), errorMax)
	}
}

// Unplan forgets what has come of a plan. An attempt under way comes to its end.
func (r *Record) Unplan() { *r = Record{Created: r.Created, Last: r.Last, Claim: r.Claim} }
