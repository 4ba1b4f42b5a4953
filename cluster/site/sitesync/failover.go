package sitesync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/cluster/site/standby"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

const jobPollInterval = 100 * time.Millisecond

// maxParallelStarts limits how many guests are started from their standby disks at once.
const maxParallelStarts = 8

// Step is a guest in a site failover. If it has an Error, it is left out.
type Step struct {
	site.Taken
	From   diskjobs.Origin
	Intent site.Intent
	// Job is the ID of the restore that Begin starts on this host.
	Job   string
	Begin func(context.Context) error
	// Obstacle is why the guest may not run although it can be restored. Only a site failover goes ahead despite it.
	Obstacle string
	// Spec is what the guest has after the failover.
	Spec raftstate.Spec

	before    time.Time // the limit with which its copy was selected
	standbyID string
	downSince time.Time
}

// Steps finds each guest's standby, or else its newest copy. A time that is not zero selects the copies that had arrived
// before it. only selects guests; if it is empty, all are included.
func (s *Sites) Steps(ctx context.Context, t *site.Site, only []string, before time.Time) (steps []Step, err error) {
	switch {
	case t.From == nil:
		return nil, errdefs.Errorf("copies are sent to %s: run this command there", t.Name)
	case t.From.Host != s.deps.Config.Name:
		return nil, errdefs.Errorf("the copies are on %s: run this command there", t.From.Host)
	}
	steps, err = taskgroup.UnlessHung(ctx, func() (steps []Step, err error) {
		guests, err := s.copied(t, before)
		for _, guest := range only {
			if err == nil && !slices.Contains(guests, guest) {
				err = errors.New("there is no copy of a guest " + textfmt.Shell(guest))
			}
		}
		for _, guest := range guests {
			if r := s.record(t, guest); len(only) == 0 && r.DeletedBy(before) {
				why := fmt.Sprintf("%s reported it deleted at %s; --guest %s takes it over anyway", t.Name, restorepoint.FormatTime(r.Deleted), guest)
				steps = append(steps, Step{Taken: site.Taken{Guest: guest, Deleted: true, Error: why}})
			} else if err == nil && (len(only) == 0 || slices.Contains(only, guest)) {
				steps = append(steps, s.bestStep(ctx, t, guest, before))
			}
		}
		return steps, err
	})
	if err != nil {
		return nil, errdefs.Errorf("%w", err)
	}
	return steps, nil
}

// copied lists the guests that have copies. If they all have standby disks, it does not depend on the directory of the
// retained copies.
func (s *Sites) copied(t *site.Site, before time.Time) (guests []string, err error) {
	recorded := s.recorded(t)
	if t.From.Standby && before.IsZero() {
		guests = slices.Concat(s.deps.Standbys.Guests(t.Name), slices.Collect(maps.Keys(s.holds(t))))
	}
	if t.Retains() && (guests == nil || slices.ContainsFunc(recorded, func(guest string) bool { return !slices.Contains(guests, guest) })) {
		err = s.inDirectory(t, func(_ fsproxy.Dir, retained []string) error { guests = append(guests, retained...); return nil })
		if err != nil && guests != nil {
			guests, err = append(guests, recorded...), nil // each of the others fails with the reason
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(guests))), err
}

// bestStep prefers a guest's standby, unless a retained copy is newer.
func (s *Sites) bestStep(ctx context.Context, t *site.Site, guest string, before time.Time) Step {
	r := s.record(t, guest)
	if _, exists := s.deps.Node.Guest(guest); exists && !r.Taken.IsZero() {
		return Step{Taken: site.Taken{Guest: guest, Error: ErrExists.Error()}}
	}
	if !t.From.Standby || !before.IsZero() {
		return s.step(ctx, t, guest, before)
	}
	s.catchUpHardware(ctx, t, guest)
	step, err := s.standbyStep(t, guest)
	if !t.Retains() && err != nil {
		step.Error = err.Error()
	}
	if !t.Retains() || err == nil && !step.Time.Before(r.Time) {
		return step
	}
	retained := s.step(ctx, t, guest, before)
	switch {
	case errors.Is(err, standby.ErrEmpty) && retained.Error != "" && r.Time.IsZero():
		retained.Error = err.Error()
	case err == nil && (retained.Error != "" || !step.Time.Before(retained.Time)):
		return step
	case err != nil && step.Time.After(retained.Time) && retained.Error == "":
		retained.Older, retained.Warnings = true, append(retained.Warnings, "its standby disks can't be used ("+err.Error()+"), so a retained copy is")
	}
	return retained
}

// ErrExists is why a guest is left out of a site failover.
var ErrExists = errors.New("a guest with this name already exists here, and is left unchanged")

// standbyStep returns an error if a guest's standby can't be started.
func (s *Sites) standbyStep(t *site.Site, guest string) (Step, error) {
	step := Step{Taken: site.Taken{Guest: guest, Standby: true}, From: diskjobs.Origin{Guest: guest, Standby: t.Name}, Intent: s.intent(t, guest, time.Time{})}
	g, err := s.deps.Standbys.Guest(t.Name, guest)
	if err != nil {
		return step, err
	}
	p, exists := g.Point()
	if !exists {
		return step, standby.ErrEmpty
	}
	s.withStandby(t, guest, func(st *standbyState) { st.setPoint(p); step.Time, step.standbyID = st.Time, st.ID })
	if p.Description.Suspect != "" {
		step.Warnings = []string{"its disks were already damaged at the other site: " + textfmt.Short(p.Description.Suspect, maxErrorLength)}
	}
	return step, g.Check()
}

func (s *Sites) intent(t *site.Site, guest string, before time.Time) site.Intent {
	r := s.record(t, guest)
	r.SetIntent(s.reportedIntent(t, guest), time.Now()) // without a quorum it was not recorded
	return r.IntentAt(before)
}

// LastContact returns when a site last authenticated to this daemon.
func (s *Sites) LastContact(t *site.Site) time.Time {
	d := s.receiver(t.Name)
	s.mu.Lock()
	defer s.mu.Unlock()
	return d.lastContact
}

// StillSends reports whether a site that could move its guests is alive. After a recent contact it waits for the next one.
func (s *Sites) StillSends(ctx context.Context, t *site.Site) bool {
	last := s.LastContact(t)
	for t.From.Standby && t.TakenOver.IsZero() && time.Since(last) < aliveTimeout && throttle.Sleep(ctx, jobPollInterval) {
		if s.LastContact(t).After(last) {
			return true
		}
	}
	return false
}

func (s *Sites) step(ctx context.Context, t *site.Site, guest string, before time.Time) Step {
	step := Step{Taken: site.Taken{Guest: guest}, Intent: s.intent(t, guest, before), before: before}
	copies, err := s.copies(ctx, t, guest)
	good, damaged := site.Select(copies, before)
	switch {
	case err != nil:
		step.Error = err.Error()
	case good.Folder != "":
		step.Time, step.From = good.Time, diskjobs.Origin{Guest: guest, Directory: filepath.Join(directory(t), guest, good.Folder), Backup: good.Number}
		if step.Older = damaged.Folder != ""; step.Older {
			step.Warnings = []string{fmt.Sprintf("the newer copy %s, so %s is used", damaged.Problem(), good.Label())}
		}
	case damaged.Folder != "":
		step.Error = "there is no intact copy: " + damaged.Problem()
	case len(copies) > 0:
		step.Error = "no complete copy had arrived by then"
	default:
		step.Error = "no complete copy has arrived"
	}
	return step
}

func (s *Sites) copies(ctx context.Context, t *site.Site, guest string) ([]site.Arrival, error) {
	return taskgroup.UnlessHung(ctx, func() (all []site.Arrival, err error) {
		err = s.inFolders(t, guest, func(f backupstore.Folders) (err error) { all, err = f.Copies(ctx, nil); return err })
		return all, err
	})
}

// Explain returns why a step has failed. If its copy has turned out to be damaged, it adds which copy to use instead.
func (s *Sites) Explain(ctx context.Context, t *site.Site, step Step, why string, unreadable bool) string {
	copies, _ := s.copies(ctx, t, step.Guest) // without them there is nothing to add
	failed := site.Arrival{Folder: filepath.Base(step.From.Directory), Number: step.From.Backup}
	if advice := site.Fallback(copies, step.before, failed, unreadable); advice != "" {
		return why + "; " + advice
	}
	return why
}

// failingOver reports whether the restores of a site failover are in progress.
func (s *Sites) failingOver(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.failovers[name], site.Taken.Waits)
}

// Failover records the operator's assertion that a site is off, or with t.Move a planned move, and refuses the site's
// copies from then on. It starts the guests that have standby disks at once, and restores the others one by one. It does
// not wait for that. Repeating the operation finishes what a daemon has left undone.
func (s *Sites) Failover(ctx context.Context, t site.Site, steps []Step, operator string) error {
	all, lost := make([]site.Taken, len(steps)), map[string]time.Time{}
	for i, step := range steps {
		if all[i] = step.Taken; step.Waits() {
			lost[step.Guest] = step.Time
		}
	}
	s.mu.Lock()
	busy := slices.ContainsFunc(s.failovers[t.Name], site.Taken.Waits)
	if !busy {
		s.failovers[t.Name] = all
	}
	s.mu.Unlock()
	if busy {
		return errdefs.Errorf("a failover of site %s is already in progress", t.Name)
	}
	s.stopTest()
	lastContact := s.LastContact(&t)
	t, err := s.takeOver(ctx, t, lost, operator)
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.failovers, t.Name)
		return err
	}
	task := s.deps.Operators.Start(ctx, tasks.SiteFailover.Task("take-over-site", "", t.Name))
	s.deps.Tasks.Go(func() {
		var done atomic.Int64
		run := func(i int) error {
			step := steps[i]
			task.Progress(done.Load(), int64(len(steps)), "restoring "+step.Guest)
			defer done.Add(1)
			if step.downSince.IsZero() {
				step.downSince = cmp.Or(lastContact, step.Time).UTC()
			}
			why := s.bringUp(s.deps.Tasks.Context(), &t, step)
			s.mu.Lock()
			defer s.mu.Unlock()
			if all[i].Done, all[i].Error = why == "", why; why == "" {
				return nil
			}
			all[i].Warnings = nil
			return fmt.Errorf("%s: %s", step.Guest, why)
		}
		var starts, restores errgroup.Group
		starts.SetLimit(maxParallelStarts)
		restores.SetLimit(1)
		for _, group := range []*errgroup.Group{&starts, &restores} {
			for i, step := range steps {
				if step.Waits() && step.Standby == (group == &starts) {
					group.Go(func() error { return run(i) })
				}
			}
		}
		task.End(cmp.Or(starts.Wait(), restores.Wait()))
	})
	return nil
}

// takeOver records a site failover or move, and returns the changed site.
func (s *Sites) takeOver(ctx context.Context, planned site.Site, lost map[string]time.Time, operator string) (site.Site, error) {
	t, err := s.Find(planned.Name) // its token may have been revoked while the copies were examined
	if err != nil {
		return planned, err
	}
	if t.TakenOver.IsZero() {
		t.TakenOver, t.Move = time.Now().UTC(), planned.Move
	}
	detail := map[string]any{"confirmed": "the site is off", "lost_since": lost}
	if t.Move != "" {
		detail = map[string]any{"move": t.Move}
	}
	if err := s.pauseReturn(ctx, &t, t.Move == ""); err != nil {
		return t, err
	}
	return t, s.change(ctx, t.Name, &t, operator, "take-over-site", detail)
}

// bringUp restores one guest. It returns the reason if that fails.
func (s *Sites) bringUp(ctx context.Context, t *site.Site, step Step) (why string) {
	arriving := &site.Arriving{Job: step.Job, LostSince: step.Time, DownSince: step.downSince, Starts: !step.Stopped}
	var unreadable bool
	if err := s.update(ctx, t, step.Guest, func(r *site.Record) { r.Arriving = arriving }); err != nil {
		why = err.Error()
	} else {
		why, unreadable = s.restore(ctx, step)
	}
	if err := s.finishArrival(ctx, t, step.Guest); err != nil {
		s.deps.Log.Info("a guest's site failover is not recorded yet", zap.String("guest", step.Guest), zap.Error(err))
	}
	if why != "" && !step.Standby {
		why = s.Explain(ctx, t, step, why, unreadable)
	}
	if why != "" {
		s.note(t, step.Guest, "not-taken-over", map[string]any{"error": why})
	}
	return why
}

func (s *Sites) hasArrived(guest string, r site.Record) bool {
	a, exists := s.deps.Node.Guest(guest)
	return exists && r.Arriving != nil && a.Restored.ID == r.Arriving.Job
}

// finishArrival records that a guest's restore was committed, which lets it boot if it had been blocked here.
func (s *Sites) finishArrival(ctx context.Context, t *site.Site, guest string) error {
	r := s.record(t, guest)
	if r.Arriving == nil {
		return nil
	}
	d := s.receiver(t.Name)
	if _, busy := d.finishing.LoadOrStore(guest, nil); busy {
		return nil
	}
	defer d.finishing.Delete(guest)
	if r = s.record(t, guest); !s.hasArrived(guest, r) {
		if _, busy := s.deps.DiskJobs.Running(guest); busy || s.failingOver(t.Name) {
			return nil
		}
		return s.update(ctx, t, guest, func(r *site.Record) { r.Arriving = nil })
	}
	if to, linked := s.opposite(t); linked {
		err := s.update(ctx, &to, guest, func(r *site.Record) { r.Returned, r.TakenOver, r.Kept, r.Error = t.Follows, false, nil, "" })
		if err != nil {
			return err
		}
	}
	arrived, planned := *r.Arriving, t.Move != ""
	if !planned && !t.TakenOver.IsZero() && s.deps.Node.Status().Leader != "" { // first, because a proposal may be committed although it has timed out
		s.noteFailedOver(t, guest, arrived)
	}
	err := s.update(ctx, t, guest, func(r *site.Record) {
		if r.Arriving, r.Taken, r.LostSince = nil, cmp.Or(t.TakenOver, time.Now().UTC()), arrived.LostSince; arrived.Starts && !planned {
			r.Outage = &site.Outage{Since: arrived.DownSince}
		}
	})
	switch {
	case err != nil || s.record(t, guest).Arriving != nil:
	case planned:
		s.note(t, guest, "moved-in", map[string]any{"down_since": arrived.DownSince})
	default:
		s.note(t, guest, "taken-over", map[string]any{"lost_since": arrived.LostSince})
	}
	return err
}

// restore starts a restore and waits for it. It returns the reason if it fails.
func (s *Sites) restore(ctx context.Context, step Step) (why string, unreadable bool) {
	if err := step.Begin(ctx); err != nil {
		return err.Error(), backupstore.IsDamage(err)
	}
	for throttle.Sleep(ctx, jobPollInterval) {
		jobs := s.deps.DiskJobs.Jobs()
		switch i := slices.IndexFunc(jobs, func(j hostinfo.DiskJob) bool { return j.ID == step.Job }); {
		case i < 0:
			return "another job of the guest started before the restore's outcome was read", false
		case jobs[i].Done:
			return jobs[i].Error, jobs[i].Damaged
		}
	}
	return "the daemon has stopped", false
}
