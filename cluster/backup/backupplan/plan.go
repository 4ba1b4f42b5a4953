// Package backupplan makes the decisions about planned backups: when one is due, which host makes it, when it is
// retried or overdue, and which old ones are deleted. It does no I/O and has no clock; package backupjobs carries out
// the decisions.
//
// Each guest has two replicated documents under its name. The Plan is the administrator's configuration. The Record
// holds the results, and is updated by hosts. A host starts a planned backup only after its claim is committed in the
// Record, so at most one host does.
package backupplan

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/schedule"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// PlanKind and RecordKind are the kinds of the two documents.
const PlanKind, RecordKind = "backup-plan", "backup-record"

// Defaults of a plan.
const (
	DefaultKeep         = 14
	DefaultOverdueAfter = 6 * time.Hour
)

// PackedLevel is the cluster level of packed backups, of plans without FullEvery, and of object storage. Below it,
// backups are qcow2 chains, whose default length is ChainLength.
const PackedLevel, ChainLength = 6, 7

const (
	maxKeep = 10000
	// MaxFullEvery is the maximum length of a backup chain.
	MaxFullEvery    = 128
	maxOverdueAfter = 31 * 24 * 3600 // seconds
)

// Plan defines when a guest is backed up, where to, and how many backups are kept.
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
	// FullEvery is the number of backups in a series. The first one is a full backup. With 0, one series
	// continues for good, and its backups expire one by one.
	FullEvery int `json:"full_every,omitempty"`
	// ChainChosen is set by the daemon, and tells a FullEvery of ChainLength from the default of earlier releases.
	ChainChosen bool `json:"chain_chosen,omitempty"`
	// Check verifies each backup before it counts as good.
	Check bool `json:"check,omitempty"`
	// NoFreeze leaves the guest's file systems unfrozen.
	NoFreeze bool `json:"no_freeze,omitempty"`
	// Host pins the backups to one host. If it is empty, either of the guest's hosts makes them.
	Host string `json:"host,omitempty"`
	// OverdueAfterSeconds is how long after its scheduled time a backup must be complete.
	OverdueAfterSeconds int64 `json:"overdue_after_seconds,omitempty"`
	// AllowUnencrypted permits unencrypted backups of a guest whose earlier ones were encrypted.
	AllowUnencrypted bool `json:"allow_unencrypted,omitempty"`
}

// Complete fills in the defaults and validates the plan.
func (p Plan) Complete() (Plan, error) {
	p.Keep, p.Zone = cmp.Or(p.Keep, DefaultKeep), cmp.Or(p.Zone, "UTC")
	p.OverdueAfterSeconds = cmp.Or(p.OverdueAfterSeconds, int64(DefaultOverdueAfter/time.Second))
	_, err := p.check()
	return p, err
}

func (p Plan) check() (s schedule.Schedule, err error) {
	switch err := CheckTarget(p.Directory); {
	case err != nil:
		return s, errdefs.At("directory", err)
	case p.Keep < 1 || p.Keep > maxKeep:
		return s, errdefs.At("keep", fmt.Errorf("a plan keeps 1 to %d backups, not %d", maxKeep, p.Keep))
	case p.FullEvery < 0 || p.FullEvery > MaxFullEvery:
		return s, errdefs.At("full_every", fmt.Errorf("a backup chain has 1 to %d backups, or 0 for no limit, not %d", MaxFullEvery, p.FullEvery))
	case p.OverdueAfterSeconds < 1 || p.OverdueAfterSeconds > maxOverdueAfter:
		return s, errdefs.At("overdue_after_seconds", errors.New("the overdue threshold must be between 1 second and 31 days"))
	}
	if err := cmp.Or(p.CheckCounts(), errdefs.At("lock_seconds", retention.CheckLock(p.LockSeconds))); err != nil {
		return s, err
	}
	return schedule.Parse(p.When, p.Zone)
}

// CheckTarget returns an error unless dir is a valid path of a backup directory, or a location in object storage.
func CheckTarget(dir string) error {
	if names.IsObjectPath(dir) {
		_, _, err := names.ObjectPath(dir)
		return err
	}
	if !filepath.IsAbs(dir) || filepath.Clean(dir) != dir || names.File(dir) != nil {
		return fmt.Errorf("%s is not a normalized absolute path of a directory on the host that writes the backup", textfmt.Shell(dir))
	}
	return nil
}

// TargetLevel returns the cluster level that a directory or a location in object storage needs.
func TargetLevel(dir string) int {
	if names.IsObjectPath(dir) {
		return PackedLevel
	}
	return 0
}

// Sources returns the hosts that hold a complete copy of a guest's disks. The replica's host comes first, because a
// backup there does not slow the guest.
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

// Posted is a plan as stored in the document store.
type Posted struct {
	Plan
	Created uint64 `json:"created"` // of the guest, so that a later guest of the same name has no plan
	// Since is when the schedule was set. Earlier scheduled times are not caught up on.
	Since time.Time `json:"since"`
	// Policy names the policy that the plan was copied from, at PolicyVersion. It is empty for a guest's own plan.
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
func Needed(a *raftstate.Assignment) bool { return a.Spec.HasWritableDisk() && !a.IsTrial() }

// State is the replicated backup state of a guest.
type State struct {
	Plan *Posted // nil if the guest has none
	Record
	times schedule.Schedule
	// unchanged is true if the guest has not run since its last planned backup. More backups would only displace older
	// ones.
	unchanged bool
	// lost is true if the last planned backup is missing.
	lost bool
	// blocked is why no host can make a backup now.
	blocked string
}

// Read builds the state of a guest from its documents. A document that is unreadable, or belongs to an earlier guest of
// the same name, counts as absent.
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
	if sources := Sources(a); len(sources) == 0 {
		s.blocked = "the guest is about to start"
	} else if s.Plan != nil && s.Plan.Host != "" && !slices.Contains(sources, s.Plan.Host) {
		s.blocked = s.Plan.Host + " has no complete disk copy of the guest"
	}
	if last := s.Planned; last != nil && s.Plan != nil && !s.NewSeries {
		s.unchanged = !a.Runs() && last.Stopped && a.InTerm(last.Term) && filepath.Dir(last.Directory) == s.Plan.Directory && !last.PredatesName(a)
	}
	return s
}

// PredatesName reports whether the files of a planned backup bear a former name of its guest.
func (b *Backup) PredatesName(a *raftstate.Assignment) bool {
	name, _, _ := strings.Cut(filepath.Base(b.Directory), ".")
	return slices.Contains(a.FormerNames(), name)
}

// Unchanged reports whether the guest has not run since its last planned backup.
func (s *State) Unchanged() bool { return s.unchanged }

// Replaced returns the document for a new plan. It keeps Since if the schedule is unchanged, so that a plan that a
// configuration tool sets repeatedly still becomes due and overdue.
func (s *State) Replaced(p Plan, now time.Time) Posted {
	next := Posted{Plan: p, Created: s.Created, Since: now, Adopted: s.staysAdopted("", p)}
	if old := s.Plan; old != nil && old.When == p.When && old.Zone == p.Zone {
		next.Since = old.Since
	}
	return next
}

// With returns the state under another plan, which must have passed Complete.
func (s State) With(p Posted) State {
	s.Plan = &p
	s.times, _ = p.check() // Complete has reported any error
	return s
}

// Day returns the date of at in the plan's time zone.
func (s *State) Day(at time.Time) string { return s.times.In(at).Format(time.DateOnly) }
