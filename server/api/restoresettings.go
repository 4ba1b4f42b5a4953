package api

import (
	"context"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/backup/settings"
	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// planSettings fits the settings in a backup to this cluster, for a restore that recreates the guest. A copy under
// another name gets none: with the original's tags and plans it would be started, backed up and sent off site like it.
func (s *Server) planSettings(ctx context.Context, p *guests.Plan) (warnings []string) {
	if p.Guest != p.From.Guest {
		return nil
	}
	set, invalid := p.Found.Description.Settings.Valid(p.Guest, *p.Spec)
	for _, err := range invalid {
		warnings = append(warnings, err.Error())
	}
	if set.Placement != nil {
		if err := s.d.Placer().CheckRule(ctx, set.Placement); err != nil {
			set.Placement, warnings = nil, append(warnings, "it gets fixed hosts instead of its placement rule: "+err.Error())
		}
	}
	if p.Isolated && p.Found.Description.Cluster != s.d.ClusterID() { // a rehearsal must not add to the original's backups
		set.BackupPlan = nil
	}
	if warning := s.planBackups(ctx, &raftstate.Assignment{Guest: p.Guest, Spec: *p.Spec}, &set); warning != "" {
		warnings = append(warnings, warning)
	}
	p.Settings = set
	return warnings
}

// planBackups keeps a recreated guest backed up: by its own plan, by a policy of this cluster, or by a copy of its
// former policy.
func (s *Server) planBackups(ctx context.Context, a *raftstate.Assignment, set *settings.Settings) (warning string) {
	var tags []string
	if set.Labels != nil {
		tags = set.Labels.Tags
	}
	jobs, plan, former := s.d.Guests().Backups, set.BackupPlan, set.BackupPolicy
	policy := jobs.PreviewTags(a, tags).Next
	set.BackupPolicy = ""
	switch {
	case plan == nil && policy == nil:
		return fmt.Sprintf("it has no backup plan here: set one with `pollux backup plan set %s`", textfmt.Shell(a.Guest))
	case plan == nil, policy != nil && (former != "" || policy.Plan == *plan):
		set.BackupPlan = nil
		return ""
	}
	if !slices.Contains(a.Spec.Hosts, plan.Host) {
		plan.Host = ""
	}
	switch err := jobs.CheckPlan(ctx, a, *plan); {
	case err != nil && policy != nil:
		set.BackupPlan = nil
		return fmt.Sprintf("it follows %s instead of its own plan: %v", policy.Source(), err)
	case err != nil: // it keeps the plan, whose failures raise an alarm
		return fmt.Sprintf("its backups will fail: %v", err)
	case former != "":
		return fmt.Sprintf("no backup policy covers it here, so it gets its own plan like policy %s, to %s", textfmt.Shell(former), textfmt.Shell(plan.Directory))
	}
	return ""
}
