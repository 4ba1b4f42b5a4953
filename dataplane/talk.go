package dataplane

import (
	"context"
	"os"
	"reflect"
	"runtime/debug"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/judge/health"
	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/base/logging"
	"github.com/pollux-ha/pollux/internal/base/throttle"
	"github.com/pollux-ha/pollux/replica/core"
	"github.com/pollux-ha/pollux/replica/mark"
)

// hello is what a new daemon is told first.
func (p *process) hello() []link.Message {
	s := p.status()
	return []link.Message{
		{Hello: &link.Hello{Guest: p.cfg.Guest, Party: p.cfg.Party, PID: os.Getpid(), StreamAddress: p.streamAddress(), StreamAlso: p.streamAlso(), TakesFiles: !p.cfg.Confine.Off(), Follows: p.follows(), ConsoleFrom: p.console.begun()}},
		{Status: &s},
	}
}

// follows are the orders that only this version knows, and later ones.
func (p *process) follows() []string {
	all := []string{link.OrderAnnounce, link.OrderFork, link.OrderType, link.OrderBackup, link.BackupStreams, link.OrderBackupStop, link.OrderSuspend}
	all = append(all, link.BackupMemory, link.BackupReflink, link.BackupTracking, link.OrderPlug, link.AdvancesGenerations, link.ReportsHealth)
	if p.agent != nil {
		all = append(all, link.OrderThaw)
	}
	all = append(all, link.OrderExport, link.OrderAhead, link.RunsBeside, link.ReadsPatches, link.ReadsBulk, link.AnswersQueries)
	if p.store.Growable() {
		all = append(all, link.GrowsDisks)
	}
	return append(all, link.EncryptsMemory, link.Mirrors, link.OrderBoot, link.OrderMemory, link.OrderVLANs, link.DropsTags, link.OrderDiagnose, link.EmulatesDevices)
}

// take handles a message of the daemon's.
func (p *process) take(m link.Message) {
	if m.Assignment != nil {
		p.saved.key.Store(m.EncryptTo)
		p.clock.follow(*m.Assignment)
		p.assignPlugs(*m.Assignment)
		p.followCards(*m.Assignment)
		p.followAhead(*m.Assignment)
		p.growDisks(*m.Assignment) // before the roles: a new primary may have to load a state that knows of the new size
	}
	switch {
	case p.roles.Take(m):
	case m.Order != nil && m.Order.Kind == link.OrderScribe:
		go p.events.takeScribe(m.File) // which has its log to open first
	case m.Order != nil && m.Order.Kind == link.OrderMedium:
		if !p.cdrom.take(m) {
			p.log.Error("a CD-ROM change is dropped: earlier ones are still pending", zap.String("medium", m.Order.Path))
		}
	case m.Order != nil && m.Order.Kind == link.OrderPlug:
		p.plugs.take(m)
	case m.Order != nil && m.Order.Screen != nil:
		p.screen.take(m)
	case m.Order != nil && (m.Order.Kind == link.OrderDiagnose || m.Order.Kind == link.OrderDiagnoseGuestData): // the daemon audits the latter
		p.diagnostics.take(m)
	case m.Order != nil && m.Order.Kind == link.OrderType:
		p.typed(m.Order.Input)
	case m.Order != nil && m.Order.Kind == link.OrderAhead: // the move is in the event log
		p.orderAhead(m.Order.Ahead)
	case m.Order != nil && m.Order.Kind == link.OrderAnnounce:
		p.roles.AnnounceAgain()
	case m.Order != nil && m.Order.Kind == link.OrderVLANs: // the change is in the Raft log
		p.setVLANs(m.Order.VLANs)
	case m.Order != nil && m.Order.Kind == link.OrderBoot: // the failover is in the Raft log
		p.roles.Side().Step(core.MayBoot{})
	case m.Order != nil && m.Order.Kind == link.OrderMemory: // the switchover is in the event log
		if e := p.roles.Engine(); e != nil {
			e.RequestMemory(m.Order.Lease)
		}
	case m.Order != nil && m.Order.Kind == link.OrderRestart:
		if e := p.roles.Engine(); e != nil {
			e.PrepareRestart(m.Order.Lease)
		}
	case m.Order != nil && m.Order.Kind == link.OrderRefreshTracking:
		p.refreshTracking()
	case m.Order != nil && m.Order.Kind == link.OrderThaw: // what it belongs to is in the event log
		p.thaw.limit(time.Duration(m.Order.ThawSeconds * float64(time.Second)))
		p.change("")
	case m.Order != nil && (m.Order.Kind == link.OrderKill || m.Order.Kind == link.OrderAcceptInconsistent): // before what the daemon says next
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

// followOrders takes one after the other. The event log may take its time, and what the daemon says next must not wait for it.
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

// follow does what an operator wants, once the event log has it.
func (p *process) follow(o link.Order, file *os.File) {
	defer func() {
		if file != nil {
			file.Close()
		}
	}()
	detail := map[string]any{"order": o.Kind}
	log := p.events.LogOrder
	if o.Kind == link.OrderAcceptInconsistent {
		log = p.events.Log // it is followed where the daemon's messages are taken
	}
	var err error
	switch {
	case o.Kind == link.OrderKill, o.Kind == link.OrderBackupStop, o.Kind == link.OrderExportStop:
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
	if e == nil && (o.Kind == link.OrderSwitchover || o.Kind == link.OrderPowerButton || o.Kind == link.OrderKill || o.Kind == link.OrderBalloon ||
		o.Kind == link.OrderReset || o.Kind == link.OrderDump || o.Kind == link.OrderRelease || o.Kind == link.OrderSuspend) {
		p.roles.Refused(o.Kind + ": the guest is not running here")
		p.writesNothing(o, errNotHere.Error())
		return
	}
	switch o.Kind {
	case link.OrderSwitchover:
		p.roles.Switchover()
	case link.OrderPowerButton:
		p.powerButton()
	case link.OrderReset:
		p.reset(p.life.begin(0), pact.CauseOrdered, "an operator requested it", 0)
	case link.OrderDump:
		p.writeDump(o.Path, file, o.EncryptTo)
		file = nil
	case link.OrderBackup:
		p.backUp(o, file)
		file = nil
	case link.OrderSuspend:
		p.events.Note(audit.GuestStop, map[string]any{"reason": "it is suspended", "suspended": true})
		e.Suspend()
	case link.OrderBackupStop:
		p.backups.stop()
	case link.OrderFork:
		p.serveFork(o.Fork, file)
		file = nil
	case link.OrderExport:
		p.serveExport(o.Fork, file)
		file = nil
	case link.OrderExportStop:
		p.exports.stop(o.Why)
	case link.OrderKill:
		e.Kill("on request")
	case link.OrderBalloon:
		p.setBalloon(o.MemoryBytes)
	case link.OrderDamage:
		p.inject(o.Damage)
	case link.OrderDiskFault:
		p.injectDisk(o.DiskFault)
	case link.OrderLinkFault:
		p.injectLink(o.LinkFault)
	case link.OrderRelease:
		e.Release()
	case link.OrderAbandon:
		p.roles.Side().Step(core.Abandon{})
	case link.OrderAcceptInconsistent:
		p.roles.Accept(mark.Inconsistent)
	default:
		p.log.Warn("a request that this version does not support", zap.String("order", o.Kind))
	}
}

// noticeFor is how long people are told of something that has happened, and that no lasting fact shows.
const noticeFor = time.Minute

// change has the daemon told soon that something is new, with a notice for people if there is one.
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

// tell sends the status soon after a change, and now and then.
func (p *process) tell(ctx context.Context) {
	t := fencing.NewTicker(fencing.Boot, fencing.Beats(statusEvery, p.cfg.Timeouts.Heartbeat), p.cfg.Party.String())
	defer t.Stop()
	var last told
	mode := ""
	tellChanges(ctx, t, p.changed, func(changed bool) {
		s := p.status()
		if last.news(s) || changed {
			p.control.say(link.Message{Status: &s})
		}
		if (s.Mode == string(pact.Protected) || s.Mode == link.ModeMirrored) && s.Mode != mode {
			time.AfterFunc(leftoversAfter, debug.FreeOSMemory)
		}
		mode = s.Mode
	})
}

// gatherChanges is how long the daemon hears nothing of a change. When a guest moves to another host there are a dozen within some
// milliseconds, and its clients wait for the processors that as many reports would take on both sides.
const gatherChanges = 20 * time.Millisecond

// tellChanges calls tell once for all changes that come close together, and at each tick.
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

// leftoversAfter is how long after a synchronization the memory that only it has used goes back to the host: up to 48 MiB. The garbage
// collector would take minutes, because a guest that has become protected leaves little garbage. Output has just begun to wait for the
// replica, and that comes first.
const leftoversAfter = 2 * time.Second

// told is the status that the daemon has heard last. An idle guest's stays the same, and to send it costs both more than to look at it.
type told struct {
	status link.Status
	rested int // looks since then
}

// news reports whether to send a status: it differs from the last one, or that was a while ago.
func (t *told) news(s link.Status) bool {
	if t.rested < statusRests && reflect.DeepEqual(s, t.status) {
		t.rested++
		return false
	}
	t.status, t.rested = s, 0
	return true
}

func (p *process) announceStatus() {
	s := p.status()
	p.control.say(link.Message{Status: &s})
}

func (p *process) status() link.Status {
	a, e := p.roles.Applied()
	state, acked, _ := p.roles.Side().State()
	s := link.Status{
		Guest: p.cfg.Guest, Party: p.cfg.Party, Term: a.Term, Mode: "stopped", Role: link.RoleWaiting,
		EpochAcked: acked, EpochDurable: p.store.Durable(),
		Confinement: p.confinement, SandboxGaps: p.sandboxGaps,
	}
	switch state {
	case core.Syncing:
		s.Role, s.Mode = link.RoleReplica, "syncing"
	case core.Replica:
		s.Role, s.Mode = link.RoleReplica, "protected"
		if a.Mirrored {
			s.Mode = link.ModeMirrored
		}
		if p.roles.Side().Suspicion() != "" {
			s.Mode = "deciding"
		}
	case core.Promoting:
		s.Role, s.Mode = link.RoleReplica, "deciding"
	case core.Activating:
		s.Role, s.Mode = link.RolePrimary, "deciding"
	case core.Primary:
		s.Role = link.RolePrimary
	case core.Ended:
		s.Role = link.RoleLoser
	}
	if e != nil {
		s.SwitchFrames = p.droppedFrames()
		e.Status(&s)
		s.Balloon = p.balloon()
		s.Traffic = new(link.Traffic(p.machine.Traffic()))
	}
	p.mu.Lock()
	if s.Role == link.RoleReplica && a.Spec.Mode.Runs() {
		s.SecondCopy = &link.SecondCopy{Processors: p.runLoad.look(fencing.Boot(), p.machine.Ran)}
	}
	disks := p.disks
	p.mu.Unlock()
	for _, d := range disks {
		if h, ok := d.suspect(); ok {
			s.SuspectDisks = append(s.SuspectDisks, h)
		}
	}
	s.ScribeGone = p.events.unwritten()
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
		s.TimingsUs = map[string]link.Summary{}
	}
	p.roles.Timings(s.TimingsUs)
	p.tellFacts(&s, a)
	return s
}

// tellFacts adds to the status what the process knows of its guest's protection, and the sentence that comes of it. It is the last part.
func (p *process) tellFacts(s *link.Status, a pact.Assignment) {
	s.Facts = append(append([]link.Fact{}, s.Facts...), p.roles.Facts()...) // never nil
	if f, is := p.mediumFact(s.Role); is {
		s.Facts = append(s.Facts, f)
	}
	p.mu.Lock()
	if p.notice != "" && fencing.Boot()-p.noticed < noticeFor {
		s.Facts = append(s.Facts, link.Fact{Kind: link.FactNotice, Text: p.notice, Cause: p.noticeCause})
	}
	p.booting.tell(s, a, fencing.Boot())
	s.Facts = p.timeline.Date(s.Facts, link.At(time.Now()))
	p.mu.Unlock()
	s.Detail = health.Told(s)
}
