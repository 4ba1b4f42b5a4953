// Package settings collects the settings of a guest that are replicated documents rather than part of its spec. Backups
// store them, and a restore that recreates the guest posts them again. It does no I/O and has no clock.
package settings

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotplan"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/guests/labels"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/schedule"
)

// Settings are those of one guest. A nil field is not set.
type Settings struct {
	BackupPlan *backupplan.Plan `json:"backup_plan,omitempty"`
	// BackupPolicy names the policy that BackupPlan is a copy of. It is empty for a guest's own plan.
	BackupPolicy string                  `json:"backup_policy,omitempty"`
	Labels       *labels.Labels          `json:"labels,omitempty"`
	Objective    *availability.Objective `json:"objective,omitempty"`
	Snapshots    *snapshotplan.Plan      `json:"snapshot_schedule,omitempty"`
	Drills       *drill.Plan             `json:"drill_schedule,omitempty"`
	Placement    *placement.Rule         `json:"placement,omitempty"`
}

// Read returns a guest's current settings.
func Read(a *raftstate.Assignment, document func(kind, name string) docstore.Document) (s Settings) {
	if p := backupplan.Read(a, document(backupplan.PlanKind, a.Guest), docstore.Document{}).Plan; p != nil {
		s.BackupPlan, s.BackupPolicy = &p.Plan, p.Policy
	}
	if l := labels.Of(document(labels.Kind, a.Guest), a.Created); !l.Equal(labels.Labels{}) {
		s.Labels = &l
	}
	if o, err := docstore.Read[availability.Objective](document(availability.ObjectiveKind, a.Guest)); err == nil {
		s.Objective = &o
	}
	s.Snapshots = snapshotplan.Read(a, document(snapshotplan.PlanKind, a.Guest), docstore.Document{}).Plan
	if p, err := docstore.Read[drill.Plan](document(drill.PlanKind, a.Guest)); err == nil && p.Created == a.Created {
		s.Drills = &drill.Plan{Schedule: p.Schedule, Zone: p.Zone, Request: p.Request}
	}
	if p, err := docstore.Read[placement.PostedRule](document(placement.RuleKind, a.Guest)); err == nil && p.Created == a.Created {
		s.Placement = p.Rule
	}
	return s
}

// Document is the body that a setting has in the document store.
type Document struct {
	Kind string
	Body any
}

// Documents returns the documents that give these settings to the guest with the creation index created. The leader
// posts the plans of policies. A guest's own plan comes before the tags, so that no policy applies in between.
func (s Settings) Documents(created uint64, now time.Time) (all []Document) {
	if s.BackupPlan != nil && s.BackupPolicy == "" {
		all = append(all, Document{backupplan.PlanKind, backupplan.Posted{Plan: *s.BackupPlan, Created: created, Since: now}})
	}
	if s.Labels != nil {
		all = append(all, Document{labels.Kind, labels.Body{Created: created, Labels: *s.Labels}})
	}
	if s.Objective != nil {
		all = append(all, Document{availability.ObjectiveKind, s.Objective})
	}
	if s.Snapshots != nil {
		all = append(all, Document{snapshotplan.PlanKind, snapshotplan.Posted{Plan: *s.Snapshots, Created: created, Since: now}})
	}
	if s.Drills != nil {
		p := *s.Drills
		p.Created, p.Since = created, now
		all = append(all, Document{drill.PlanKind, p})
	}
	if s.Placement != nil {
		all = append(all, Document{placement.RuleKind, placement.PostedRule{Created: created, Rule: s.Placement}})
	}
	return all
}

// Valid returns the settings that an operator could give to a guest, and an error for each of the others. They are
// untrusted: anyone who can write a backup controls them.
func (s Settings) Valid(guest string, spec raftstate.Spec) (_ Settings, invalid []error) {
	keepValid(&s.BackupPlan, "backup plan", &invalid, backupplan.Plan.Complete)
	keepValid(&s.Labels, "tags and note", &invalid, func(l labels.Labels) (labels.Labels, error) { return l.With(labels.Change{}) })
	keepValid(&s.Objective, "objective", &invalid, func(o availability.Objective) (availability.Objective, error) { return o, o.Check() })
	keepValid(&s.Snapshots, "snapshot schedule", &invalid, snapshotplan.Plan.Complete)
	keepValid(&s.Drills, "drill schedule", &invalid, func(p drill.Plan) (_ drill.Plan, err error) {
		if _, err = schedule.Parse(p.Schedule, p.Zone); err == nil {
			_, err = p.Request.For(spec)
		}
		return p, err
	})
	keepValid(&s.Placement, "placement rule", &invalid, func(r placement.Rule) (placement.Rule, error) { return r, r.Check(guest) })
	return s, invalid
}

func keepValid[T any](setting **T, name string, invalid *[]error, complete func(T) (T, error)) {
	if *setting == nil {
		return
	}
	value, err := complete(**setting)
	if *setting = &value; err != nil {
		*setting, *invalid = nil, append(*invalid, fmt.Errorf("its %s can't be restored: %w", name, err))
	}
}
