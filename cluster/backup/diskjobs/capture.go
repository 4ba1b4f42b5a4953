package diskjobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/space"
)

// capture is a copy of a running guest's disks in progress, for a backup, a snapshot or a clone.
//
// It is dated just before its point in time, and kept only if a quorum afterwards confirms that this host's
// copy was current in between and that the guest's disks are still the same. Otherwise it could lack acknowledged writes.
type capture struct {
	d       *Manager
	process *process.Process
	job     *process.BackupJob
	conn    *os.File
	set     *backupstore.Set // nil for a standby, whose changeStream checks the sizes
	freeze  *freeze          // nil if file systems are not frozen
	track   bool             // use changed block tracking
	reflink bool             // the set is from backupstore.BeginReflink

	began, dated raftstate.Assignment // when the copy began, and at Time
	restorepoint.Capture
}

// errDisksChanged ends a copy that would lack part of the guest's disks.
var errDisksChanged = errors.New("a disk was added, removed or resized during the copy: run the command again")

// newCapture checks that this host has a current copy of a running guest.
func (d *Manager) newCapture(ctx context.Context, guest string, f *freeze) (c *capture, err error) {
	c = &capture{d: d, freeze: f}
	if c.process, err = d.deps.Supervisors.Supervisor(guest).CopyHolder(); err != nil {
		return nil, err
	}
	if c.began, err = c.assignment(ctx); err != nil {
		return nil, err
	}
	return c, stayedCurrent(c.began, c.began, c.process.ProcessID)
}

// assignment returns the guest's current assignment. A solo primary needs no quorum for that: no other host can take over.
func (c *capture) assignment(ctx context.Context) (raftstate.Assignment, error) {
	a, err := c.d.deps.Node.ReadGuest(ctx, c.process.Guest)
	if err == nil {
		return a, nil
	}
	a, _ = c.d.deps.Node.Guest(c.process.Guest)
	if _, s, _ := c.process.LastReport(); a.Mode == raftstate.Solo && a.Primary == c.process.ProcessID && s.Mode == string(raftstate.Solo) && s.Term == a.Term {
		return a, nil
	}
	return a, cmp.Or(context.Cause(ctx), c.d.unconfirmed(err))
}

func (d *Manager) unconfirmed(err error) error {
	return fmt.Errorf("%s can't confirm that its copy of the guest is current; use a host that has quorum: %w", d.deps.Config.Name, err)
}

// stayedCurrent checks that a process received every acknowledged write from one assignment to the other.
func stayedCurrent(from, to raftstate.Assignment, p raftstate.ProcessID) error {
	primary := to.Primary == p && from.Primary == p && to.PrimaryTerm == from.PrimaryTerm
	replica := to.Replica == p && to.Mode == raftstate.Protected && to.RoleChanges() == from.RoleChanges()
	if to.Runs() && !to.IsGone(p) && (primary || replica) {
		return nil
	}
	return fmt.Errorf("the role of %s changed during the copy, which may be out of date: run the command again", p.Host)
}

func sameDisks(a, b raftstate.Spec) bool {
	return slices.EqualFunc(a.AllDisks(), b.AllDisks(), func(x, y raftstate.DiskSpec) bool {
		return x.SizeBytes == y.SizeBytes && x.Since == y.Since && x.Place == y.Place
	})
}

// start has the process stream its disks into a set, which belongs to the capture from now on. m may be nil.
func (c *capture) start(set *backupstore.Set, dir string, m *memory) (err error) {
	c.set, set.Near, set.Past = set, c.date, sync.OnceFunc(c.freeze.end)
	scratch, _ := space.Of(c.d.deps.Config.GuestDir(c.began.Guest)) // no reserve if it is unknown
	options := ipc.StreamOptions{Track: c.track, Reflink: c.reflink, ReserveBytes: space.Reserve(scratch.TotalBytes)}
	if names := supervisor.Series(c.began.Guest, c.began.Spec); m != nil {
		set.Memory = m
		c.job, c.conn, err = c.process.StreamWithMemory(dir, names, options, m.bufferBytes, c.began.Mode != raftstate.Protected)
	} else {
		c.job, c.conn, err = c.process.Stream(dir, names, options)
	}
	if err != nil {
		return errors.Join(err, set.Close())
	}
	return nil
}

// date is called just before the point in time. The process then includes everything acknowledged until now.
func (c *capture) date() {
	if !c.Time.IsZero() {
		return
	}
	c.dated, _ = c.d.deps.Node.Guest(c.began.Guest)
	c.freeze.begin(c.dated)
	c.Capture = c.d.now(c.dated, hostinfo.WasRunning)
}

// now identifies the present state of a guest.
func (d *Manager) now(a raftstate.Assignment, state string) restorepoint.Capture {
	return restorepoint.Capture{Time: d.deps.Config.Now(), Cluster: d.deps.Cluster, Index: d.deps.Node.Applied(), Term: uint64(a.Term), GuestState: state}
}

// confirm decides whether the copy is kept, and describes it.
func (c *capture) confirm(ctx context.Context, epoch uint64) error {
	if err := c.checkCurrent(ctx); err != nil {
		return err
	}
	if c.Epoch = epoch; c.freeze != nil && c.freeze.held {
		c.GuestState = hostinfo.WasFrozen
	} else if c.freeze != nil && c.freeze.err != nil {
		c.set.Warnings = []string{"the file systems were not frozen: " + textfmt.Short(c.freeze.err.Error(), MaxNote)}
	}
	about := c.d.describe(c.dated)
	about.Capture = c.Capture
	return c.set.Describe(about)
}

// checkCurrent is called after the point in time.
func (c *capture) checkCurrent(ctx context.Context) error {
	a, err := c.assignment(ctx)
	if err != nil {
		return err
	}
	return cmp.Or(stayedCurrent(c.dated, a, c.process.ProcessID), c.checkDisks(a))
}

// checkDisks checks that the set has the guest's disks at their full size.
func (c *capture) checkDisks(a raftstate.Assignment) error {
	if !sameDisks(c.began.Spec, a.Spec) {
		return errDisksChanged
	}
	if c.set == nil {
		return nil
	}
	for i, disk := range a.Spec.AllDisks() {
		if size := uint64(c.set.Size(i)); size != 0 && size < disk.SizeBytes { // the process had not grown it yet
			return errDisksChanged
		}
	}
	return nil
}

// receive writes the set. It gives up when ctx ends or check, which is called regularly, fails.
func (c *capture) receive(ctx context.Context, check func() error) error {
	var checked time.Time
	c.set.Confirm = func(epoch uint64) error { return c.confirm(ctx, epoch) }
	c.set.Check = func() error {
		if time.Since(checked) < watchInterval {
			return nil
		}
		checked = time.Now()
		if a, _ := c.d.deps.Node.Guest(c.began.Guest); a.Runs() {
			return cmp.Or(c.checkDisks(a), check()) // rather than hours later
		}
		return nil
	}
	defer context.AfterFunc(ctx, func() {
		if c.d.deps.Tasks.Context().Err() == nil {
			_ = c.job.Stop() // a process that can't be stopped finds the connection closed
		}
		_ = c.conn.SetDeadline(time.Unix(1, 0))
	})()
	err := backupstore.Receive(c.set, c.conn)
	c.set.Past() // also if the copy was interrupted
	// The process accepts no other copy command before it has reported the end of this one.
	wait, end := context.WithTimeout(c.d.deps.Tasks.Context(), resultTimeout)
	defer end()
	why := c.job.Wait(wait)
	switch {
	case c.set.Complete():
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, syscall.EPIPE) && !errors.Is(err, syscall.ECONNRESET):
		return err
	}
	return fmt.Errorf("the copy was interrupted: %w", cmp.Or(why, err, io.ErrUnexpectedEOF))
}
