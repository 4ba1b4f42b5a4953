package diskjobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/space"
	"github.com/pollux-ha/pollux/storage/volume"
)

// A disk move has a subjob on each host. All of them copy, then the job changes the guest's spec, and each host switches
// to its copy when it sees that. A host that fails in between keeps its old file, which is just as good.

// Requests for one host's part of a disk move.
const (
	CheckMove = "check-disk-move" // Found.Named is empty if the host has nothing to move
	copyDisk  = "copy-disk"
	abortMove = "abort-disk-move"
)

// MoveCommand returns the Raft command that commits a disk move.
func (o Request) MoveCommand() raftstate.Command {
	return raftstate.Command{Kind: raftstate.SetStorage, Guest: o.Guest, Term: o.Term, Disk: o.Disk, Storage: o.Storage, Operator: o.Operator}
}

// movable returns the guest if it is still as the operator saw it.
func (d *Manager) movable(o Request) (raftstate.Assignment, error) {
	a, _, err := d.target(o)
	if _, why := a.Preview(o.MoveCommand()); err == nil && why != "" {
		err = errors.New(why)
	}
	return a, err
}

func (d *Manager) newMove(o Request) (*disks.Move, error) {
	a, err := d.movable(o)
	if err != nil {
		return nil, err
	}
	return disks.NewMove(d.deps.Config, a, o.Disk, o.Storage)
}

func (d *Manager) checkMove(o Request) (f Found, err error) {
	m, err := d.newMove(o)
	if m != nil && err == nil {
		f.Named, err = space.Needs{m.Need}, m.Need.CheckFits(m.Need.Bytes)
		if m.KeptTarget != "" {
			f.Warnings = []string{fmt.Sprintf("the disk on %s is a link to %s: delete that file yourself after the move", d.deps.Config.Name, textfmt.Text(m.KeptTarget))}
		}
	}
	if err != nil {
		return f, fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	return f, nil
}

// moveDisk runs the job that coordinates a disk move.
func (d *Manager) moveDisk(ctx context.Context, j *job) error {
	j.step(fmt.Sprintf("copying disk %d to storage %s", j.Disk, j.Storage))
	var a raftstate.Assignment
	err := d.awaitMoves(ctx, j, func(s hostinfo.DiskJob) bool { return s.Final || s.Done })
	if err == nil {
		a, err = d.movable(j.Request)
	}
	if err == nil {
		err = j.commit(ctx)
	}
	if err == nil {
		ask, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		_, err = d.deps.Node.Commit(ask, j.MoveCommand())
	}
	if err != nil {
		d.askMovers(d.deps.Tasks.Context(), j, abortMove) // otherwise their leases expire
		return err
	}
	j.step("deleting the old files")
	if err := d.awaitMoves(ctx, j, func(s hostinfo.DiskJob) bool { return s.Done }); err != nil {
		return fmt.Errorf("%w; the disk is intact: run the command again to finish the move", err)
	}
	for _, host := range a.Spec.Hosts {
		if !slices.Contains(j.MoveHosts, host) {
			return fmt.Errorf("the disk was moved on %s, but not on %s, which was down: run the command again when it is back", strings.Join(j.MoveHosts, " and "), host)
		}
	}
	return nil
}

type moverAnswer struct {
	hostinfo.DiskJob
	err error
}

// askMovers sends a request to all hosts of a move in parallel.
func (d *Manager) askMovers(ctx context.Context, j *job, kind string) []moverAnswer {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	o, answers := j.Request, make([]moverAnswer, len(j.MoveHosts))
	o.Kind = kind
	var wg sync.WaitGroup
	for i, host := range j.MoveHosts {
		wg.Go(func() {
			f, err := d.Send(ctx, host, o)
			answers[i] = moverAnswer{f.Undo, err}
		})
	}
	wg.Wait()
	return answers
}

// awaitMoves runs the subjobs until all have reached a state.
func (d *Manager) awaitMoves(ctx context.Context, j *job, reached func(hostinfo.DiskJob) bool) error {
	lastReply := slices.Repeat([]time.Time{time.Now()}, len(j.MoveHosts))
	for {
		var done, all int64
		waiting := false
		for i, s := range d.askMovers(ctx, j, copyDisk) {
			if s.err == nil {
				lastReply[i] = time.Now()
			}
			if s.Error != "" || time.Since(lastReply[i]) > subjobLease {
				return fmt.Errorf("%s: %w", j.MoveHosts[i], cmp.Or(s.err, errors.New(s.Error)))
			}
			done, all, waiting = done+s.Bytes, all+s.OfBytes, waiting || !reached(s.DiskJob)
		}
		if j.setProgress(done, all); !waiting || !throttle.Sleep(ctx, 2*watchInterval) {
			return context.Cause(ctx)
		}
	}
}

// moveLocal runs the subjob. It holds the guest for as long as it accesses the disk, even if that hangs.
func (d *Manager) moveLocal(ctx context.Context, j *job) error {
	release, err := d.hold(ctx, j, j.Guest)
	if err != nil {
		return err
	}
	_, err = taskgroup.UnlessHung(ctx, func() (any, error) {
		defer release()
		m, err := d.newMove(j.Request)
		if m == nil || err != nil {
			return nil, err
		}
		return nil, errors.Join(d.copyAndSwitch(ctx, j, m), m.Clean())
	})
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

func (d *Manager) copyAndSwitch(ctx context.Context, j *job, m *disks.Move) error {
	unclaim, err := j.claim(ctx, space.Needs{m.Need}, m.CopyPath())
	if err != nil {
		return err
	}
	end := j.watch(ctx, func() error { _, err := d.movable(j.Request); return err })
	err = m.Copy(ctx, j.setProgress)
	if end(); m.Mismatches > 0 {
		d.fault(cbt.MismatchFault+" of "+j.Guest, fmt.Errorf("%d KiB of disk %d do not match their checksums on %s: they are repaired from the other host when the guest starts",
			m.Mismatches*cbt.BlockBytes>>10, j.Disk, d.deps.Config.Name))
	}
	if unclaim(); err == nil {
		err = j.commit(ctx)
	}
	for err == nil {
		var a raftstate.Assignment
		if a, err = d.movable(j.Request); err == nil && a.Spec.Disks[j.Disk].StorageName() == j.Storage {
			return m.Switch()
		}
		if !throttle.Sleep(ctx, watchInterval) {
			err = context.Cause(ctx)
		}
	}
	return err
}

// StorageChanged handles a storage directory that has become available or unavailable.
func (d *Manager) StorageChanged() {
	d.recoverVolumes(false)
	for _, e := range d.store.All() {
		d.deps.Catalog.Refresh(e.Guest)
	}
}

// recoverVolumes updates the links to storage directories whose path has changed, and removes what interrupted moves
// have left. starting is true if the daemon has not started any process yet.
func (d *Manager) recoverVolumes(starting bool) {
	cfg := d.deps.Config
	roots := cfg.StorageRoots()
	var err error
	if roots != nil {
		for _, e := range d.store.All() {
			err = errors.Join(err, volume.Relocate(e.Dir, roots, false))
		}
	}
	guests, _ := os.ReadDir(cfg.GuestsDir()) // a new host has none
	for _, e := range guests {
		dir := cfg.GuestDir(e.Name())
		if err = errors.Join(err, volume.Relocate(dir, roots, starting)); disks.LeftByMoves(dir) != nil {
			go d.cleanMoves(e.Name()) // not awaited, because the storage may hang
		}
	}
	if err != nil {
		d.fault("links to a storage directory can't be updated", err)
	}
}

func (d *Manager) cleanMoves(guest string) {
	release, err := d.deps.Supervisors.Hold(d.deps.Tasks.Context(), guest, "an interrupted disk move is being cleaned up")
	if err != nil {
		return
	}
	defer release()
	if err := disks.CleanMoves(d.deps.Config.GuestDir(guest)); err != nil {
		d.fault("the files of an interrupted disk move can't be removed", err)
	}
}
