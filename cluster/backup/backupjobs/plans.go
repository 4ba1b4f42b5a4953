package backupjobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/catalog"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// DirectoryCall asks a host whether it can store backups in a directory.
const DirectoryCall = "backup-directory"

// directoryTimeout limits a host's check of a directory.
const directoryTimeout = 5 * time.Second

// CheckPlan returns an error if a guest can't have the plan p, which must have passed Complete. It has the guest's
// hosts check the directory now, while the user can still see the error. Unreachable hosts are skipped.
func (j *Jobs) CheckPlan(ctx context.Context, a *raftstate.Assignment, p backupplan.Plan) error {
	if err := j.checkPlannable(a); err != nil {
		return err
	}
	if !p.AllowUnencrypted && !j.deps.Keyring.Keys().Enabled() && j.deps.Catalog.WasEncrypted(a) {
		return fmt.Errorf("%w: %w", errdefs.ErrRefused, backupstore.ErrUnencrypted)
	}
	return j.checkDirectory(ctx, a, p)
}

// checkPlannable returns an error if a guest can't have any plan.
func (j *Jobs) checkPlannable(a *raftstate.Assignment) error {
	if !a.Spec.HasWritableDisk() {
		return fmt.Errorf("%w: the guest has no writable disk", errdefs.ErrRefused)
	}
	return nil
}

func (j *Jobs) checkDirectory(ctx context.Context, a *raftstate.Assignment, p backupplan.Plan) error {
	if p.Host != "" && !slices.Contains(a.Spec.Hosts, p.Host) {
		return fmt.Errorf("%w: %s is not one of the guest's hosts (%s)", errdefs.ErrRefused, textfmt.Shell(p.Host), strings.Join(a.Spec.Hosts, " and "))
	}
	for _, host := range a.Spec.Hosts {
		if p.Host != "" && p.Host != host || !j.alive(host) {
			continue
		}
		if why := j.queryDirectory(ctx, host, p.Directory); why != "" {
			return fmt.Errorf("%w: %s can't store backups in %s: %s. Create or mount the directory there, or pin the plan to the host that has it", errdefs.ErrRefused, host, textfmt.Shell(p.Directory), why)
		}
	}
	return nil
}

func (j *Jobs) queryDirectory(ctx context.Context, host, dir string) (why string) {
	if host == j.deps.Config.Name {
		return j.localDirectoryProblem(ctx, dir)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*directoryTimeout)
	defer cancel()
	if err := j.deps.Peers.Ask(ctx, host, DirectoryCall, dir, &why); err != nil {
		return "" // unreachable hosts are skipped
	}
	return why
}

// AnswerDirectory handles DirectoryCall. It returns why this host can't store backups in the directory, or "" if it
// can.
func (j *Jobs) AnswerDirectory(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var dir string
	if err := json.Unmarshal(body, &dir); err != nil {
		return nil, err
	}
	return j.localDirectoryProblem(ctx, dir), nil
}

func (j *Jobs) localDirectoryProblem(ctx context.Context, dir string) string {
	ctx, cancel := context.WithTimeout(ctx, directoryTimeout)
	defer cancel()
	_, err := taskgroup.UnlessHung(ctx, func() (any, error) {
		if err := backupplan.CheckTarget(dir); err != nil {
			return nil, err
		}
		root, err := j.deps.Config.OpenTarget(ctx, dir)
		if err != nil {
			return nil, err
		}
		return nil, root.Close()
	})
	switch {
	case err == nil:
		return ""
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("its file system did not respond within %v", directoryTimeout)
	}
	return err.Error()
}

// SetPlan replaces the plan of a guest. p must have passed CheckPlan.
func (j *Jobs) SetPlan(ctx context.Context, a *raftstate.Assignment, p backupplan.Plan, operator string) error {
	old, s := j.deps.Node.Document(backupplan.PlanKind, a.Guest), j.State(a)
	if err := j.deps.Operators.Record(ctx, operator, a.Guest, "set-backup-plan", map[string]any{"plan": p, "before": s.Plan}); err != nil {
		return err
	}
	if p.Calendar != (backupplan.Calendar{}) {
		ctx, cancel := context.WithTimeout(ctx, postTimeout)
		defer cancel()
		if err := j.update(ctx, a, func(s *backupplan.State) error { s.HadCalendar = true; return nil }); err != nil {
			return err
		}
	}
	if err := j.deps.Node.Post(ctx, old, s.Replaced(p, time.Now().UTC()), operations.Name(operator)); err != nil {
		return err
	}
	return errors.Join(j.deps.Catalog.ApplyLocks(ctx, a.Guest), j.recordMounts(ctx, a, p.Directory))
}

var errNoPlan = fmt.Errorf("%w: the guest has no backup plan: `pollux backup plan set` creates one", errdefs.ErrRefused)

// HasPlan returns an error if the guest has no plan.
func (j *Jobs) HasPlan(a *raftstate.Assignment) error {
	if j.State(a).Plan == nil {
		return errNoPlan
	}
	return nil
}

// CheckRemove returns an error if the plan of a guest can't be removed.
func (j *Jobs) CheckRemove(a *raftstate.Assignment) error {
	if plan := j.State(a).Plan; plan != nil && plan.Policy != "" {
		return fmt.Errorf("%w: the guest follows %s: change its tags, or exclude it with the policy's --except-tag", errdefs.ErrRefused, plan.Source())
	}
	return j.HasPlan(a)
}

// RemovePlan removes the plan of a guest. Its backups are kept.
func (j *Jobs) RemovePlan(ctx context.Context, a *raftstate.Assignment, operator string) error {
	err := j.removePlan(ctx, a, operator, "remove-backup-plan")
	if err == nil {
		j.AwaitPolicies(ctx, *a)
	}
	return err
}

func (j *Jobs) removePlan(ctx context.Context, a *raftstate.Assignment, operator, operation string) error {
	old := j.deps.Node.Document(j.jobKind.planKind, a.Guest)
	if err := j.deps.Operators.Record(ctx, operator, a.Guest, operation, map[string]any{"before": j.State(a).Plan}); err != nil {
		return err
	}
	if err := j.deps.Node.Post(ctx, old, nil, operations.Name(operator)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	return j.update(ctx, a, func(s *backupplan.State) error {
		if j.jobKind.planKind != backupplan.PlanKind || j.PreviewTags(a, j.tags(a)).Next == nil { // otherwise a policy takes over the record
			s.Unplan()
		}
		return nil
	})
}

// CheckRun returns an error if the plan of a guest can't make a backup now.
func (j *Jobs) CheckRun(a *raftstate.Assignment) error {
	s := j.State(a)
	switch {
	case s.Plan == nil:
		return j.HasPlan(a)
	case s.Claim != nil:
		return fmt.Errorf("%w: %s is already running the plan's backup", errdefs.ErrRefused, s.Claim.Host)
	case len(backupplan.Sources(a)) == 0:
		return fmt.Errorf("%w: the guest is about to start: wait until it runs, or stop it", errdefs.ErrRefused)
	case s.Plan.Host != "" && !slices.Contains(backupplan.Sources(a), s.Plan.Host):
		return fmt.Errorf("%w: the plan's host %s currently has no complete disk copy of the guest", errdefs.ErrRefused, s.Plan.Host)
	}
	return nil
}

// RunPlan requests an immediate backup under the guest's plan, in addition to the scheduled ones. It does not wait for
// the backup.
func (j *Jobs) RunPlan(ctx context.Context, a *raftstate.Assignment, operator string) error {
	if err := j.deps.Operators.Record(ctx, operator, a.Guest, "run-backup-plan", nil); err != nil {
		return err
	}
	return j.requestRound(ctx, a)
}

func (j *Jobs) requestRound(ctx context.Context, a *raftstate.Assignment) error {
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	round := j.State(a).Round
	return j.update(ctx, a, func(s *backupplan.State) error {
		s.Requested = s.Requested || s.Round.Equal(round) // otherwise one has begun meanwhile
		return nil
	})
}

// Forget removes the documents of a guest that was deleted.
func (j *Jobs) Forget(ctx context.Context, guest string) (err error) {
	for _, kind := range []string{j.jobKind.planKind, j.jobKind.recordKind, catalog.EncryptedKind} {
		if d := j.deps.Node.Document(kind, guest); d.Version != 0 {
			err = errors.Join(err, j.deps.Node.Post(ctx, d, nil, ""))
		}
	}
	return err
}
