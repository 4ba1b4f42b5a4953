package dataplane

import (
	"context"
	"os"
	"reflect"
	"runtime/debug"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/logging"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// hello returns the first messages for a newly connected daemon.
func (p *process) hello() []ipc.Message {
	s := p.status()
	return []ipc.Message{
		{Hello: &ipc.Hello{Guest: p.cfg.Guest, ProcessID: p.cfg.ProcessID, PID: os.Getpid(), StreamAddress: p.streamAddress(), ExtraStreamAddresses: p.extraStreamAddresses(), AcceptsFiles: !p.cfg.Confine.Off(), Capabilities: p.capabilities(), ConsoleOffset: p.console.startOffset()}},
		{Status: &s},
	}
}

// capabilities lists the commands and capabilities that this process supports and older versions may lack.
func (p *process) capabilities() []string {
	all := []string{ipc.CommandAnnounce, ipc.CommandFork, ipc.CommandType, ipc.CommandBackup, ipc.CapBackupStreams, ipc.CommandBackupStop, ipc.CommandSuspend}
	all = append(all, ipc.CapBackupMemory, ipc.CapBackupReflink, ipc.CapBackupTracking, ipc.CommandPlug, ipc.CapGenerations, ipc.CapHealthProbes)
	if p.agent != nil {
		all = append(all, ipc.CommandThaw)
	}
	all = append(all, ipc.CommandExport, ipc.CommandPreseed, ipc.CommandSendChanges, ipc.CapLockstep, ipc.CapPatches, ipc.CapBulk, ipc.CapHistory, ipc.CapSecondCopy, ipc.CapBlockQueries)
	if p.store.Growable() {
		all = append(all, ipc.CapGrowDisks)
	}
	return append(all, ipc.CapMemoryEncryption, ipc.CapMirror, ipc.CommandBoot, ipc.CommandMemory, ipc.CommandVLANs, ipc.CapUntaggedOnly, ipc.CommandDiagnose, ipc.CapEmulatedDevices)
}

// handleMessage handles a message from the daemon.
func (p *process) handleMessage(m ipc.Message) {
	if m.Assignment != nil {
		p.saved.key.Store(m.EncryptTo)
		p.clock.setAssignment(*m.Assignment)
		p.assignDevices(*m.Assignment)
		p.applyNICSettings(*m.Assignment)
		p.expirePreseed(*m.Assignment)
		p.growDisks(*m.Assignment) // before the roles: a new primary may have to load a state with the new size
	}
	switch {
	case p.roles.Handle(m):
	case m.Command != nil && m.Command.Kind == ipc.CommandEventWriter:
		go p.events.useEventWriter(m.File) // waits for the writer to open the log
	case m.Command != nil && m.Command.Kind == ipc.CommandMedium:
		if !p.cdrom.enqueue(m) {
			p.log.Error("a CD-ROM change is dropped: earlier ones are still pending", zap.String("medium", m.Command.Path))
		}
	case m.Command != nil && m.Command.Kind == ipc.CommandPlug:
		p.hotplug.enqueue(m)
	case m.Command != nil && m.Command.Screen != nil:
		p.screen.enqueue(m)
	case m.Command != nil && (m.Command.Kind == ipc.CommandDiagnose || m.Command.Kind == ipc.CommandDiagnoseGuestData): // the daemon audits the latter
		p.diagnostics.enqueue(m)
	case m.Command != nil && m.Command.Kind == ipc.CommandType:
		p.handleConsoleInput(m.Command.Input)
	case m.Command != nil && m.Command.Kind == ipc.CommandPreseed: // the move is in the event log
		p.handlePreseed(m.Command.PreseedTarget)
	case m.Command != nil && m.Command.Kind == ipc.CommandAnnounce:
		p.roles.AnnounceAgain()
	case m.Command != nil && m.Command.Kind == ipc.CommandVLANs: // the change is in the Raft log
		p.setVLANs(m.Command.VLANs)
	case m.Command != nil && m.Command.Kind == ipc.CommandBoot: // the failover is in the Raft log
		p.roles.Side().Step(replicafsm.MayBoot{})
	case m.Command != nil && m.Command.Kind == ipc.CommandMemory: // the switchover is in the event log
		if e := p.roles.Engine(); e != nil {
			e.RequestMemory(m.Command.Lease)
		}
	case m.Command != nil && m.Command.Kind == ipc.CommandRestart:
		if e := p.roles.Engine(); e != nil {
			e.PrepareRestart(m.Command.Lease)
		}
	case m.Command != nil && m.Command.Kind == ipc.CommandRefreshTracking:
		p.refreshTracking()
	case m.Command != nil && m.Command.Kind == ipc.CommandSendChanges: // the site's settings are in the event log
		p.sendChanges(m.Command.Changes, m.File)
	case m.Command != nil && m.Command.Kind == ipc.CommandThaw: // the operation that it belongs to is in the event log
		p.thaw.schedule(time.Duration(m.Command.ThawSeconds * float64(time.Second)))
		p.notifyChange("")
	case m.Command != nil && (m.Command.Kind == ipc.CommandKill || m.Command.Kind == ipc.CommandAcceptInconsistent): // before the daemon's next message
		p.executeCommand(*m.Command, m.File)
	case m.Command != nil:
		select {
		case p.commands <- m:
		default:
			why := m.Command.Kind + ": earlier requests are still pending"
			p.reportNotRun(*m.Command, why)
			p.roles.Refused(why)
			if m.File != nil {
				m.File.Close()
			}
		}
	default:
		p.log.Warn("unknown message from the daemon")
	}
}

// runCommands executes the queued commands in order. The event log may be slow, and must not delay the daemon's next
// message.
func (p *process) runCommands(ctx context.Context) {
	for {
		select {
		case m := <-p.commands:
			p.executeCommand(*m.Command, m.File)
		case <-ctx.Done():
			return
		}
	}
}

// executeCommand logs an operator's command and then executes it.
func (p *process) executeCommand(o ipc.Command, file *os.File) {
	defer func() {
		if file != nil {
			file.Close()
		}
	}()
	detail := map[string]any{"order": o.Kind}
	log := p.events.LogCommand
	if o.Kind == ipc.CommandAcceptInconsistent {
		log = p.events.Log // this runs on the goroutine that receives the daemon's messages
	}
	var err error
	switch {
	case o.Kind == ipc.CommandKill, o.Kind == ipc.CommandBackupStop, o.Kind == ipc.CommandExportStop:
		p.events.Note(audit.Operator, detail) // stopping never waits for the log
	case !o.Again:
		err = log(audit.Operator, detail)
	}
	if err != nil {
		p.log.Error("a request is refused: the event log can't be written", zap.String("order", o.Kind), zap.Error(err))
		why := "the event log can't be written: " + err.Error()
		p.reportNotRun(o, why)
		p.notifyChange(why)
		return
	}
	e := p.roles.Engine()
	if e == nil && (o.Kind == ipc.CommandSwitchover || o.Kind == ipc.CommandPowerButton || o.Kind == ipc.CommandKill || o.Kind == ipc.CommandBalloon ||
		o.Kind == ipc.CommandReset || o.Kind == ipc.CommandDump || o.Kind == ipc.CommandRelease || o.Kind == ipc.CommandSuspend) {
		p.roles.Refused(o.Kind + ": the guest is not running here")
		p.reportNotRun(o, errNotRunningHere.Error())
		return
	}
	switch o.Kind {
	case ipc.CommandSwitchover:
		p.roles.Switchover()
	case ipc.CommandPowerButton:
		p.powerButton()
	case ipc.CommandReset:
		p.reset(p.power.begin(0), raftstate.CauseRequested, "an operator requested it", 0)
	case ipc.CommandDump:
		p.writeDump(o.Path, file, o.EncryptTo)
		file = nil
	case ipc.CommandBackup:
		p.backUp(o, file)
		file = nil
	case ipc.CommandSuspend:
		p.events.Note(audit.GuestStop, map[string]any{"reason": "it is suspended", "suspended": true})
		e.Suspend()
	case ipc.CommandBackupStop:
		p.backups.stop(o.Reason)
	case ipc.CommandFork:
		p.serveFork(o.Fork, file)
		file = nil
	case ipc.CommandExport:
		p.serveExport(o.Fork, file)
		file = nil
	case ipc.CommandExportStop:
		p.exports.stop(o.Reason)
	case ipc.CommandKill:
		e.Kill("on request")
	case ipc.CommandBalloon:
		p.setBalloon(o.MemoryBytes)
	case ipc.CommandDamage:
		p.injectMemoryDamage(o.Damage)
	case ipc.CommandDiskFault:
		p.injectDisk(o.DiskFault)
	case ipc.CommandLinkFault:
		p.injectLink(o.LinkFault)
	case ipc.CommandRelease:
		e.Release()
	case ipc.CommandAbandon:
		p.roles.Side().Step(replicafsm.Abandon{})
	case ipc.CommandAcceptInconsistent:
		p.roles.Accept(diskstate.Inconsistent)
	default:
		p.log.Warn("a request that this version does not support", zap.String("order", o.Kind))
	}
}

// noticeDuration is how long a notice stays in the status. Notices describe events that no lasting fact shows.
const noticeDuration = time.Minute

// notifyChange schedules a status report. A non-empty notice is included for users.
func (p *process) notifyChange(notice string) {
	if notice != "" {
		p.mu.Lock()
		p.notice, p.noticeCause, p.noticedAt = notice, "", fencing.Boot()
		p.mu.Unlock()
	}
	select {
	case p.changed <- struct{}{}:
	default:
	}
}

// reportStatus sends the status shortly after each change, and periodically.
func (p *process) reportStatus(ctx context.Context) {
	t := fencing.NewTicker(fencing.Boot, fencing.RoundToHeartbeats(statusInterval, p.cfg.Timeouts.Heartbeat), p.cfg.ProcessID.String())
	defer t.Stop()
	var last sentStatus
	mode := ""
	coalesceChanges(ctx, t, p.changed, func(changed bool) {
		s := p.status()
		if last.shouldSend(s) || changed {
			p.control.send(ipc.Message{Status: &s})
		}
		if (s.Mode == string(raftstate.Protected) || s.Mode == ipc.ModeMirrored) && s.Mode != mode {
			time.AfterFunc(freeMemoryDelay, debug.FreeOSMemory)
		}
		mode = s.Mode
	})
}

// coalesceDelay is how long changes are coalesced before a report. A failover or switchover causes a dozen within
// milliseconds, and reporting each would take CPU time on both hosts while the guest's clients wait.
const coalesceDelay = 20 * time.Millisecond

// coalesceChanges calls report once for each burst of changes, and at each tick.
func coalesceChanges(ctx context.Context, t *fencing.Ticker, changes <-chan struct{}, report func(changed bool)) {
	for {
		changed := false
		select {
		case <-ctx.Done():
			return
		case <-changes:
			changed = true
			throttle.Sleep(ctx, coalesceDelay)
			select {
			case <-changes:
			default:
			}
		case <-t.C:
			t.Next()
		}
		report(changed)
	}
}

// freeMemoryDelay is the delay after a sync before its buffers, up to 48 MiB, are returned to the OS. The garbage
// collector would take minutes, because a protected guest produces little garbage. The delay gives priority to the
// output, which has just begun to wait for the replica.
const freeMemoryDelay = 2 * time.Second

// sentStatus is the status last sent to the daemon. An idle guest's status does not change, and comparing it is cheaper
// than sending it.
type sentStatus struct {
	status    ipc.Status
	unchanged int // checks since it was sent
}

// shouldSend reports whether to send s: it has changed, or maxUnchangedChecks checks have passed.
func (t *sentStatus) shouldSend(s ipc.Status) bool {
	if t.unchanged < maxUnchangedChecks && reflect.DeepEqual(s, t.status) {
		t.unchanged++
		return false
	}
	t.status, t.unchanged = s, 0
	return true
}

func (p *process) sendStatus() {
	s := p.status()
	p.control.send(ipc.Message{Status: &s})
}

func (p *process) status() ipc.Status {
	a, e := p.roles.Applied()
	state, acked, _ := p.roles.Side().State()
	s := ipc.Status{
		Guest: p.cfg.Guest, ProcessID: p.cfg.ProcessID, Term: a.Term, Mode: "stopped", Role: ipc.RoleWaiting,
		EpochAcked: acked, EpochDurable: p.store.Durable(),
		Confinement: p.confinement, SandboxGaps: p.sandboxGaps,
	}
	switch state {
	case replicafsm.Syncing:
		s.Role, s.Mode = ipc.RoleReplica, "syncing"
	case replicafsm.Replica:
		s.Role, s.Mode = ipc.RoleReplica, "protected"
		if a.Mirrored {
			s.Mode = ipc.ModeMirrored
		}
		if p.roles.Side().Suspicion() != "" {
			s.Mode = "deciding"
		}
	case replicafsm.Promoting:
		s.Role, s.Mode = ipc.RoleReplica, "deciding"
	case replicafsm.Activating:
		s.Role, s.Mode = ipc.RolePrimary, "deciding"
	case replicafsm.Primary:
		s.Role = ipc.RolePrimary
	case replicafsm.Ended:
		s.Role = ipc.RoleLoser
	}
	if e != nil {
		s.SwitchFrames = p.droppedFrames()
		e.Status(&s)
		s.Balloon = p.balloon()
		s.Traffic = new(ipc.Traffic(p.machine.Traffic()))
	}
	p.mu.Lock()
	if s.Role == ipc.RoleReplica && a.Spec.Mode.RunsReplica() {
		s.SecondCopy = &ipc.SecondCopy{Processors: p.runLoad.sample(fencing.Boot(), p.machine.CPUTime)}
	}
	disks := p.disks
	p.mu.Unlock()
	for _, d := range disks {
		if h, ok := d.suspect(); ok {
			s.SuspectDisks = append(s.SuspectDisks, h)
		}
	}
	s.EventWriterGone = p.events.writerGone()
	s.SlowDiskMs = p.slowDisks(fencing.Boot()).Milliseconds()
	s.LogTrouble = logging.Stderr().Problem()
	p.addSpaceStatus(&s, fencing.Boot())
	p.addDamageStatus(&s)
	p.addPowerStatus(&s)
	p.addNICStatus(&s)
	p.backups.addStatus(&s)
	p.exports.addStatus(&s)
	p.addPreseedStatus(&s)
	p.addFreezeStatus(&s)
	p.saved.addStatus(&s)
	p.hotplug.addStatus(&s)
	if s.TimingsUs == nil {
		s.TimingsUs = map[string]ipc.Summary{}
	}
	p.roles.Timings(s.TimingsUs)
	p.addFacts(&s, a)
	return s
}

// addFacts adds the facts about the guest's protection and their summary to the status. It must be called last.
func (p *process) addFacts(s *ipc.Status, a raftstate.Assignment) {
	s.Facts = append(append([]ipc.Fact{}, s.Facts...), p.roles.Facts()...) // never nil
	if f, ok := p.mediumFact(s.Role); ok {
		s.Facts = append(s.Facts, f)
	}
	p.mu.Lock()
	if p.notice != "" && fencing.Boot()-p.noticedAt < noticeDuration {
		s.Facts = append(s.Facts, ipc.Fact{Kind: ipc.FactNotice, Text: p.notice, Cause: p.noticeCause})
	}
	p.booting.addStatus(s, a, fencing.Boot())
	s.Facts = p.timeline.Stamp(s.Facts, ipc.At(time.Now()))
	p.mu.Unlock()
	s.Detail = health.Describe(s)
}
