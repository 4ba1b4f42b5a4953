// Package exports connects a reader on this host to a point-in-time view of a guest's disks, which the guest's replica
// keeps while the connection lasts. The daemon only relays the bytes. Points gives similar access to restore points and
// their files.
//
// Invariants: An export starts only after it is in the event log, and only while the host has memory to spare. All its
// state is in the replica's process, whose status reports it.
package exports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// Defaults and limits of an export's buffer, in bytes, and of its duration.
const (
	DefaultBuffer, minBuffer, maxBuffer = 1 << 30, 1 << 20, 1 << 40
	DefaultTime, MaxTime                = 12 * time.Hour, 7 * 24 * time.Hour
)

const (
	memoryCheckInterval = 100 * time.Millisecond
	// grace is how long after its time limit an export waits for a hung replica.
	grace = 30 * time.Second
)

// Exports manages the exports of this host.
type Exports struct {
	Host        string
	Node        *consensus.Node
	Supervisors *supervisor.Host
	Log         *operations.Log
	// RefreshTracking is called after an export that may have used changed block tracking.
	RefreshTracking func(guest string)
}

// Limits replaces zero values with the defaults, and validates the limits.
func Limits(bufferBytes, seconds int64) (ipc.ForkLimits, error) {
	l := ipc.ForkLimits{BufferBytes: cmp.Or(bufferBytes, DefaultBuffer), Time: cmp.Or(time.Duration(seconds)*time.Second, DefaultTime)}
	switch {
	case l.BufferBytes < minBuffer || l.BufferBytes > maxBuffer:
		return l, fmt.Errorf("an export's buffer must be between 1 MiB and 1 TiB, not %d bytes", bufferBytes)
	case seconds < 0 || seconds > int64(MaxTime/time.Second):
		return l, fmt.Errorf("an export's time limit must be between 1 second and %d days", MaxTime/(24*time.Hour))
	}
	return l, nil
}

// check returns an error if a host can't export a guest's disks.
func check(host string, a raftstate.Assignment, l ipc.ForkLimits, memory diagnosis.Memory) error {
	switch spare, known := memory.Spare(); {
	case !a.Spec.HasWritableDisk():
		return fmt.Errorf("%w: the guest has no writable disk", errdefs.ErrRefused)
	case a.Mode != raftstate.Protected:
		return fmt.Errorf("%w: it is %s, and an export needs its replica; `pollux guest backup` does not", errdefs.ErrUnprotected, a.Mode)
	case a.Replica.Host != host:
		return fmt.Errorf("%w: the guest's replica is on %s: run this command there", errdefs.ErrRefused, a.Replica.Host)
	case known && spare < uint64(l.BufferBytes):
		return fmt.Errorf("%w: the export may use %d MiB of memory, but %s can spare %d MiB: reduce the buffer (--room), or free memory there", errdefs.ErrRefused, l.BufferBytes>>20, host, spare>>20)
	}
	return nil
}

// Export is a started export. The caller must call Relay or Close.
type Export struct {
	// Disks has the names of all the guest's disks, with "" for read-only ones.
	Disks []string

	replica *process.Process
	socket  *os.File
	task    *operations.Task
	time    time.Duration
	after   func()
}

// Check returns the error with which Begin would be refused.
func (e *Exports) Check(guest string, l ipc.ForkLimits) error {
	a, err := e.Node.Find(guest)
	if err == nil {
		err = check(e.Host, a, l, sensors.ReadMemory("/proc"))
	}
	if err == nil {
		_, err = e.Supervisors.Exportable(a)
	}
	return err
}

// Begin has a guest's replica preserve the current state of its disks.
func (e *Exports) Begin(ctx context.Context, guest string, l ipc.ForkLimits, operator string) (*Export, error) {
	a, err := e.Node.Find(guest)
	if err != nil {
		return nil, err
	}
	x := &Export{time: l.Time, after: func() { e.RefreshTracking(guest) }}
	if x.replica, err = e.Supervisors.Exportable(a); err != nil {
		return nil, err
	}
	if err := e.Log.Record(ctx, operator, guest, ipc.CommandExport, map[string]any{"room_bytes": l.BufferBytes, "seconds": l.Time.Seconds()}); err != nil {
		return nil, err
	}
	for i, d := range a.Spec.AllDisks() {
		if x.Disks = append(x.Disks, ""); !d.ReadOnly {
			x.Disks[i] = disks.Name(a.Spec, i)
		}
	}
	if x.socket, err = x.replica.Export(l); err == nil {
		x.task = e.Log.Start(ctx, tasks.Export.Task(ipc.CommandExport, guest, ""))
	}
	return x, err
}

// Close ends the export.
func (x *Export) Close() {
	x.task.End(errors.New("the connection to the reader was lost"))
	x.socket.Close()
}

// Relay connects the reader to the replica until either side or ctx ends. It closes both.
func (x *Export) Relay(ctx context.Context, reader net.Conn) {
	ctx, cancel := context.WithTimeout(ctx, x.time+grace)
	defer cancel()
	var both sync.WaitGroup
	both.Go(func() {
		_, _ = io.Copy(reader, x.socket)
		x.task.End(errors.New("it ended before the reader was done; its guest-export event has the reason"))
		cancel()
	})
	both.Go(func() {
		// A replica that has closed the export has sent a reason, which the reader must still receive. So only the
		// reader's EOF counts here.
		_, _ = io.Copy(x.socket, reader)
		_, _ = io.Copy(io.Discard, reader)
		x.task.End(x.task.Err())
		cancel()
	})
	for stopping := false; throttle.Sleep(ctx, memoryCheckInterval); {
		if spare, known := sensors.ReadMemory("/proc").Spare(); known && spare == 0 && !stopping {
			x.replica.Send(ipc.Command{Kind: ipc.CommandExportStop, Reason: "the host is low on memory, which its guests need"})
			stopping = true
		}
	}
	x.Close()
	reader.Close()
	both.Wait()
	if x.after != nil {
		x.after()
	}
}
