package diskjobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// retryDelay is the delay before a fully staged restore retries its proposal or the installation of its disks.
	retryDelay = time.Second
	// callTimeout limits the wait for one reply from the cluster.
	callTimeout = 10 * time.Second
)

// restore gives a guest the disks of an origin. A new guest is created once they are complete.
func (d *Manager) restore(ctx context.Context, j *job) error {
	release, err := d.hold(ctx, j, j.Guest)
	if err != nil {
		return err
	}
	defer release()
	a, c, err := d.target(j.Request)
	if err != nil {
		return err
	}
	if err := disks.CheckDiskPaths(ctx, d.deps.Config, a); err != nil {
		return err
	}
	staged, err := disks.Stage(d.deps.Config, c)
	if err != nil {
		return err
	}
	staged.Hosts, staged.Settings = j.NewHosts, j.Settings
	unclaim := func() {}
	if !j.UsesReserve {
		if unclaim, err = j.claim(ctx, j.Needs, staged.Dir()); err != nil {
			return errors.Join(unchanged(err), staged.Remove())
		}
	}
	end := j.watch(ctx, func() error {
		if _, _, err := d.target(j.Request); err != nil || j.UsesReserve {
			return err
		}
		return checkSpace(staged.Dir())
	})
	err = d.stageWithUndo(ctx, j, func() error {
		_, err := taskgroup.UnlessHung(ctx, func() (any, error) { return nil, d.stage(ctx, j, a.Spec, staged) })
		return err
	})
	if err == nil {
		err = d.confirmDiscard(ctx, j)
	}
	end()
	unclaim()
	if err == nil || ctx.Err() != nil {
		err = j.commit(ctx) // which returns why it was stopped
	}
	if err == nil {
		err = staged.Seal()
	}
	if err != nil {
		d.abandonUndo(j)
		return errors.Join(unchanged(err), staged.Remove())
	}
	return d.finish(j, staged)
}

// unchanged annotates the error of a restore that failed before it changed anything.
func unchanged(err error) error { return fmt.Errorf("%w; nothing was changed", err) }

// target returns the guest that a request is for, and the Raft command that gives it its disks.
func (d *Manager) target(o Request) (a raftstate.Assignment, c raftstate.Command, err error) {
	host := d.deps.Config.Name
	c = raftstate.Command{Kind: raftstate.RestoreDisks, Guest: o.Guest, ID: o.ID, Term: o.Term, Operator: o.Operator}
	a, exists := d.deps.Node.Guest(o.Guest)
	switch {
	case o.Spec != nil && exists:
		return a, c, fmt.Errorf("a guest %s was created meanwhile", o.Guest)
	case o.Spec != nil:
		a, c.Kind, c.Spec = raftstate.Assignment{Guest: o.Guest, Spec: *o.Spec}, raftstate.Create, o.Spec
	case !exists || a.Created != o.Created:
		return a, c, errors.New("the guest was deleted meanwhile")
	case !a.InTerm(o.Term) || a.Desired != raftstate.DesiredStopped:
		return a, c, errors.New("the guest was started or restored meanwhile")
	case o.discards():
		if err := d.deps.Catalog.CheckDiscard(o.Guest); err != nil {
			return a, c, err
		}
	}
	if o.Start {
		c.Desired = raftstate.DesiredRunning
	}
	c.Restoration = &raftstate.Restoration{Host: host, DiskBytes: a.Spec.DiskBytes(), Created: a.Created, Isolated: o.Isolated}
	if o.Memory {
		c.Restoration.MemoryOf = &a.Spec
	}
	if o.Spec != nil && len(o.StartAfter) > 0 {
		d.withStartOrder(&c, o.StartAfter)
	}
	return a, c, nil
}

// stage writes all new disks of a guest to the staging area.
func (d *Manager) stage(ctx context.Context, j *job, s raftstate.Spec, staged *disks.Staged) error {
	from, err := d.openSource(ctx, j)
	if err != nil {
		return err
	}
	defer from.close()
	defer d.deps.Catalog.Use(from.path)()
	if _, err := from.CheckFit(s); err != nil && j.From.Directory == "" && j.From.Snapshot == "" && j.From.Standby == "" {
		return errDisksChanged // since the clone was planned
	} else if err != nil {
		return err
	}
	if from.routeTo(s); j.UsesReserve {
		if err := d.checkReflink(from); err != nil {
			return err
		}
	}
	if err := d.verifySource(ctx, j, from); err != nil {
		return suggestSalvage(err)
	}
	if from.encrypted && !d.deps.Keyring.Keys().Enabled() {
		if err := d.deps.Catalog.NoteEncrypted(ctx, j.Guest); err != nil {
			return fmt.Errorf("record that the guest's backups were encrypted: %w", err)
		}
	}
	if j.Memory {
		if err := d.stageMemory(ctx, j, s, from, staged); err != nil {
			return err
		}
	}
	j.enter(hostinfo.WriteDisks, "writes the disks")
	err = from.each(j, s, func(i int, disk backupstore.Source, progress func(int64)) error {
		if whole, fits := from.standby.fit(from.sourceName(s, i), s.AllDisks()[i]); fits {
			staged.Adopt(s, i, from.standby.Guest, whole)
			return nil
		}
		return staged.Write(ctx, s, i, disk, progress)
	})
	d.reportDamage(ctx, j.From.Guest, from)
	if lost := from.lost(); lost != nil {
		j.set(func(t *hostinfo.DiskJob) { t.Lost = &lost })
	}
	return suggestSalvage(err)
}

// propose asks the cluster to accept staged disks. A host that is not among the guest's joins them first, and another
// one can only leave afterwards, when it no longer has the current disks. Calling it again changes nothing.
func (d *Manager) propose(ctx context.Context, s *disks.Staged) (raftstate.Verdict, error) {
	self, guest := d.deps.Config.Name, s.Command.Guest
	setHosts := func(a raftstate.Assignment, hosts []string) error {
		if s.Hosts == nil || a.Created != s.Command.Restoration.Created || slices.Equal(hosts, a.Spec.Hosts) {
			return nil
		}
		_, err := d.deps.Node.Propose(ctx, raftstate.Command{Kind: raftstate.SetHosts, Guest: guest, ID: consensus.NewID(), Term: a.Term, Hosts: hosts, Operator: s.Command.Operator})
		return err // after a refusal the restore is refused too, or the guest keeps a spare host
	}
	if s.Hosts != nil && !d.deps.Node.Current() {
		return raftstate.Verdict{}, consensus.ErrNoQuorum
	}
	before, _ := d.deps.Node.Guest(guest)
	joins := before.InTerm(s.Command.Term) && !slices.Contains(before.Spec.Hosts, self)
	if joins {
		if err := setHosts(before, append(slices.Clone(before.Spec.Hosts), self)); err != nil {
			return raftstate.Verdict{}, err
		}
	}
	v, err := d.deps.Node.Propose(ctx, s.Command)
	switch {
	case err != nil:
		return v, err
	case v.Applied:
		err = setHosts(v.Assignment, s.Hosts)
	case joins:
		err = setHosts(v.Assignment, before.Spec.Hosts)
	}
	return v, cmp.Or(err, d.deps.Node.WaitApplied(ctx, v.Index))
}

// finish proposes the staged disks, and installs them if the cluster accepts. It never gives up, because the guest may
// have neither its old disks nor the new ones yet. If the daemon exits, the next one continues (resume).
func (d *Manager) finish(j *job, s *disks.Staged) error {
	ctx := d.deps.Tasks.Context()
	j.step("waiting for the cluster to commit")
	var v raftstate.Verdict
	for {
		ask, end := context.WithTimeout(ctx, callTimeout)
		var err error
		v, err = d.propose(ask, s)
		end()
		if err == nil && d.deps.Node.Current() {
			break
		}
		if !throttle.Sleep(ctx, retryDelay) {
			return ctx.Err()
		}
	}
	d.restoreSettings(ctx, s)
	j.step("moving the disks into place")
	for lastError := ""; ; {
		a, exists := d.deps.Node.Guest(j.Guest)
		if !exists || !s.Wanted(a) {
			why := errors.New("the guest was deleted or restored once more meanwhile")
			if !v.Applied && s.Term == 0 {
				d.abandonUndo(j)
				why = unchanged(errors.New(v.Reason))
			}
			return errors.Join(why, s.Remove())
		}
		err := d.deps.Supervisors.WaitQuiet(ctx, j.Guest)
		if err == nil {
			err = s.Install(ctx, d.deps.Config, a, j.setProgress)
		}
		if err == nil || errors.Is(err, disks.ErrAbandoned) || ctx.Err() != nil {
			return err
		}
		if lastError != err.Error() {
			lastError = err.Error()
			j.step("retrying to move the disks into place: " + lastError)
			d.fault("the restored disks of "+j.Guest+" can't be moved into place yet", err)
		}
		if !throttle.Sleep(ctx, retryDelay) {
			return ctx.Err()
		}
	}
}

// resume continues the restores that were fully staged when the last daemon exited, and reports the others as failed.
func (d *Manager) resume() {
	all, err := disks.Interrupted(d.deps.Config)
	if err != nil {
		d.fault("an interrupted restore can't be resumed", err)
	}
	// A guest can have only one job, so start the one with staged files first.
	slices.SortStableFunc(all, func(a, b *disks.Staged) int { return len(b.Files) - len(a.Files) })
	for _, s := range all {
		c := s.Command
		o := Request{Kind: hostinfo.JobRestore, ID: c.ID, Guest: c.Guest, From: Origin{Guest: c.Guest}, Operator: c.Operator}
		held := make(chan struct{})
		err := d.begin(d.deps.Tasks.Context(), o, func(ctx context.Context, j *job) error {
			if len(s.Files) == 0 {
				close(held)
				return unchanged(errors.New("the daemon stopped before the disks were complete"))
			}
			_ = j.commit(ctx) // which fails only if the daemon ends
			release, err := d.deps.Supervisors.Hold(ctx, j.Guest, "its disks are being restored")
			close(held)
			if err != nil {
				return err
			}
			defer release()
			return d.finish(j, s)
		})
		if err != nil {
			d.fault("an interrupted restore can't be resumed", err)
			continue
		}
		<-held
	}
}
