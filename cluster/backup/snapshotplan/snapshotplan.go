// Package snapshotplan holds the rules specific to scheduled snapshots. Package backupplan decides, as for backups,
// when one is due, which host claims it and when it is retried. The package does no I/O and has no clock.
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

// PlanKind and RecordKind are the kinds of a guest's documents. The record is a backupplan.Record, in which Directory
// holds a snapshot's name.
const PlanKind, RecordKind = "snapshot-plan", "snapshot-record"

const (
	// MaxFullCopies is how many full copies a plan may keep. The rest of a host's limit is left for manual snapshots.
	MaxFullCopies = 24
	// MaxReflinks is the limit for reflink snapshots without memory.
	MaxReflinks = 1000
	// overdueAfter is how long after its scheduled time a snapshot must be complete.
	overdueAfter = backupplan.DefaultOverdueAfter
)

// Plan defines when a guest gets a snapshot, and how long that is kept.
type Plan struct {
	When        string `json:"when"`           // like "daily 02:00" or "every 6h"
	Zone        string `json:"zone,omitempty"` // of When; empty: UTC
	KeepSeconds int64  `json:"keep_seconds"`
	Memory      bool   `json:"memory,omitempty"`
	NoFreeze    bool   `json:"no_freeze,omitempty"`
	// LockSeconds is the minimum age of its snapshots. Existing ones keep it whatever happens to the plan.
	LockSeconds int64 `json:"lock_seconds,omitempty"`
}

// Level returns the cluster level that the plan needs.
func (p Plan) Level() int { return retention.LockLevel(p.LockSeconds) }

// Keep returns how long each snapshot is kept.
func (p Plan) Keep() time.Duration { return time.Duration(p.KeepSeconds) * time.Second }

// Complete fills in the defaults and validates the plan.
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
	if p.Memory && p.KeepsMoreThan(MaxFullCopies) {
		return p, fmt.Errorf("that would keep more than %d snapshots, each with a full copy of the memory: take them less often, or shorten the retention", MaxFullCopies)
	}
	if p.KeepsMoreThan(MaxReflinks) {
		return p, fmt.Errorf("that would keep more than %d snapshots: take them less often, or shorten the retention", MaxReflinks)
	}
	return p, nil
}

// KeepsMoreThan reports whether a valid plan ever has more than n unexpired snapshots.
func (p Plan) KeepsMoreThan(n int) bool {
	// This uses UTC, so a daylight saving change may add one snapshot. The sample covers more than a week of any
	// schedule.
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

// Description describes the plan for users.
func (p Plan) Description() string {
	what, keep := "disks", retention.FormatSeconds(p.KeepSeconds)+retention.LockText(p.LockSeconds)
	if p.Memory {
		what = "disks and memory"
	}
	return fmt.Sprintf("%s (%s), %s, each kept for %s", p.When, p.Zone, what, keep)
}

// TakesMemory reports whether a snapshot taken now includes the guest's memory. A guest that should have a replica but
// lacks one is already degraded, and is spared the pause.
func (p Plan) TakesMemory(a *raftstate.Assignment) bool {
	return p.Memory && (a.FaultTolerant() || len(a.Spec.Hosts) == 1)
}

// NamePrefix is the prefix of every Name.
const NamePrefix = "planned-"

// Name returns the name of a scheduled snapshot.
func Name(at time.Time) string { return NamePrefix + at.UTC().Format("20060102-150405") }

// Sources returns the hosts that may take a guest's next snapshot. There is at most one, because a fallback host would
// be filled up as soon as the first is full.
func Sources(a *raftstate.Assignment) []string {
	if !a.Runs() {
		return nil
	}
	return backupplan.Sources(a)[:1]
}

// SourcesBeside is Sources during a planned backup, which may take hours or hang: the other host takes the snapshot, if
// it can. backup may be nil.
func SourcesBeside(a *raftstate.Assignment, backup *backupplan.Claim) []string {
	if all := backupplan.Sources(a); a.Runs() && backup != nil && !backup.Checking && len(all) > 1 && all[0] == backup.Host {
		return all[1:]
	}
	return Sources(a)
}

// Posted is a plan as stored in the document store. Created and Since are as in backupplan.Posted.
type Posted struct {
	Plan
	Created uint64    `json:"created"`
	Since   time.Time `json:"since"`
}

// State is the replicated state of a guest's scheduled snapshots.
type State struct {
	Plan   *Plan // nil if the guest has none
	Rounds backupplan.State
}

// Read builds the state of a guest from its documents. A document that is unreadable, or belongs to an earlier guest of
// the same name, counts as absent.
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

// State returns the state of a guest under this plan.
func (p Posted) State(a *raftstate.Assignment, record docstore.Document) State {
	return State{&p.Plan, backupplan.Timed(a, &backupplan.Posted{Plan: p.times(), Created: p.Created, Since: p.Since}, record)}
}

func (p Plan) times() backupplan.Plan {
	return backupplan.Plan{When: p.When, Zone: p.Zone, OverdueAfterSeconds: int64(overdueAfter / time.Second)}
}

// Replaced returns the document for a new plan.
func (s State) Replaced(p Plan, now time.Time) Posted {
	next := s.Rounds.Replaced(p.times(), now)
	return Posted{p, next.Created, next.Since}
}

// Protects reports whether a snapshot is kept beyond its expiry because it is, or may be, the plan's newest. So neither
// weeks of failures nor a stop leave a guest without one.
func (s State) Protects(n hostinfo.Snapshot) bool {
	last, claim := s.Rounds.Planned, s.Rounds.Claim
	return s.Plan != nil && n.Planned && (last != nil && last.Host == n.Host && last.Directory == n.Name || claim != nil && claim.Host == n.Host && !n.Time.Before(claim.Began))
}

// Status is the status of a guest's snapshot schedule as shown to users.
type Status struct {
	Plan Plan      `json:"plan"`
	Last time.Time `json:"last,omitzero"` // the time of its newest snapshot
	// Next is when its next attempt starts. It is in the past while the attempt waits for the guest, a host or another
	// copy.
	Next    time.Time           `json:"next"`
	Failure *backupplan.Failure `json:"failure,omitempty"` // the last attempt, unless one has succeeded since
	// Missed is true if attempts keep failing, or none has finished for hours. It is false for a guest that is not
	// running.
	Missed bool `json:"missed,omitempty"`
}

// Status returns the status at the time now, or nil if the guest has no plan.
func (s State) Status(a *raftstate.Assignment, now time.Time) *Status {
	if s.Plan == nil {
		return nil
	}
	r, claim := s.Rounds.Status(now, nil), s.Rounds.Claim
	t := &Status{Plan: *s.Plan, Next: r.Next, Failure: r.Failure}
	if last := s.Rounds.Planned; last != nil {
		t.Last = last.At
	}
	// After a long stop a snapshot is overdue at once, so a running attempt gets time to finish.
	t.Missed = a.Runs() && (r.Failing() || r.Overdue && (claim == nil || now.Sub(claim.Began) > overdueAfter))
	return t
}
