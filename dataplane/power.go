package dataplane

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// A guest in a reset loop must not tie up both hosts or flood the event log. After the first few consecutive resets,
// each waits twice as long as the previous one.
const (
	freeResets        = 3
	minResetPause     = 100 * time.Millisecond
	maxResetPause     = 10 * time.Second
	resetStreakWindow = 30 * time.Second // a guest that has run for so long has booted
)

// resetBackoff computes the backoff between resets.
type resetBackoff struct {
	last  time.Duration // when the last one was due
	count int           // resets in a row
}

func (r *resetBackoff) next(now time.Duration) time.Duration {
	if r.count > 0 && now-r.last > resetStreakWindow {
		r.count = 0
	}
	r.count++
	pause := time.Duration(0)
	if n := r.count - freeResets; n > 0 {
		pause = min(minResetPause<<min(n-1, 20), maxResetPause)
	}
	r.last = now + pause
	return pause
}

// powerState is the guest's power state, as set by its crash policy or an operator. It is valid while this process is the
// primary. What it forgets at a role change is part of the machine state, and a restored machine reports it again.
type powerState struct {
	mu          sync.Mutex
	seq         uint64              // incremented by each event and command, which cancels older pending work
	pausedAfter platform.PowerEvent // the event after which the guest stays paused until an operator acts; 0 if none
	backoff     resetBackoff
	loop        crashLoop
	dump        *ipc.Dump
	dumps       int    // number of dumps requested
	offReason   string // why the guest has stopped for good, or ""

	crashed    atomic.Bool // the guest is handling a crash itself
	terminated atomic.Bool // SIGTERM has pressed the power button
}

// begin cancels pending work, and returns the sequence number of the new event or command.
func (l *powerState) begin(pausedAfter platform.PowerEvent) (seq uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seq++
	l.pausedAfter = pausedAfter
	l.crashed.Store(false)
	return l.seq
}

func (l *powerState) isCurrent(seq uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.seq == seq
}

// countReset records a reset that the guest has caused, and returns how long it has to wait.
func (l *powerState) countReset(crashed bool) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := fencing.Boot()
	pause := l.backoff.next(now)
	l.loop.reset(crashed, now, pause)
	return pause
}

func (l *powerState) resetReason() string {
	if l.crashed.Load() {
		return "the guest's kernel crashed (blue screen or kdump)"
	}
	return "the guest asked for it"
}

func (l *powerState) poweroffReason() (raftstate.Cause, string) {
	if l.terminated.Load() {
		return raftstate.CauseRequested, "its process got SIGTERM, and shut the guest down"
	}
	return raftstate.CausePoweroff, ipc.StopPoweroff
}

// crashLoaded logs a crash that the guest handles itself. The guest keeps running, to write its dump. The caller holds
// the device lock.
func (p *process) crashLoaded() {
	p.power.crashed.Store(true)
	go func() {
		if p.roles.Engine() != nil { // in lockstep the second copy crashes too
			p.events.Note(audit.GuestCrash, map[string]any{"reason": "blue screen or kdump", incident.Key: incident.MarkCrash})
			p.recordCrash("blue screen or kdump")
		}
	}()
}

// crashReason returns the stop reason for a fatal event.
func crashReason(ev platform.PowerEvent) string {
	switch ev {
	case platform.Panicked:
		return ipc.StopPanic
	case platform.WatchdogExpired:
		return ipc.StopWatchdog
	}
	return ipc.StopCrash
}

// handlePowerEvent handles a power request or crash of the guest, which is paused meanwhile. It is one event for the
// whole pair, and never counts as a fault of this host.
func (p *process) handlePowerEvent(ev platform.PowerEvent) {
	if !ev.Died() {
		if ev == platform.Reset {
			why, pause := p.power.resetReason(), p.power.countReset(p.power.crashed.Load()) // begin forgets the crash
			p.reset(p.power.begin(0), "", why, pause)
			return
		}
		p.power.begin(0)
		p.stopGuest(p.power.poweroffReason())
		return
	}
	switch why := crashReason(ev); p.onPanic() {
	case raftstate.PanicStop:
		p.power.begin(0)
		p.recordCrash(why)
		p.stopGuest(raftstate.CauseCrash, why)
	case raftstate.PanicKeep:
		p.power.begin(ev)
		p.events.Note(audit.GuestKept, map[string]any{"event": ev.String(), "reason": why, incident.Key: incident.MarkCrash})
		p.notifyChange("")
		p.recordCrash(why)
	default:
		seq := p.power.begin(0)
		p.recordCrash(why)
		p.reset(seq, raftstate.CauseCrash, why, p.power.countReset(true))
	}
}

// onPanic returns the guest's crash policy from the latest assignment.
func (p *process) onPanic() raftstate.PanicPolicy {
	a, _ := p.roles.Applied()
	if a.Guest == "" {
		return p.cfg.Spec.OnPanic
	}
	return a.Spec.OnPanic
}

// powerDetail returns the event detail of a stop or reset. A crash is marked as an incident.
func powerDetail(cause raftstate.Cause, why string) map[string]any {
	detail := map[string]any{"reason": why}
	if cause == raftstate.CauseCrash {
		detail[incident.Key] = incident.MarkCrash
	}
	return detail
}

func (p *process) stopGuest(cause raftstate.Cause, why string) {
	p.events.Note(audit.GuestStop, powerDetail(cause, why))
	p.power.mu.Lock()
	p.power.offReason = why
	p.power.mu.Unlock()
	p.notifyChange("")
	if e := p.roles.Engine(); e != nil {
		e.PowerOff(cause, why)
	}
}

// reset reboots the guest after pause, unless seq has been superseded.
func (p *process) reset(seq uint64, cause raftstate.Cause, why string, pause time.Duration) {
	detail := powerDetail(cause, why)
	if pause > 0 {
		detail["waits_seconds"] = pause.Seconds()
	}
	p.events.Note(audit.GuestReset, detail)
	p.watchers.Go(func() {
		select {
		case <-time.After(pause):
		case <-p.stopped:
			return
		}
		e := p.roles.Engine()
		if e == nil || !p.power.isCurrent(seq) {
			return
		}
		began := time.Now()
		switch err := p.machine.Reset(e.EndEpoch); {
		case err == nil:
			p.thaw.schedule(0) // a reboot ends any file system freeze
			p.log.Info("the guest boots again", zap.String("why", why), zap.Duration("took", time.Since(began)))
		case errors.Is(err, vmm.ErrStopped): // the process that runs the guest next starts the reset over
		case errors.Is(err, vmm.ErrPoweredOff):
			p.log.Info("no reset", zap.Error(err))
		default:
			p.events.Note(audit.Fault, map[string]any{"what": "reset", "reason": err.Error()})
			e.Fault(raftstate.CauseHost, err.Error())
		}
	})
}

// hostFault handles a fault of this host that prevents it from running the guest.
func (p *process) hostFault(err error) {
	go p.recordCrash(err.Error()) // the failover does not wait for it
	p.events.Note(audit.Fault, map[string]any{"what": "kvm", "reason": err.Error()})
	if e := p.roles.Engine(); e != nil {
		cause := raftstate.CauseHost
		if errors.Is(err, vmm.ErrMemoryFault) {
			cause = raftstate.CauseMemory
		}
		e.Fault(cause, err.Error())
	}
}

// powerButton presses the guest's power button. A guest that is kept paused after a crash is stopped instead.
func (p *process) powerButton() {
	p.power.mu.Lock()
	pausedAfter := p.power.pausedAfter
	p.power.mu.Unlock()
	if pausedAfter == 0 {
		p.thaw.thawNow()
		p.machine.PowerButton()
		return
	}
	p.power.begin(pausedAfter)
	p.stopGuest(raftstate.CauseRequested, crashReason(pausedAfter)+", and an operator has stopped it")
}

// reportNotRun reports why a requested dump or backup will not run, because the daemon waits for each to finish.
func (p *process) reportNotRun(o ipc.Command, why string) {
	if o.Kind == ipc.CommandBackup {
		p.backups.refuse(o.Path, why)
	}
	p.power.mu.Lock()
	defer p.power.mu.Unlock()
	if o.Kind == ipc.CommandDump && (p.power.dump == nil || p.power.dump.Done) {
		p.power.dumps++
		p.power.dump = &ipc.Dump{Path: o.Path, Done: true, Error: why, Turn: p.power.dumps}
	}
}

// writeDump writes a paused guest's memory to a local file. f is the file that the daemon has created at path; if it is
// nil, the file is created here.
func (p *process) writeDump(path string, f *os.File, key encryption.PublicKey) {
	p.power.mu.Lock()
	if d := p.power.dump; d != nil && !d.Done {
		p.power.mu.Unlock()
		if f != nil {
			f.Close()
		}
		p.roles.Refused("a dump is being written to " + d.Path)
		return
	}
	p.power.dumps++
	seq := p.power.dumps
	p.power.dump = &ipc.Dump{Path: path, Turn: seq}
	p.power.mu.Unlock()
	p.watchers.Go(func() {
		bytes, err := p.dumpTo(path, f, key)
		done := &ipc.Dump{Path: path, Done: true, Bytes: bytes, Turn: seq}
		detail := map[string]any{"path": path, "bytes": bytes}
		if err != nil {
			done.Error = err.Error()
			detail["error"] = done.Error
			p.log.Warn("no dump", zap.String("path", path), zap.Error(err))
		}
		p.events.Note(audit.GuestDump, detail)
		p.power.mu.Lock()
		p.power.dump = done
		p.power.mu.Unlock()
		p.notifyChange("")
	})
}

func (p *process) dumpTo(path string, f *os.File, key encryption.PublicKey) (bytes int64, err error) {
	remove := func(string) error { return nil } // only the file's creator removes it
	if f == nil {
		if f, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600); err != nil {
			return 0, err
		}
		remove = os.Remove
	}
	defer func() {
		if e := f.Close(); err == nil {
			err = e
		}
		if err != nil {
			bytes, err = 0, errors.Join(fmt.Errorf("dump the guest: %w", err), remove(path))
		}
	}()
	var to vmm.DumpFile = f
	if key != "" {
		if to, err = encryption.NewFile(f, key); err != nil {
			return 0, err
		}
	}
	if err := p.machine.Dump(to); err != nil {
		return 0, err
	}
	st, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

// addPowerStatus adds the power state, the dump and any crash loop to the status.
func (p *process) addPowerStatus(s *ipc.Status) {
	p.power.mu.Lock()
	defer p.power.mu.Unlock()
	s.Dump = p.power.dump
	if s.Role == ipc.RolePrimary {
		s.Off = p.power.offReason
		now := fencing.Boot()
		if text, since := p.power.loop.active(now); text != "" {
			s.Facts = append(slices.Clip(s.Facts), ipc.Fact{Kind: ipc.FactCrashLoop, Text: text, Since: ipc.At(time.Now().Add(since - now))})
		}
	}
	if p.power.pausedAfter != 0 && s.Role == ipc.RolePrimary {
		s.Kept = p.power.pausedAfter.String()
	}
}
