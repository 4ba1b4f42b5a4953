// Package snapshotplan is what is special about snapshots by a schedule. When one is due, which host claims it and when it is tried again is decided
// as for backups, in package backupplan. It does no I/O and has no clock.
package snapshotplan

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/schedule"
)

// PlanKind and RecordKind are those of a guest's documents. The record is a backupplan.Record, whose Directory is a snapshot's name.
const PlanKind, RecordKind = "snapshot-plan", "snapshot-record"

const (
	// Most is how many full copies a plan may keep. The rest of what a host takes is for those that people make.
	Most = 24
	// MostReflinks is the limit for reflink snapshots without memory.
	MostReflinks = 1000
	// patience is how long after its time a snapshot has to be whole.
	patience = backupplan.DefaultOverdueAfter
)

// Plan says when a guest gets a snapshot, and for how long that is kept.
type Plan struct {
	When        string `json:"when"`           // like "daily 02:00" or "every 6h"
	Zone        string `json:"zone,omitempty"` // of When; empty: UTC
	KeepSeconds int64  `json:"keep_seconds"`
	Memory      bool   `json:"memory,omitempty"`
	NoFreeze    bool   `json:"no_freeze,omitempty"`
	// LockSeconds is the minimum age of its snapshots. Existing ones keep it whatever happens to the plan.
	LockSeconds int64 `json:"lock_seconds,omitempty"`
}

// Level is the cluster level that the plan needs.
func (p Plan) Level() int { return retention.LockLevel(p.LockSeconds) }

// Keep is for how long each snapshot stays.
func (p Plan) Keep() time.Duration { return time.Duration(p.KeepSeconds) * time.Second }

// Complete gives a plan the defaults for what it leaves out, and says what is wrong with it.
func (p Plan) Complete() (Plan, error) {
	p.Zone = cmp.Or(p.Zone, "UTC")
	if _, err := schedule.Parse(p.When, p.Zone); err != nil {
		return p, err
	}
	if p.KeepSeconds < 1 || p.KeepSeconds > int64(hostinfo.MaxKeep/time.Second) {
		return p, fmt.Errorf("specify the retention of scheduled snapshots, up to %d days", hostinfo.MaxKeep/(24*time.Hour))
	}
	if p.LockSeconds < 0 || p.LockSeconds > p.KeepSeconds {
		return p, errors.New("the lock of scheduled snapshots must be between 0 and their retention")
	}
	if p.Memory && p.KeepsMoreThan(Most) {
		return p, fmt.Errorf("that would keep more than %d snapshots, each with a full copy of the memory: take them less often, or shorten the retention", Most)
	}
	if p.KeepsMoreThan(MostReflinks) {
		return p, fmt.Errorf("that would keep more than %d snapshots: take them less often, or shorten the retention", MostReflinks)
	}
	return p, nil
}

// KeepsMoreThan reports whether a valid plan ever has more than n unexpired snapshots.
func (p Plan) KeepsMoreThan(n int) bool {
	// In UTC: an hour of daylight saving may cost one more. A schedule has fewer times in a week than are looked at.
	times, _ := schedule.Parse(p.When, "UTC")
	all := []time.Time{times.Next(time.Unix(0, 0))}
	for len(all) < n+500 {
		all = append(all, times.Next(all[len(all)-1]))
	}
	for i, at := range all[n:] {
		if at.Sub(all[i]) < p.Keep() {
			return true
		}
	}
	return false
}

// Words are the plan for people.
func (p Plan) Words() string {
	what, keep := "disks", retention.FormatSeconds(p.KeepSeconds)+retention.LockText(p.LockSeconds)
	if p.Memory {
		what = "disks and memory"
	}
	return fmt.Sprintf("%s (%s), %s, each kept for %s", p.When, p.Zone, what, keep)
}

// TakesMemory says whether the plan's snapshot of a guest gets its memory now. One that is meant to have a replica is not made to stand still while it
// lacks that: it has trouble enough.
func (p Plan) TakesMemory(a *raftstate.Assignment) bool {
	return p.Memory && (a.FaultTolerant() || len(a.Spec.Hosts) == 1)
}

// NamePrefix begins every Name.
const NamePrefix = "planned-"

// Name is that of a plan's snapshot.
func Name(at time.Time) string { return NamePrefix + at.UTC().Format("20060102-150405") }

// Sources are the hosts that may make a guest's next one. Only one does: a second would be filled when the first is full.
func Sources(a *raftstate.Assignment) []string {
	if !a.Runs() {
		return nil
	}
	return backupplan.Sources(a)[:1]
}

// Posted is a plan as the document store has it. Created and Since are as in backupplan.Posted.
type Posted struct {
	Plan
	Created uint64    `json:"created"`
	Since   time.Time `json:"since"`
}

// State is what the cluster knows of a guest's planned snapshots.
type State struct {
	Plan   *Plan // nil: it has none
	Rounds backupplan.State
}

// Read makes the state of a guest of its documents. What can't be read, or is about an earlier guest of its name, counts as absent.
func Read(a *raftstate.Assignment, plan, record docstore.Document) State {
	if plan.Version != 0 {
		if p, err := docstore.Read[Posted](plan); err == nil && p.Created == a.Created {
			if s := p.State(a, record); s.Rounds.Plan != nil {
				return s
			}
		}
	}
	return State{Rounds: backupplan.Timed(a, nil, record)}
}

// State is that of a guest under this plan.
func (p Posted) State(a *raftstate.Assignment, record docstore.Document) State {
	return State{&p.Plan, backupplan.Timed(a, &backupplan.Posted{Plan: p.times(), Created: p.Created, Since: p.Since}, record)}
}

func (p Plan) times() backupplan.Plan {
	return backupplan.Plan{When: p.When, Zone: p.Zone, OverdueAfterSeconds: int64(patience / time.Second)}
}

// Replaced is the document for a new plan.
func (s State) Replaced(p Plan, now time.Time) Posted {
	next := s.Rounds.Replaced(p.times(), now)
	return Posted{p, next.Created, next.Since}
}

// Spares says that a snapshot stays beyond its time: it is the plan's newest, or may be. Neither weeks of failures nor a stop leave a guest with none.
func (s State) Spares(n hostinfo.Snapshot) bool {
	last, claim := s.Rounds.Planned, s.Rounds.Claim
	return s.Plan != nil && n.Planned && (last != nil && last.Host == n.Host && last.Directory == n.Name || claim != nil && claim.Host == n.Host && !n.Time.Before(claim.Began))
}

// Status is what people are told of a guest's schedule for snapshots.
type Status struct {
	Plan Plan      `json:"plan"`
	Last time.Time `json:"last,omitzero"` // the moment of its newest snapshot
	// Next is when its next attempt begins. It is past while one waits for the guest, a host or another copy.
	Next    time.Time           `json:"next"`
	Failure *backupplan.Failure `json:"failure,omitempty"` // the last attempt, unless one has succeeded since
	// Missed says that attempts keep failing, or that none has come to an end for hours. A guest that does not run misses none.
	Missed bool `json:"missed,omitempty"`
}

// Status is the state at a moment; nil: the guest has no plan.
func (s State) Status(a *raftstate.Assignment, now time.Time) *Status {
	if s.Plan == nil {
		return nil
	}
	r, claim := s.Rounds.Status(now, nil), s.Rounds.Claim
	t := &Status{Plan: *s.Plan, Next: r.Next, Failure: r.Failure}
	if last := s.Rounds.Planned; last != nil {
		t.Last = last.At
	}
	// After a long stop one is overdue at once, and has its time.
	t.Missed = a.Runs() && (r.Failing() || r.Overdue && (claim == nil || now.Sub(claim.Began) > patience))
	return t
}
