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
	resetsFree    = 3
	resetPauseMin = 100 * time.Millisecond
	resetPauseMax = 10 * time.Second
	resetsInARow  = 30 * time.Second // a guest that has run for so long has booted
)

// resetPace computes the backoff between resets.
type resetPace struct {
	last time.Duration // when the last one was due
	row  int           // resets in a row
}

func (r *resetPace) next(now time.Duration) time.Duration {
	if r.row > 0 && now-r.last > resetsInARow {
		r.row = 0
	}
	r.row++
	pause := time.Duration(0)
	if n := r.row - resetsFree; n > 0 {
		pause = min(resetPauseMin<<min(n-1, 20), resetPauseMax)
	}
	r.last = now + pause
	return pause
}

// life is the guest's power state, as set by its crash policy or an operator. It is valid while this process is the
// primary. What it forgets at a role change is part of the machine state, and a restored machine reports it again.
type life struct {
	mu    sync.Mutex
	turn  uint64              // incremented by each event and command, which cancels older pending work
	kept  platform.PowerEvent // the event after which the guest stays paused until an operator acts; 0 if none
	pace  resetPace
	loop  crashLoop
	dump  *ipc.Dump
	dumps int    // number of dumps requested
	off   string // why the guest has stopped for good, or ""

	crashed    atomic.Bool // the guest is handling a crash itself
	terminated atomic.Bool // SIGTERM has pressed the power button
}

// begin cancels pending work, and returns the sequence number of the new event or command.
func (l *life) begin(kept platform.PowerEvent) (turn uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.turn++
	l.kept = kept
	l.crashed.Store(false)
	return l.turn
}

func (l *life) is(turn uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.turn == turn
}

// countReset records a reset that the guest has caused, and returns how long it has to wait.
func (l *life) countReset(crashed bool) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := fencing.Boot()
	pause := l.pace.next(now)
	l.loop.reset(crashed, now, pause)
	return pause
}

func (l *life) resetReason() string {
	if l.crashed.Load() {
		return "the guest's kernel crashed (blue screen or kdump)"
	}
	return "the guest asked for it"
}

func (l *life) poweroffReason() (raftstate.Cause, string) {
	if l.terminated.Load() {
		return raftstate.CauseOrdered, "its process got SIGTERM, and shut the guest down"
	}
	return raftstate.CausePoweroff, ipc.StopPoweroff
}

// crashLoaded logs a crash that the guest handles itself. The guest keeps running, to write its dump. The caller holds
// the device lock.
func (p *process) crashLoaded() {
	p.life.crashed.Store(true)
	go func() {
		if p.roles.Engine() != nil { // in lockstep the second copy crashes too
			p.events.Note(audit.GuestCrash, map[string]any{"reason": "blue screen or kdump", incident.Key: incident.MarkCrash})
			p.recordCrash("blue screen or kdump")
		}
	}()
}

// died returns the stop reason for a fatal event.
func died(ev platform.PowerEvent) string {
	switch ev {
	case platform.Panicked:
		return ipc.StopPanic
	case platform.WatchdogExpired:
		return ipc.StopWatchdog
	}
	return ipc.StopCrash
}

// power handles a power request or crash of the guest, which is paused meanwhile. It is one event for the whole pair,
// and never counts as a fault of this host.
func (p *process) power(ev platform.PowerEvent) {
	if !ev.Died() {
		if ev == platform.Reset {
			why, pause := p.life.resetReason(), p.life.countReset(p.life.crashed.Load()) // begin forgets the crash
			p.reset(p.life.begin(0), "", why, pause)
			return
		}
		p.life.begin(0)
		p.stopGuest(p.life.poweroffReason())
		return
	}
	switch why := died(ev); p.onPanic() {
	case raftstate.PanicStop:
		p.life.begin(0)
		p.recordCrash(why)
		p.stopGuest(raftstate.CauseCrash, why)
	case raftstate.PanicKeep:
		p.life.begin(ev)
		p.events.Note(audit.GuestKept, map[string]any{"event": ev.String(), "reason": why, incident.Key: incident.MarkCrash})
		p.change("")
		p.recordCrash(why)
	default:
		turn := p.life.begin(0)
		p.recordCrash(why)
		p.reset(turn, raftstate.CauseCrash, why, p.life.countReset(true))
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
	p.life.mu.Lock()
	p.life.off = why
	p.life.mu.Unlock()
	p.change("")
	if e := p.roles.Engine(); e != nil {
		e.PowerOff(cause, why)
	}
}

// reset reboots the guest after pause, unless seq has been superseded.
func (p *process) reset(turn uint64, cause raftstate.Cause, why string, pause time.Duration) {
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
		if e == nil || !p.life.is(turn) {
			return
		}
		began := time.Now()
		switch err := p.machine.Reset(e.EndEpoch); {
		case err == nil:
			p.thaw.limit(0) // a reboot ends any file system freeze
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
	p.life.mu.Lock()
	kept := p.life.kept
	p.life.mu.Unlock()
	if kept == 0 {
		p.thaw.hurry()
		p.machine.PowerButton()
		return
	}
	p.life.begin(kept)
	p.stopGuest(raftstate.CauseOrdered, died(kept)+", and an operator has stopped it")
}

// writesNothing reports why a requested dump or backup will not run, because the daemon waits for each to finish.
func (p *process) writesNothing(o ipc.Order, why string) {
	if o.Kind == ipc.OrderBackup {
		p.backups.refuse(o.Path, why)
	}
	p.life.mu.Lock()
	defer p.life.mu.Unlock()
	if o.Kind == ipc.OrderDump && (p.life.dump == nil || p.life.dump.Done) {
		p.life.dumps++
		p.life.dump = &ipc.Dump{Path: o.Path, Done: true, Error: why, Turn: p.life.dumps}
	}
}

// writeDump writes a paused guest's memory to a local file. f is the file that the daemon has created at path; if it is
// nil, the file is created here.
func (p *process) writeDump(path string, f *os.File, key encryption.PublicKey) {
	p.life.mu.Lock()
	if d := p.life.dump; d != nil && !d.Done {
		p.life.mu.Unlock()
		if f != nil {
			f.Close()
		}
		p.roles.Refused("a dump is being written to " + d.Path)
		return
	}
	p.life.dumps++
	turn := p.life.dumps
	p.life.dump = &ipc.Dump{Path: path, Turn: turn}
	p.life.mu.Unlock()
	p.watchers.Go(func() {
		bytes, err := p.dumpTo(path, f, key)
		done := &ipc.Dump{Path: path, Done: true, Bytes: bytes, Turn: turn}
		detail := map[string]any{"path": path, "bytes": bytes}
		if err != nil {
			done.Error = err.Error()
			detail["error"] = done.Error
			p.log.Warn("no dump", zap.String("path", path), zap.Error(err))
		}
		p.events.Note(audit.GuestDump, detail)
		p.life.mu.Lock()
		p.life.dump = done
		p.life.mu.Unlock()
		p.change("")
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

// tellLife adds the power state, the dump and any crash loop to the status.
func (p *process) tellLife(s *ipc.Status) {
	p.life.mu.Lock()
	defer p.life.mu.Unlock()
	s.Dump = p.life.dump
	if s.Role == ipc.RolePrimary {
		s.Off = p.life.off
		now := fencing.Boot()
		if text, since := p.life.loop.active(now); text != "" {
			s.Facts = append(slices.Clip(s.Facts), ipc.Fact{Kind: ipc.FactCrashLoop, Text: text, Since: ipc.At(time.Now().Add(since - now))})
		}
	}
	if p.life.kept != 0 && s.Role == ipc.RolePrimary {
		s.Kept = p.life.kept.String()
	}
}
