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
		{Hello: &ipc.Hello{Guest: p.cfg.Guest, ProcessID: p.cfg.ProcessID, PID: os.Getpid(), StreamAddress: p.streamAddress(), StreamAlso: p.streamAlso(), TakesFiles: !p.cfg.Confine.Off(), Follows: p.follows(), ConsoleFrom: p.console.begun()}},
		{Status: &s},
	}
}

// follows lists the commands and capabilities that this process supports and older versions may lack.
func (p *process) follows() []string {
	all := []string{ipc.OrderAnnounce, ipc.OrderFork, ipc.OrderType, ipc.OrderBackup, ipc.BackupStreams, ipc.OrderBackupStop, ipc.OrderSuspend}
	all = append(all, ipc.BackupMemory, ipc.BackupReflink, ipc.BackupTracking, ipc.OrderPlug, ipc.AdvancesGenerations, ipc.ReportsHealth)
	if p.agent != nil {
		all = append(all, ipc.OrderThaw)
	}
	all = append(all, ipc.OrderExport, ipc.OrderAhead, ipc.RunsBeside, ipc.ReadsPatches, ipc.ReadsBulk, ipc.AnswersQueries)
	if p.store.Growable() {
		all = append(all, ipc.GrowsDisks)
	}
	return append(all, ipc.EncryptsMemory, ipc.Mirrors, ipc.OrderBoot, ipc.OrderMemory, ipc.OrderVLANs, ipc.DropsTags, ipc.OrderDiagnose, ipc.EmulatesDevices)
}

// take handles a message from the daemon.
func (p *process) take(m ipc.Message) {
	if m.Assignment != nil {
		p.saved.key.Store(m.EncryptTo)
		p.clock.follow(*m.Assignment)
		p.assignPlugs(*m.Assignment)
		p.followCards(*m.Assignment)
		p.followAhead(*m.Assignment)
		p.growDisks(*m.Assignment) // before the roles: a new primary may have to load a state with the new size
	}
	switch {
	case p.roles.Take(m):
	case m.Order != nil && m.Order.Kind == ipc.OrderEventWriter:
		go p.events.useEventWriter(m.File) // waits for the writer to open the log
	case m.Order != nil && m.Order.Kind == ipc.OrderMedium:
		if !p.cdrom.take(m) {
			p.log.Error("a CD-ROM change is dropped: earlier ones are still pending", zap.String("medium", m.Order.Path))
		}
	case m.Order != nil && m.Order.Kind == ipc.OrderPlug:
		p.plugs.take(m)
	case m.Order != nil && m.Order.Screen != nil:
		p.screen.take(m)
	case m.Order != nil && (m.Order.Kind == ipc.OrderDiagnose || m.Order.Kind == ipc.OrderDiagnoseGuestData): // the daemon audits the latter
		p.diagnostics.take(m)
	case m.Order != nil && m.Order.Kind == ipc.OrderType:
		p.typed(m.Order.Input)
	case m.Order != nil && m.Order.Kind == ipc.OrderAhead: // the move is in the event log
		p.orderAhead(m.Order.Ahead)
	case m.Order != nil && m.Order.Kind == ipc.OrderAnnounce:
		p.roles.AnnounceAgain()
	case m.Order != nil && m.Order.Kind == ipc.OrderVLANs: // the change is in the Raft log
		p.setVLANs(m.Order.VLANs)
	case m.Order != nil && m.Order.Kind == ipc.OrderBoot: // the failover is in the Raft log
		p.roles.Side().Step(replicafsm.MayBoot{})
	case m.Order != nil && m.Order.Kind == ipc.OrderMemory: // the switchover is in the event log
		if e := p.roles.Engine(); e != nil {
			e.RequestMemory(m.Order.Lease)
		}
	case m.Order != nil && m.Order.Kind == ipc.OrderRestart:
		if e := p.roles.Engine(); e != nil {
			e.PrepareRestart(m.Order.Lease)
		}
	case m.Order != nil && m.Order.Kind == ipc.OrderRefreshTracking:
		p.refreshTracking()
	case m.Order != nil && m.Order.Kind == ipc.OrderThaw: // the operation that it belongs to is in the event log
		p.thaw.limit(time.Duration(m.Order.ThawSeconds * float64(time.Second)))
		p.change("")
	case m.Order != nil && (m.Order.Kind == ipc.OrderKill || m.Order.Kind == ipc.OrderAcceptInconsistent): // before the daemon's next message
		p.follow(*m.Order, m.File)
	case m.Order != nil:
		select {
		case p.orders <- m:
		default:
			why := m.Order.Kind + ": earlier requests are still pending"
			p.writesNothing(*m.Order, why)
			p.roles.Refused(why)
			if m.File != nil {
				m.File.Close()
			}
		}
	default:
		p.log.Warn("a message of the daemon's that this program does not know")
	}
}

// followOrders executes the queued commands in order. The event log may be slow, and must not delay the daemon's next
// message.
func (p *process) followOrders(ctx context.Context) {
	for {
		select {
		case m := <-p.orders:
			p.follow(*m.Order, m.File)
		case <-ctx.Done():
			return
		}
	}
}

// follow logs an operator's command and then executes it.
func (p *process) follow(o ipc.Order, file *os.File) {
	defer func() {
		if file != nil {
			file.Close()
		}
	}()
	detail := map[string]any{"order": o.Kind}
	log := p.events.LogOrder
	if o.Kind == ipc.OrderAcceptInconsistent {
		log = p.events.Log // this runs on the goroutine that receives the daemon's messages
	}
	var err error
	switch {
	case o.Kind == ipc.OrderKill, o.Kind == ipc.OrderBackupStop, o.Kind == ipc.OrderExportStop:
		p.events.Note(audit.Operator, detail) // stopping never waits for the log
	case !o.Again:
		err = log(audit.Operator, detail)
	}
	if err != nil {
		p.log.Error("a request is refused: the event log can't be written", zap.String("order", o.Kind), zap.Error(err))
		why := "the event log can't be written: " + err.Error()
		p.writesNothing(o, why)
		p.change(why)
		return
	}
	e := p.roles.Engine()
	if e == nil && (o.Kind == ipc.OrderSwitchover || o.Kind == ipc.OrderPowerButton || o.Kind == ipc.OrderKill || o.Kind == ipc.OrderBalloon ||
		o.Kind == ipc.OrderReset || o.Kind == ipc.OrderDump || o.Kind == ipc.OrderRelease || o.Kind == ipc.OrderSuspend) {
		p.roles.Refused(o.Kind + ": the guest is not running here")
		p.writesNothing(o, errNotHere.Error())
		return
	}
	switch o.Kind {
	case ipc.OrderSwitchover:
		p.roles.Switchover()
	case ipc.OrderPowerButton:
		p.powerButton()
	case ipc.OrderReset:
		p.reset(p.life.begin(0), raftstate.CauseOrdered, "an operator requested it", 0)
	case ipc.OrderDump:
		p.writeDump(o.Path, file, o.EncryptTo)
		file = nil
	case ipc.OrderBackup:
		p.backUp(o, file)
		file = nil
	case ipc.OrderSuspend:
		p.events.Note(audit.GuestStop, map[string]any{"reason": "it is suspended", "suspended": true})
		e.Suspend()
	case ipc.OrderBackupStop:
		p.backups.stop()
	case ipc.OrderFork:
		p.serveFork(o.Fork, file)
		file = nil
	case ipc.OrderExport:
		p.serveExport(o.Fork, file)
		file = nil
	case ipc.OrderExportStop:
		p.exports.stop(o.Why)
	case ipc.OrderKill:
		e.Kill("on request")
	case ipc.OrderBalloon:
		p.setBalloon(o.MemoryBytes)
	case ipc.OrderDamage:
		p.inject(o.Damage)
	case ipc.OrderDiskFault:
		p.injectDisk(o.DiskFault)
	case ipc.OrderLinkFault:
		p.injectLink(o.LinkFault)
	case ipc.OrderRelease:
		e.Release()
	case ipc.OrderAbandon:
		p.roles.Side().Step(replicafsm.Abandon{})
	case ipc.OrderAcceptInconsistent:
		p.roles.Accept(diskstate.Inconsistent)
	default:
		p.log.Warn("a request that this version does not support", zap.String("order", o.Kind))
	}
}

// noticeFor is how long a notice stays in the status. Notices describe events that no lasting fact shows.
const noticeFor = time.Minute

// change schedules a status report. A non-empty notice is included for users.
func (p *process) change(notice string) {
	if notice != "" {
		p.mu.Lock()
		p.notice, p.noticeCause, p.noticed = notice, "", fencing.Boot()
		p.mu.Unlock()
	}
	select {
	case p.changed <- struct{}{}:
	default:
	}
}

// tell sends the status shortly after each change, and periodically.
func (p *process) tell(ctx context.Context) {
	t := fencing.NewTicker(fencing.Boot, fencing.Beats(statusEvery, p.cfg.Timeouts.Heartbeat), p.cfg.ProcessID.String())
	defer t.Stop()
	var last told
	mode := ""
	tellChanges(ctx, t, p.changed, func(changed bool) {
		s := p.status()
		if last.news(s) || changed {
			p.control.say(ipc.Message{Status: &s})
		}
		if (s.Mode == string(raftstate.Protected) || s.Mode == ipc.ModeMirrored) && s.Mode != mode {
			time.AfterFunc(leftoversAfter, debug.FreeOSMemory)
		}
		mode = s.Mode
	})
}

// gatherChanges is how long changes are coalesced before a report. A failover or switchover causes a dozen within
// milliseconds, and reporting each would take CPU time on both hosts while the guest's clients wait.
const gatherChanges = 20 * time.Millisecond

// coalesceChanges calls report once for each burst of changes, and at each tick.
func tellChanges(ctx context.Context, t *fencing.Ticker, changes <-chan struct{}, tell func(changed bool)) {
	for {
		changed := false
		select {
		case <-ctx.Done():
			return
		case <-changes:
			changed = true
			throttle.Sleep(ctx, gatherChanges)
			select {
			case <-changes:
			default:
			}
		case <-t.C:
			t.Next()
		}
		tell(changed)
	}
}

// leftoversAfter is the delay after a sync before its buffers, up to 48 MiB, are returned to the OS. The garbage
// collector would take minutes, because a protected guest produces little garbage. The delay gives priority to the
// output, which has just begun to wait for the replica.
const leftoversAfter = 2 * time.Second

// told is the status last sent to the daemon. An idle guest's status does not change, and comparing it is cheaper than
// sending it.
type told struct {
	status ipc.Status
	rested int // checks since it was sent
}

// shouldSend reports whether to send s: it has changed, or maxUnchangedChecks checks have passed.
func (t *told) news(s ipc.Status) bool {
	if t.rested < statusRests && reflect.DeepEqual(s, t.status) {
		t.rested++
		return false
	}
	t.status, t.rested = s, 0
	return true
}

func (p *process) announceStatus() {
	s := p.status()
	p.control.say(ipc.Message{Status: &s})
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
	if s.Role == ipc.RoleReplica && a.Spec.Mode.Runs() {
		s.SecondCopy = &ipc.SecondCopy{Processors: p.runLoad.look(fencing.Boot(), p.machine.Ran)}
	}
	disks := p.disks
	p.mu.Unlock()
	for _, d := range disks {
		if h, ok := d.suspect(); ok {
			s.SuspectDisks = append(s.SuspectDisks, h)
		}
	}
	s.EventWriterGone = p.events.unwritten()
	s.SlowDiskMs = p.slowDisks(fencing.Boot()).Milliseconds()
	s.LogTrouble = logging.Stderr().Trouble()
	p.tellRoom(&s, fencing.Boot())
	p.tellDamage(&s)
	p.tellLife(&s)
	p.tellNICs(&s)
	p.backups.tell(&s)
	p.exports.tell(&s)
	p.tellAhead(&s)
	p.tellFreeze(&s)
	p.saved.tell(&s)
	p.plugs.tell(&s)
	if s.TimingsUs == nil {
		s.TimingsUs = map[string]ipc.Summary{}
	}
	p.roles.Timings(s.TimingsUs)
	p.tellFacts(&s, a)
	return s
}

// tellFacts adds the facts about the guest's protection and their summary to the status. It must be called last.
func (p *process) tellFacts(s *ipc.Status, a raftstate.Assignment) {
	s.Facts = append(append([]ipc.Fact{}, s.Facts...), p.roles.Facts()...) // never nil
	if f, is := p.mediumFact(s.Role); is {
		s.Facts = append(s.Facts, f)
	}
	p.mu.Lock()
	if p.notice != "" && fencing.Boot()-p.noticed < noticeFor {
		s.Facts = append(s.Facts, ipc.Fact{Kind: ipc.FactNotice, Text: p.notice, Cause: p.noticeCause})
	}
	p.booting.tell(s, a, fencing.Boot())
	s.Facts = p.timeline.Date(s.Facts, ipc.At(time.Now()))
	p.mu.Unlock()
	s.Detail = health.Told(s)
}
