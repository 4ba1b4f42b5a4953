package sitesync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

const jobPollInterval = 100 * time.Millisecond

// Step is a guest in a site failover. If it has an Error, it is left out.
type Step struct {
	site.Taken
	From   diskjobs.Origin
	Intent site.Intent
	// Job is the ID of the restore that Begin starts on this host.
	Job   string
	Begin func(context.Context) error

	before time.Time // the limit with which its copy was selected
}

// Steps finds the newest copy of each guest of a site that had arrived before a time. A zero time means no limit. only
// selects guests; if it is empty, all are included. lastContact is when the site last authenticated to this daemon.
func (s *Sites) Steps(ctx context.Context, t *site.Site, only []string, before time.Time) (steps []Step, lastContact time.Time, err error) {
	switch {
	case t.From == nil:
		return nil, lastContact, errdefs.Errorf("copies are sent to %s: run this command there", t.Name)
	case t.From.Host != s.deps.Config.Name:
		return nil, lastContact, errdefs.Errorf("the copies are on %s: run this command there", t.From.Host)
	}
	steps, err = taskgroup.UnlessHung(ctx, func() (steps []Step, err error) {
		err = s.inDirectory(t, func(_ fsproxy.Dir, guests []string) error {
			for _, guest := range only {
				if !slices.Contains(guests, guest) {
					return errors.New("there is no copy of a guest " + textfmt.Shell(guest))
				}
			}
			for _, guest := range guests {
				if r := s.record(t, guest); len(only) == 0 && r.DeletedBy(before) {
					why := fmt.Sprintf("%s reported it deleted at %s; --guest %s takes it over anyway", t.Name, restorepoint.FormatTime(r.Deleted), guest)
					steps = append(steps, Step{Taken: site.Taken{Guest: guest, Deleted: true, Error: why}})
				} else if len(only) == 0 || slices.Contains(only, guest) {
					steps = append(steps, s.step(ctx, t, guest, before))
				}
			}
			return nil
		})
		return steps, err
	})
	if err != nil {
		return nil, lastContact, errdefs.Errorf("%w", err)
	}
	d := s.receiver(t.Name)
	s.mu.Lock()
	defer s.mu.Unlock()
	return steps, d.lastContact, nil
}

func (s *Sites) step(ctx context.Context, t *site.Site, guest string, before time.Time) Step {
	r := s.record(t, guest)
	r.SetIntent(s.reportedIntent(t, guest), time.Now()) // without a quorum it was not recorded
	step := Step{Taken: site.Taken{Guest: guest}, Intent: r.IntentAt(before), before: before}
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

// Failover records the operator's assertion that a site is off, refuses its copies from then on, and restores its
// guests one after the other. It does not wait for that. Repeating the operation finishes what a daemon has left
// undone.
func (s *Sites) Failover(ctx context.Context, t site.Site, steps []Step, operator string) error {
	all, lost := make([]site.Taken, len(steps)), map[string]time.Time{}
	for i, step := range steps {
		if all[i] = step.Taken; step.Error == "" {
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
	t, err := s.Find(t.Name) // its token may have been revoked while the copies were examined
	if err == nil {
		if t.TakenOver.IsZero() {
			t.TakenOver = time.Now().UTC()
		}
		err = s.change(ctx, t.Name, &t, operator, "take-over-site", map[string]any{"confirmed": "the site is off", "lost_since": lost})
	}
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.failovers, t.Name)
		return err
	}
	task := s.deps.Operators.Start(ctx, tasks.SiteFailover.Task("take-over-site", "", t.Name))
	s.deps.Tasks.Go(func() {
		var failure error
		defer func() { task.End(failure) }()
		for i, step := range steps {
			task.Progress(int64(i), int64(len(steps)), "restoring "+step.Guest)
			if step.Error != "" {
				continue
			}
			why, unreadable := s.restore(s.deps.Tasks.Context(), step)
			if why == "" {
				s.note(&t, step.Guest, "taken-over", map[string]any{"lost_since": step.Time})
			} else {
				why = s.Explain(s.deps.Tasks.Context(), &t, step, why, unreadable)
				failure = cmp.Or(failure, fmt.Errorf("%s: %s", step.Guest, why))
				s.note(&t, step.Guest, "not-taken-over", map[string]any{"error": why})
			}
			s.mu.Lock()
			if all[i].Done, all[i].Error = why == "", why; why != "" {
				all[i].Warnings = nil
			}
			s.mu.Unlock()
		}
	})
	return nil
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
