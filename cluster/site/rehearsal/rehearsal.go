// Package rehearsal boots guests from their standby disks on an isolated network, and probes them.
//
// Each guest is a fork (package fork), so it can't change its standby, and nothing outlives the daemon.
package rehearsal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/drill/probes"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site/standby"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// unprobedTime is how long a guest without probes must run.
	unprobedTime        = 10 * time.Second
	memoryCheckInterval = 100 * time.Millisecond
	// exitTimeout is how long a fork that was killed is waited for.
	exitTimeout = 30 * time.Second
)

var (
	errTimeout = errors.New("it timed out")
	errMemory  = errors.New("the host is low on memory, which its guests need")
)

// Guest is a guest in a test.
type Guest struct {
	Name    string
	Spec    raftstate.Spec
	Standby *standby.Guest
	// After are the guests that it starts after, if they come earlier in the test.
	After []string
	// Setup has no probes if the guest has no drill. NIC has its address.
	Setup   drill.Setup
	NIC     int
	Timeout time.Duration
}

// Result is a guest's outcome.
type Result struct {
	State drill.State
	Err   error
	// Answered is the time from the beginning of the test until the last probe succeeded.
	Answered time.Duration
}

// Host runs tests.
type Host struct {
	Config      *config.Config
	Supervisors *supervisor.Host
}

// run is a running test.
type run struct {
	Host
	began    time.Time
	topology topology
	network  *os.File
}

// Run returns when all guests have their outcome and have exited. report is called once for each, concurrently.
func (h Host) Run(ctx context.Context, guests []Guest, report func(i int, r Result)) {
	ctx, end := context.WithCancelCause(ctx)
	r := run{Host: h, began: time.Now()}
	var conflicts []error
	var err error
	r.topology, conflicts = planNetwork(guests)
	if r.network, err = r.topology.create(); err != nil {
		end(err)
	}
	defer r.network.Close()
	go func() {
		for throttle.Sleep(ctx, memoryCheckInterval) {
			if spare, known := sensors.ReadMemory("/proc").Spare(); known && spare == 0 {
				end(errMemory)
			}
		}
	}()
	var running sync.WaitGroup
	decided := make([]chan struct{}, len(guests))
	for i, g := range guests {
		decided[i] = make(chan struct{})
		running.Go(func() {
			for k, earlier := range guests[:i] {
				if slices.Contains(g.After, earlier.Name) {
					<-decided[k]
				}
			}
			decide := func(result Result) { report(i, result); close(decided[i]) }
			if err := cmp.Or(context.Cause(ctx), conflicts[i]); err != nil {
				decide(Result{State: drill.Aborted, Err: err})
				return
			}
			r.runGuest(ctx, i, g, decide)
		})
	}
	for _, d := range decided {
		<-d
	}
	end(nil)
	running.Wait()
}

// runGuest calls decide once, and keeps the guest running for the others until ctx ends.
func (r *run) runGuest(ctx context.Context, number int, g Guest, decide func(Result)) {
	view, err := g.Standby.View()
	if err != nil {
		decide(Result{State: drill.Failed, Err: err})
		return
	}
	defer view.Close()
	c := ipc.ForkConfig{Limits: ipc.ForkLimits{BufferBytes: g.Setup.RoomBytes}}
	for _, nic := range g.Spec.Nets {
		c.Bridges = append(c.Bridges, r.topology.bridges[nic.Network()])
	}
	f, err := r.Supervisors.BootFork(g.Name, g.Spec, c, process.Peer{Number: number, Network: r.network}, disksOf(g.Spec, view))
	if err != nil {
		decide(Result{State: drill.Aborted, Err: err})
		return
	}
	decide(r.probe(ctx, g, f))
	select {
	case <-ctx.Done():
	case <-f.Done():
	}
	f.Close()
	select {
	case <-f.Done():
	case <-time.After(exitTimeout):
	}
}

func (r *run) probe(test context.Context, g Guest, f *process.Fork) Result {
	ctx, cancel := context.WithTimeoutCause(test, g.Timeout, errTimeout)
	defer cancel()
	go func() {
		select {
		case <-f.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	err := errors.New("it has not started")
	select {
	case <-f.Started():
		err = r.await(ctx, g)
	case <-ctx.Done():
	}
	switch state := f.State(); {
	case err == nil:
		return Result{State: drill.Passed, Answered: time.Since(r.began)}
	case test.Err() != nil:
		return Result{State: drill.Aborted, Err: context.Cause(test)}
	case state.Broken || state.ExitReason != "" && !state.Running: // a failover would not start it either
		return Result{State: drill.Failed, Err: errors.New(state.ExitReason)}
	case state.ExitReason != "":
		return Result{State: drill.Aborted, Err: errors.New(state.ExitReason)}
	}
	return Result{State: drill.Failed, Err: fmt.Errorf("within %v, which include the guest's boot, %w", g.Timeout, err)}
}

// await returns an error only after ctx has ended.
func (r *run) await(ctx context.Context, g Guest) error {
	if len(g.Setup.Probes) == 0 && !throttle.Sleep(ctx, unprobedTime) {
		return ctx.Err()
	}
	t := probes.Target{Guest: g.Name, Network: r.network, Address: g.Setup.Guest, Commands: r.Config.Drills.Commands}
	for _, p := range g.Setup.Probes {
		if err := t.Await(ctx, p); err != nil {
			return fmt.Errorf("the probe %s has not succeeded: %w", p.Text, err)
		}
	}
	return nil
}

// disksOf returns a guest's disks as a failover would restore them.
func disksOf(s raftstate.Spec, view *standby.View) (all []*io.SectionReader) {
	for i, d := range s.AllDisks() {
		all = append(all, io.NewSectionReader(padded{view.Disk(disks.Name(s, i))}, 0, int64(d.SizeBytes)))
	}
	return all
}

// padded reads zeros beyond the end of a disk, which may be nil.
type padded struct{ disk *standby.DiskView }

func (d padded) ReadAt(p []byte, offset int64) (n int, err error) {
	if d.disk != nil && offset < d.disk.Size() {
		if n, err = d.disk.ReadAt(p[:min(int64(len(p)), d.disk.Size()-offset)], offset); err != nil {
			return n, err
		}
	}
	clear(p[n:])
	return len(p), nil
}
