// Package backupplan decides about planned backups: when one is due, which host makes it, when it is tried again or overdue, and which old ones are
// deleted. It does no I/O and has no clock: package backupjobs does what is decided here.
//
// A guest has two replicated documents under its name. Its Plan is what an administrator wants. Its Record is what has come of it, and is changed by
// hosts. A host begins a planned backup only after the cluster has taken its claim into the Record, so at most one does.
package backupplan

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/schedule"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// PlanKind and RecordKind are those of the documents.
const PlanKind, RecordKind = "backup-plan", "backup-record"

// What a plan has unless it says otherwise.
const (
	DefaultKeep         = 14
	DefaultFullEvery    = 7
	DefaultOverdueAfter = 6 * time.Hour
)

const (
	keepMax = 10000
	// FullEveryMax is how many backups can build on each other.
	FullEveryMax    = 128
	overdueAfterMax = 31 * 24 * 3600 // seconds
)

// Plan says when a guest is backed up, where to, and how many backups are kept.
type Plan struct {
	// Directory gets a folder for each series of backups. It is on the host that makes the backup.
	Directory string `json:"directory"`
	When      string `json:"when"`           // like "daily 02:00", "mon-fri 12:00,22:00" or "every 6h"
	Zone      string `json:"zone,omitempty"` // of When; empty: UTC
	// Keep is how many of the newest backups can always be restored.
	Keep int `json:"keep,omitempty"`
	Calendar
	// LockSeconds is the minimum age of its backups. Existing ones keep it whatever happens to the plan.
	LockSeconds int64 `json:"lock_seconds,omitempty"`
	// FullEvery is how many backups a series has. The first one has the whole disks.
	FullEvery int `json:"full_every,omitempty"`
	// Check has each backup read back before it counts as good.
	Check bool `json:"check,omitempty"`
	// NoFreeze leaves the guest's file systems unfrozen.
	NoFreeze bool `json:"no_freeze,omitempty"`
	// Host is the only one that makes them; empty: either of the guest's.
	Host string `json:"host,omitempty"`
	// OverdueAfterSeconds is how long after its time a backup has to be whole.
	OverdueAfterSeconds int64 `json:"overdue_after_seconds,omitempty"`
	// AllowUnencrypted permits unencrypted backups of a guest whose earlier ones were encrypted.
	AllowUnencrypted bool `json:"allow_unencrypted,omitempty"`
}

// Complete gives a plan the defaults for what it leaves out, and says what is wrong with it.
func (p Plan) Complete() (Plan, error) {
	p.Keep, p.FullEvery, p.Zone = cmp.Or(p.Keep, DefaultKeep), cmp.Or(p.FullEvery, DefaultFullEvery), cmp.Or(p.Zone, "UTC")
	p.OverdueAfterSeconds = cmp.Or(p.OverdueAfterSeconds, int64(DefaultOverdueAfter/time.Second))
	_, err := p.check()
	return p, err
}

func (p Plan) check() (s schedule.Schedule, err error) {
	switch err := CheckDirectory(p.Directory); {
	case err != nil:
		return s, err
	case p.Keep < 1 || p.Keep > keepMax:
		return s, fmt.Errorf("a plan keeps 1 to %d backups, not %d", keepMax, p.Keep)
	case p.FullEvery < 1 || p.FullEvery > FullEveryMax:
		return s, fmt.Errorf("a backup chain has 1 to %d backups, not %d", FullEveryMax, p.FullEvery)
	case p.OverdueAfterSeconds < 1 || p.OverdueAfterSeconds > overdueAfterMax:
		return s, errors.New("the overdue threshold must be between 1 second and 31 days")
	}
	if err := cmp.Or(p.CheckCounts(), retention.CheckLock(p.LockSeconds)); err != nil {
		return s, err
	}
	return schedule.Parse(p.When, p.Zone)
}

// CheckDirectory says why a path can't be that of a directory for backups.
func CheckDirectory(dir string) error {
	if !filepath.IsAbs(dir) || filepath.Clean(dir) != dir || names.File(dir) != nil {
		return fmt.Errorf("%s is not a normalized absolute path of a directory on the host that writes the backup", textfmt.Shell(dir))
	}
	return nil
}

// Sources are the hosts that hold a whole copy of a guest: the replica's first, where a backup costs the guest nothing.
func Sources(a *raftstate.Assignment) []string {
	switch {
	case !a.Runs() && a.Desired != raftstate.DesiredStopped: // it is about to start
		return nil
	case !a.Runs() && len(a.Unproven) > 0:
		return []string{a.Unproven[len(a.Unproven)-1].ProcessID.Host}
	case a.SecondDisk() != "":
		return []string{a.CurrentDisk.Host, a.SecondDisk()}
	case !a.Runs():
		return []string{a.CurrentDisk.Host}
	case a.Mode == raftstate.Protected:
		return []string{a.Replica.Host, a.Primary.Host}
	}
	return []string{a.Primary.Host}
}

// Posted is a plan as the document store has it.
type Posted struct {
	Plan
	Created uint64 `json:"created"` // of the guest: a later one of its name has no plan
	// Since is when it got its times. Those before are not made up for.
	Since time.Time `json:"since"`
	// Policy is the one that the plan is a copy of, at PolicyVersion; empty: it is the guest's own.
	Policy        string `json:"policy,omitempty"`
	PolicyVersion uint64 `json:"policy_version,omitempty"`
	// Adopted extends its retention to the folders of the guest's earlier plans and policies.
	Adopted bool `json:"adopted,omitempty"`
}

// Source names the origin of the plan in a message.
func (p *Posted) Source() string {
	if p.Policy == "" {
		return "the guest's own backup plan"
	}
	return "backup policy " + p.Policy
}

// Needed reports whether a guest has data to back up.
func Needed(a *raftstate.Assignment) bool { return a.Spec.KeepsState() && !a.IsTrial() }

// State is what the cluster knows of the backups of a guest.
type State struct {
	Plan *Posted // nil: it has none
	Record
	times schedule.Schedule
	// unchanged says that the guest has not run since its last planned backup. More would only push older ones out.
	unchanged bool
	// lost says that its last planned backup is missing.
	lost bool
}

// Read makes the state of a guest of its documents. What can't be read, or is about an earlier guest of its name, counts as absent.
func Read(a *raftstate.Assignment, plan, record docstore.Document) State {
	s := State{Record: Record{Created: a.Created}}
	if record.Version != 0 {
		if r, err := docstore.Read[Record](record); err == nil && r.Created == a.Created {
			s.Record = r
		}
	}
	if plan.Version != 0 {
		if p, err := docstore.Read[Posted](plan); err == nil && p.Created == a.Created {
			if s.times, err = p.check(); err == nil {
				s.Plan = &p
			}
		}
	}
	if last := s.Planned; last != nil && s.Plan != nil && !s.NewSeries {
		s.unchanged = !a.Runs() && last.Stopped && last.Term == a.Term && filepath.Dir(last.Directory) == s.Plan.Directory
	}
	return s
}

// Replaced is the document for a new plan. One that is set again and again, as by a tool for configurations, is due and overdue all the same.
func (s *State) Replaced(p Plan, now time.Time) Posted {
	next := Posted{Plan: p, Created: s.Created, Since: now, Adopted: s.staysAdopted("", p)}
	if old := s.Plan; old != nil && old.When == p.When && old.Zone == p.Zone {
		next.Since = old.Since
	}
	return next
}

// With is the state under another plan, which is complete.
func (s State) With(p Posted) State {
	s.Plan = &p
	s.times, _ = p.check() // Complete has said what is wrong
	return s
}

// Day is the date of a moment in the plan's zone.
func (s *State) Day(at time.Time) string { return s.times.In(at).Format(time.DateOnly) }
