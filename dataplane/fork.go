package dataplane

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/replica/fork"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// forkNice is a fork's nice(1) value, which lets guests have the CPUs first.
const forkNice = 10

// brokenError means that a fork failed because of the guest itself or its state.
type brokenError struct{ error }

// forkProcess is a process that runs a fork of a replica. It frees no resources: its exit does.
type forkProcess struct {
	cfg    ipc.ForkConfig
	end    context.CancelCauseFunc
	state  ipc.ForkState
	states chan ipc.ForkState
	// replay receives the machine's output if replies are compared, and is nil otherwise.
	replay *replay
}

// Fork runs a fork of a replica (ipc.ForkSubcommand) until the daemon closes in or the fork fails. The process must then
// exit.
func Fork(in io.Reader, out io.Writer) error {
	ctx, end := context.WithCancelCause(context.Background())
	defer end(nil)
	p := &forkProcess{end: end, states: make(chan ipc.ForkState)}
	if err := json.NewDecoder(io.LimitReader(in, ipc.MaxMessageBytes)).Decode(&p.cfg); err != nil {
		return fmt.Errorf("read the fork's configuration: %w", err)
	}
	go func() {
		_, _ = io.Copy(io.Discard, in)
		end(errors.New("the daemon has gone"))
	}()
	go func() { end(p.run(os.NewFile(ipc.ForkSocket, "origin"))) }()
	for enc, last := json.NewEncoder(out), (ipc.ForkState{}); ; {
		select {
		case last = <-p.states:
			if err := enc.Encode(last); err != nil {
				return err
			}
		case <-ctx.Done():
			why := context.Cause(ctx)
			last.ExitReason, last.Broken = why.Error(), errors.As(why, new(brokenError))
			return enc.Encode(last)
		}
	}
}

// run runs the fork and returns why it ended.
func (p *forkProcess) run(origin *os.File) error {
	if err := lowerPriority(); err != nil {
		return err
	}
	f, err := fork.Open(origin, p.cfg.Limits.BufferBytes)
	if err != nil {
		return err
	}
	m, err := p.makeMachine(f)
	if err != nil {
		return err
	}
	if p.state.Confinement, _, err = enterSandbox(p.cfg.Process, zap.NewNop()); err != nil {
		return err
	}
	p.state.Epoch, p.state.Boots = f.Epoch, f.DisksOnly
	p.states <- p.state
	if f.DisksOnly {
		return p.boot(f, m)
	}
	ram := m.RAM().Bytes()
	err = f.CopyMemory(ram, func(done int64) {
		if percent := int(done * 100 / int64(len(ram))); percent != p.state.Copied {
			p.state.Copied = percent
			p.states <- p.state
		}
	})
	if err != nil {
		return err
	}
	// Restore as in a failover, which keeps the VM generation ID. A new one would make a domain controller wait for its
	// partners.
	if err = m.LoadState(f.State); err == nil {
		if p.replay != nil {
			p.replay.begin()
		} else {
			m.AdvanceClock(fencing.Boot() - f.Arrived)
		}
		err = m.Start()
	}
	if err != nil && f.Err() == nil {
		return brokenError{fmt.Errorf("the replica's state can't be run: %w", err)}
	}
	p.state.Running = err == nil
	p.states <- p.state
	if p.replay != nil && p.state.Running {
		report := func(c ipc.Comparison) {
			p.state.Comparison = c
			p.states <- p.state
		}
		report(p.replay.run(p.cfg.Limits.Compare, f.TrafficRecords(), m.Offer, report))
		return errors.New("the comparison is over")
	}
	<-f.Done()
	return f.Err()
}

// boot is the rest of run for a fork without memory.
func (p *forkProcess) boot(f *fork.Fork, m *vmm.Machine) error {
	if p.replay != nil {
		return errors.New("the guest is mirrored, and a copy that boots has none of its connections: run the drill without comparing replies")
	}
	err := m.Boot()
	if err == nil {
		err = m.Start()
	}
	if err != nil && f.Err() == nil {
		return brokenError{fmt.Errorf("the guest does not boot from these disks: %w", err)}
	}
	p.state.Running = err == nil
	p.states <- p.state
	<-f.Done()
	return f.Err()
}

// lowerPriority gives this process a lower CPU priority than guests, and makes it the OOM killer's first victim.
func lowerPriority() error {
	if err := os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0); err != nil {
		return fmt.Errorf("set the fork's OOM score: %w", err)
	}
	// It fails where the process is nicer already, or was built with cgo.
	_, _, _ = syscall.AllThreadsSyscall(unix.SYS_SETPRIORITY, unix.PRIO_PROCESS, 0, forkNice)
	return nil
}

func (p *forkProcess) makeMachine(f *fork.Fork) (*vmm.Machine, error) {
	cfg := p.cfg.Process
	cfg.BootFiles = p.cfg.BootFiles
	disks, err := f.Disks()
	if err != nil {
		return nil, err
	}
	if want := len(cfg.Spec.AllDisks()); len(disks) != want {
		return nil, fmt.Errorf("the replica has %d disks, and the guest %d", len(disks), want)
	}
	if err := initNamespace(); err != nil {
		return nil, err
	}
	c, err := machineConfig(cfg, disks, openTap)
	if err != nil {
		return nil, err
	}
	for i := range c.Nets {
		c.Nets[i].VLAN = 0 // its taps lead to an isolated network, which is untagged
	}
	// A fork's TPM is a copy, like its disks. Its failure must not be blamed on the guest.
	err = new(guestTPM).open(cfg, &c, func(kind audit.Kind, why error) {
		if kind == audit.Fault {
			p.end(why)
		}
	})
	if err != nil {
		return nil, err
	}
	output := &forkOutput{shared: cfg.NetNS != ""}
	c.ClockOffset = clockOffset(cfg.Spec, time.Now())
	c.Output, c.Drive = output, new(cdrom).open(cfg.Spec.CDROM, cfg.BootFiles)
	if p.cfg.Limits.Compare > 0 { // its taps stay down
		p.replay = newReplay()
		c.Output = p.replay
	} else if output.shared {
		err = joinBridges(p.cfg)
	} else {
		err = setUpForkTaps(p.cfg)
	}
	if err != nil {
		return nil, err
	}
	c.OnPower = func(e platform.PowerEvent) { p.end(brokenError{fmt.Errorf("the guest has stopped (%v)", e)}) }
	c.OnFault = func(err error) { p.end(err) }
	c.OnMemoryFault = func(vmm.MemoryFault) { p.end(errors.New("a page of the fork's own memory is damaged")) }
	// A disk error ends the fork, and run reports why. Hold the request, so that the error can't affect the guest's
	// reply to a probe.
	c.OnDiskError = func(vmm.DiskError) (hold bool) { return true }
	output.machine, err = vmm.New(c)
	return output.machine, err
}
