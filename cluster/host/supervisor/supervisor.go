package supervisor

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const (
	// reconcileInterval is how often a supervisor compares what is with what should be, if nothing wakes it before.
	reconcileInterval = 250 * time.Millisecond
	// calmEvery is the same for a guest that is protected and meant to be. Its process wakes the supervisor more often than that, whenever it tells of itself.
	calmEvery = 3 * time.Second
	// restEvery is how often a supervisor looks after a guest that is stopped and meant to be, or protected by other hosts: whatever changes that wakes its supervisor. Each look reads the
	// marks of the guest's disks, and there may be thousands of such guests.
	restEvery = 2 * time.Minute
	// Grace is how long a process that is not wanted, or has lost its right, may take to end by itself.
	Grace = 15 * time.Second
	// steady is how long a process must have lived for its end not to count as a failure to start. One that
	// was part of a protected pair has shown that it can work, however soon it was struck.
	steady = 20 * time.Second
)

// Supervisor keeps one guest on this host. Its loop never waits: what takes time is done beside it and comes back as an event. All exported methods
// may be called from any goroutine.
type Supervisor struct {
	Guest string
	host  *Host
	log   *zap.Logger

	inconsistent atomic.Pointer[health.Inconsistent]
	missing      atomic.Value // a string

	events chan any
	done   chan struct{}

	handover   atomic.Pointer[Handover]   // the last one
	evacuation atomic.Pointer[evacuation] // the last one

	mu    sync.Mutex
	procs []*process.Process // living
	// asking are proposals of processes under way, by ID.
	asking map[string]bool
	ending ending
	note   string // Noted
	// noteSince is when note was set.
	noteSince ipc.Moment
	forced    string // Forced
	old       string // OldCopy

	// Of the loop alone:
	known    map[raftstate.ProcessID]*known
	saying   map[string]bool   // what is being proposed, by key
	startID  string            // of the Start under way: repeated until it is answered
	startFor raftstate.Command // that Start
	started  raftstate.Term    // of the last start that was applied; this host's log may still be on its way there
	booted   time.Time         // when that start was applied
	spawning bool              // a process is being started
	starts   retries           // of processes, and of the guest by them
	order    *reconcile.Order  // an operator's, to start here; nil: there is none
	idle     bool              // there is nothing to do about the guest until something changes
	calm     bool              // the guest is protected by way of this host, and nothing is under way
	rests    atomic.Bool       // idle was true after the last look
	fails    atomic.Value      // a string: retries.lasting after the last look
	unfit    string            // why this host can't run the guest, as the event log has it
	stop     stopping
	restart  restart
	exited   exited
	saved    savedMemory
	supplies supplies
	ends     bool                 // the guest is stopped because this host shuts down
	asks     atomic.Bool          // the guest's agent is being asked to shut it down
	last     raftstate.Assignment // at the last look
	left     bool                 // the guest has left this host, and its taps are gone
	settled  bool                 // nothing here is only a copy ahead
	away     string               // why no checkpoint stream can come in here; "": one can
}

// known is what the loop remembers of a living process.
type known struct {
	cold     bool      // it was started for a cold start and has had no role since: its memory is blank
	model    string    // of the CPU that the guest had when the process was started
	began    time.Time // when this daemon has started it; zero: an earlier one has
	unwanted time.Time // since when it should have ended; zero: it is wanted
}

// Orders to a supervisor.
type (
	orderStart struct{ o reconcile.Order }
	orderStop  struct {
		force    bool
		after    time.Duration
		operator string
	}
	orderEnd   struct{} // this host shuts down, and the guest can't go on elsewhere
	orderRetry struct{} // without a pause
	spawnedOne struct {
		p     *process.Process
		cold  bool
		model string // of the CPU
		err   error
	}
	said struct {
		key string
		v   raftstate.Verdict
		err error
	}
)

func newSupervisor(h *Host, guest string) *Supervisor {
	return &Supervisor{
		Guest: guest, host: h, log: h.Log.With(zap.String("guest", guest)),
		events: make(chan any, 64), done: make(chan struct{}),
		known: map[raftstate.ProcessID]*known{}, saying: map[string]bool{}, asking: map[string]bool{},
	}
}

// tell hands the supervisor an event.
func (k *Supervisor) tell(e any) {
	select {
	case k.events <- e:
	case <-k.done:
	}
}

// Nudge has the supervisor look again.
func (k *Supervisor) Nudge() {
	select {
	case k.events <- nil:
	default: // it has enough to look at
	}
}

func (k *Supervisor) run(ctx context.Context) {
	defer close(k.done)
	defer k.off()
	t := time.NewTicker(reconcileInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-k.events:
			k.take(ctx, e)
		case <-t.C:
		}
		if k.look(ctx) {
			return
		}
		k.fails.Store(k.starts.lasting())
		k.turned()
		k.rests.Store(k.idle)
		t.Reset(k.pause())
	}
}

// pause is the time until the next look, if nothing wakes the supervisor before.
func (k *Supervisor) pause() time.Duration {
	switch {
	case k.idle:
		return restEvery
	case k.calm && k.host.Watchdog == nil: // which goes by the turns of this loop
		return calmEvery
	}
	return reconcileInterval
}

func (k *Supervisor) take(ctx context.Context, e any) {
	switch e := e.(type) {
	case process.Said:
		if e.Process.RestartEventWriter() {
			k.host.Records.Note(audit.Fault, k.Guest, 0, map[string]any{"what": "the process that wrote the guest's events is gone; another takes its place", "process": e.Process.ProcessID.String()})
		}
		if _, s, told := e.Process.Said(); told {
			k.used(e.Process.ProcessID, s.Role)
		}
	case process.Ended:
		k.ended(e.Process)
	case spawnedOne:
		k.spawning = false
		if e.err != nil {
			k.starts.failed(time.Now(), e.err.Error())
			before, _ := k.Noted()
			k.SetNote(e.err.Error())
			k.log.Error("start a data-plane process", zap.Error(e.err), zap.Duration("again_in", k.starts.wait))
			if before != e.err.Error() { // it is tried again and again
				k.host.Records.Note(audit.Fault, k.Guest, 0, map[string]any{"what": "a data-plane process could not be started", "reason": e.err.Error()})
			}
			return
		}
		k.SetNote("")
		o := k.of(e.p.ProcessID)
		o.cold, o.model, o.began = e.cold, e.model, time.Now()
		select {
		case <-e.p.Done(): // its end was told before it was known
			k.forget(e.p)
			k.imageFailed(e.p)
			k.starts.failed(time.Now(), k.whyEnded(e.p))
		default:
			k.mu.Lock()
			k.hold(append(k.procs, e.p))
			k.mu.Unlock()
			if e.p.Ready() {
				k.host.forward(e.p)
			}
		}
	case said:
		delete(k.saying, e.key)
		k.heard(e)
	case orderStart:
		k.order = &e.o
		k.starts.hurry()
	case orderStop:
		k.stop.byForce = e.force
		k.stop.operator = e.operator
		switch {
		case e.force:
			k.stop.force = time.Now()
		case e.after > 0:
			k.stop.force = time.Now().Add(e.after)
		}
	case askQuiet:
		e.answer <- !k.spawning && len(k.Processes()) == 0
	case orderEnd:
		k.ends = true
	case orderRetry:
		k.starts = retries{}
	}
}

// used notes that a process has had a role. Its memory is not blank any more, so a cold start needs another one: it would end, and
// an operator's order to start with it.
func (k *Supervisor) used(p raftstate.ProcessID, role ipc.Role) {
	if role != ipc.RoleWaiting {
		k.of(p).cold = false
	}
}

// hold sets the guest's living processes; mu is held.
func (k *Supervisor) hold(living []*process.Process) {
	if k.procs = living; len(living) > 0 {
		k.host.busy.Store(k, nil)
	} else {
		k.host.busy.Delete(k)
	}
}

// Processes returns the guest's living processes on this host.
func (k *Supervisor) Processes() []*process.Process {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.procs)
}

// Process returns a living process of the guest; nil: it does not live on this host.
func (k *Supervisor) Process(p raftstate.ProcessID) *process.Process {
	for _, o := range k.Processes() {
		if o.ProcessID == p {
			return o
		}
	}
	return nil
}

// SetNote says why the guest is not where it should be, for people.
func (k *Supervisor) SetNote(s string) {
	k.mu.Lock()
	if s != k.note {
		k.note, k.noteSince = s, ipc.At(time.Now())
	}
	k.mu.Unlock()
}

// Noted returns why the guest is not where it should be, for people, and since when that holds; "": nothing is known.
func (k *Supervisor) Noted() (string, ipc.Moment) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.note, k.noteSince
}

// of returns what is known of a process.
func (k *Supervisor) of(p raftstate.ProcessID) *known {
	o, ok := k.known[p]
	if !ok {
		o = &known{}
		k.known[p] = o
	}
	return o
}

func (k *Supervisor) forget(p *process.Process) {
	k.mu.Lock()
	k.hold(slices.DeleteFunc(k.procs, func(o *process.Process) bool { return o == p }))
	k.mu.Unlock()
	delete(k.known, p.ProcessID)
}

// whyEnded is why a process has ended that did nothing, as retries want it.
func (k *Supervisor) whyEnded(p *process.Process) string {
	if p.Code == ipc.ExitDiskBusy {
		return "" // another one is about to let go of the disk
	}
	if words := p.LastWords(); words != "" || p.Code != process.CodeUnknown {
		return words
	}
	return k.host.Memory.Killed()
}

func (k *Supervisor) ended(p *process.Process) {
	was := *k.of(p.ProcessID)
	k.forget(p)
	k.imageFailed(p)
	bad := p.Code != ipc.ExitDone && p.Code != ipc.ExitReplaced && p.Code != ipc.ExitDiscarded
	switch {
	case was.began.IsZero():
	case time.Since(was.began) >= steady || p.WasProtected():
		k.starts = retries{}
	case bad || was.unwanted.IsZero():
		k.starts.failed(time.Now(), k.whyEnded(p))
	}
	if bad {
		detail := map[string]any{"what": "a data-plane process has ended", "process": p.ProcessID.String(), "code": p.Code, "log": p.LogPath()}
		note := fmt.Sprintf("the last process exited with code %d; see %s", p.Code, p.LogPath())
		if words := p.LastWords(); words != "" {
			detail["reason"] = words
			note = fmt.Sprintf("the last process exited: %s (%s)", words, p.LogPath())
		} else if why := k.host.Memory.Killed(); why != "" && p.Code == process.CodeUnknown {
			detail["reason"] = why
			note = "the last process exited: " + why
		}
		if detail[incident.Key] = incident.MarkExit; !was.unwanted.IsZero() && time.Since(was.unwanted) > Grace {
			detail[incident.Key] = incident.MarkHung
		}
		k.host.Records.Note(audit.Fault, k.Guest, k.last.Term, detail)
		k.SetNote(note)
	}
}

// look compares what is with what should be, and does what can be done at once. It reports that there is
// nothing left to keep.
func (k *Supervisor) look(ctx context.Context) (done bool) {
	k.idle, k.calm = false, false
	if !k.host.current() {
		if k.host.node.Load() != nil {
			k.endBlind(ctx)
		}
		return false // what this host's log says may be long past
	}
	a, exists := k.host.guest(k.Guest)
	if exists && k.last.Guest != "" && a.Created != k.last.Created {
		a, exists = k.last, false // a later guest of this name: it gets a supervisor of its own when this one is done (gone)
	}
	k.transition(a, exists)
	var outlook Outlook
	if exists {
		outlook = k.host.Outlook(a)
	}
	v := reconcile.View{
		Host: k.host.Config.Name, Guest: a, Exists: exists, Order: k.order, Chosen: outlook.Chosen, Unfit: outlook.Unfit,
		Ending: k.host.ending.Load(), Bye: k.host.bye.Load(), Resumes: outlook.Resumes, Ahead: outlook.Ahead, Booter: outlook.Booter,
		MirrorOverdue: k.mirrorOverdue(a),
	}
	k.tellUnfit(v.Unfit, a)
	procs := k.Processes()
	for _, p := range procs {
		v.Processes = append(v.Processes, k.seen(p, a, v.Ahead))
	}
	lent := k.host.holds(k.Guest) != "" // before the files are looked at: a revert may be putting them in their place
	replaced := k.host.DiskReplaced != nil && k.host.DiskReplaced(k.Guest)
	if v.NeedsDisk() || exists && a.Primary.Host != v.Host && (a.Mode == raftstate.Solo || replaced) {
		v.Disk = disks.Read(k.host.Config, a)
	}
	k.noteDisk(v.Disk)
	if exists && v.Order == nil && len(a.Spec.StartAfter) > 0 && (v.Bars() == "" || v.Resumes) {
		v.Waits = k.host.waitsFor(a)
	}
	v.Image = k.image(a) // after the processes: one that has ended has left its image by now
	v.Image.Unread = v.Image.Unread || lent
	p := reconcile.Decide(v)
	if p.Boots() {
		v.Waits = cmp.Or(k.host.BootHold(a), restartDelay(a, time.Since(k.booted)))
		p = reconcile.Decide(v)
	}
	if p.Left {
		k.order = nil
	}
	spare := a.Mode == raftstate.Protected && !a.IsGone(a.Primary) && a.Primary.Host != v.Host && a.Replica.Host != v.Host // it takes an entry until this host is needed
	k.idle = exists && (p.Left || spare || a.Mode == raftstate.Stopped && a.Desired == raftstate.DesiredStopped) && len(procs) == 0 && len(p.Say) == 0 && !p.Spawn && p.Start == nil &&
		!k.spawning && len(k.saying) == 0 && k.order == nil
	k.calm = exists && a.Mode == raftstate.Protected && !a.Stops() && len(a.Gone) == 0 && !v.Ending && !k.ends &&
		len(procs) == 1 && slices.Contains(a.ProcessIDs(), procs[0].ProcessID) && len(p.Say) == 0 && len(p.Abandon) == 0 && len(k.saying) == 0
	k.say(ctx, p.Say)
	k.dismiss(p, procs, a, exists)
	if !lent {
		k.settleAhead(v.PreseedAction())
	}
	k.leave(a, p.Left && k.idle)
	if exists && !lent {
		k.clearImages(a)
		k.supply(a)
	}
	switch held := k.host.holds(k.Guest); {
	case held != "" && (p.Spawn || p.Blocked != ""):
		k.SetNote(held)
	case p.Blocked != "":
		k.SetNote(p.Blocked)
	case p.Spawn:
		k.spawn(ctx, a, p.Cold, v.Ahead, p.Resumes)
	case p.Start != nil:
		k.start(ctx, *p.Start, v.Disk)
	}
	k.tellAddresses(a)
	if exists && !p.Primary.IsZero() {
		k.tendPrimary(ctx, a, p.Primary, outlook.Peer)
	} else {
		k.stop = k.stop.standby(a)
	}
	if !exists && len(k.Processes()) == 0 && !k.spawning && len(k.saying) == 0 {
		k.host.gone(k, k.last)
		return true
	}
	return false
}

// seen is what Decide has to know of a process.
func (k *Supervisor) seen(p *process.Process, a raftstate.Assignment, ahead bool) reconcile.Process {
	o, suits := k.of(p.ProcessID), p.Suits(a.Spec)
	_, s, _ := p.Said()
	return reconcile.Process{
		Resumes: p.Resumes, Loaded: s.Memory != nil && s.Memory.Read,
		ProcessID: p.ProcessID, Ready: p.Ready(), Cold: o.cold && suits && o.model == a.Spec.CPU.Model,
		Moved: k.moved(p), Outdated: (a.Mode == raftstate.Solo || ahead) && (!suits || k.outdated(p)),
	}
}

// outdated says whether a process that nobody fills runs a program that an upgrade has replaced.
func (k *Supervisor) outdated(p *process.Process) bool {
	_, s, _ := p.Said()
	return s.Mode != filling && k.host.Outdated(p)
}

// filling is what the process of a replica says of itself while its memory and disks come.
const filling = "syncing"

// moved says whether a process that an earlier daemon has started listens elsewhere than the configuration says now.
func (k *Supervisor) moved(p *process.Process) bool {
	h, _, _ := p.Said()
	if ours := !k.of(p.ProcessID).began.IsZero(); ours || h.StreamAddress == "" {
		return false
	}
	var at []netip.Addr
	for _, a := range append([]string{h.StreamAddress}, h.StreamAlso...) {
		if ap, err := netip.ParseAddrPort(a); err == nil {
			at = append(at, ap.Addr().Unmap())
		}
	}
	return slices.ContainsFunc(k.host.Config.ReplicationAddresses, func(text string) bool {
		a, err := netip.ParseAddr(text)
		return err == nil && !slices.Contains(at, a.Unmap())
	})
}

// tellUnfit notes in the event log that this host can't run the guest any more, or can again.
func (k *Supervisor) tellUnfit(why string, a raftstate.Assignment) {
	if why == k.unfit {
		return
	}
	detail := map[string]any{"what": "this host can run the guest again"}
	if why != "" {
		detail = map[string]any{"what": "this host can't run the guest, nor be its replica", "reason": why}
	}
	k.unfit = why
	k.SetNote(why)
	k.host.Records.Note(audit.Fault, k.Guest, a.Term, detail)
}

// transition records what has changed in the assignment since the last look, and forgets orders that it has settled.
func (k *Supervisor) transition(a raftstate.Assignment, exists bool) {
	if !exists {
		return
	}
	if a.Desired == raftstate.DesiredStopped {
		k.order = nil // it has been taken back, whether it was carried out or not
		if a.Mode == raftstate.Stopped {
			k.starts = retries{} // the next order finds what has been mended since
		}
	}
	if a.Term != k.last.Term && k.last.Guest != "" {
		if k.order != nil && a.RanAfter(k.last.Term) {
			k.order = nil // it has been carried out, or the guest has run without it: what it accepts was meant for then
		}
		if k.startID != "" && k.startFor.Term != a.Term {
			k.startID = ""
		}
		if !slices.Contains(a.Spec.Hosts, k.host.Config.Name) {
			k.last = a
			return // it is no matter of this host any more
		}
		detail := map[string]any{"mode": string(a.ReportedMode()), "primary": a.Primary.String(), "replica": a.Replica.String(), "from_mode": string(k.last.ReportedMode()), "from_term": uint64(k.last.Term)}
		k.host.Records.Note(audit.RoleChange, k.Guest, a.Term, detail)
		if why := unloggedStop(k.last, a, k.Forced()); why != "" && a.Primary.Host == k.host.Config.Name {
			k.host.Records.Note(audit.GuestStop, k.Guest, a.Term, map[string]any{"reason": why})
		}
		if a.Runs() {
			k.SetNote("")
		}
	}
	if !a.Stops() && !k.ends && !k.HandsOver(a.Primary) && !(a.Restarts() && k.host.ending.Load()) {
		k.setForced("")
	}
	k.last = a
}

// start proposes the cold start by a process that is ready.
func (k *Supervisor) start(ctx context.Context, c raftstate.Command, disk reconcile.Disk) {
	if k.saying[startKey] || c.Term < k.started || !k.starts.due(time.Now()) {
		return
	}
	if k.startID == "" || k.startFor.By != c.By || k.startFor.Term != c.Term {
		k.startID, k.startFor = consensus.NewID(), c
		if p := k.Process(c.By); p != nil && c.AcceptLoss != "" && disk.State == "inconsistent" && disk.Previous == 0 {
			p.Order(ipc.OrderAcceptInconsistent)
		}
	}
	c = k.startFor
	c.ID = k.startID
	k.saying[startKey] = true
	k.propose(ctx, startKey, c)
}

// spawn starts a new process beside the loop.
func (k *Supervisor) spawn(ctx context.Context, a raftstate.Assignment, cold, ahead bool, resumes raftstate.Term) {
	if k.spawning || !k.starts.due(time.Now()) || ctx.Err() != nil {
		return
	}
	k.spawning = true
	k.host.Tasks.Begin(func() {
		p, err := k.host.spawn(a, ahead, resumes, k.tellFrom)
		k.tell(spawnedOne{p, cold, a.Spec.CPU.Model, err})
	})
}

// dismiss ends processes that are not wanted: by order first, by force after a while.
func (k *Supervisor) dismiss(p reconcile.Steps, procs []*process.Process, a raftstate.Assignment, exists bool) {
	for _, o := range procs {
		_, s, _ := o.Said()
		abandon, stray := slices.Contains(p.Abandon, o.ProcessID), slices.Contains(p.Stray, o.ProcessID)
		// It acts as the primary or drains as the loser, and the guest is not its own any more.
		loser := (s.Role == ipc.RolePrimary || s.Role == ipc.RoleLoser) && exists && !(a.Runs() && a.Primary == o.ProcessID) && !a.Suspended.Writes(o.ProcessID)
		if !abandon && !loser && !stray {
			k.of(o.ProcessID).unwanted = time.Time{}
			continue
		}
		known := k.of(o.ProcessID)
		switch {
		case known.unwanted.IsZero():
			known.unwanted = time.Now()
			if abandon {
				o.Order(ipc.OrderAbandon)
			}
			if stray && !k.stop.killed.IsZero() {
				o.Kill() // it was to stop at once
			}
		case time.Since(known.unwanted) > Grace:
			k.log.Warn("killing an obsolete process that does not exit", zap.Stringer("process", o.ProcessID))
			o.Kill()
		}
	}
}

// tendPrimary tells the primary on this host where its peer is, and stops the guest if it should stop.
func (k *Supervisor) tendPrimary(ctx context.Context, a raftstate.Assignment, self raftstate.ProcessID, twin ipc.Peer) {
	p := k.Process(self)
	if p == nil || !p.Ready() {
		return
	}
	p.Meet(k.withStages(p, twin))
	if k.tendRestart(a, p) {
		return
	}
	if !a.Stops() && !k.ends && !k.HandsOver(self) {
		k.stop = stopping{}
		return
	}
	k.stopGuest(ctx, a, p)
}

// tellFrom takes the events of a process. A proposal waits neither for the loop nor for earlier events: a takeover may depend on it.
func (k *Supervisor) tellFrom(e any) {
	switch e := e.(type) {
	case process.Asks:
		k.ask(e.Process, e.Command)
	case ipc.Gap:
		k.host.standby.Replay(k.host.Tasks.Context(), k.Guest, e)
	case process.Ready:
		// The loop may be at a disk that hangs, and what the process says next be a proposal.
		k.host.forward(e.Process)
		k.Nudge()
	case process.Said:
		select {
		case k.events <- e:
		default: // it says it again soon
		}
	default:
		k.tell(e)
	}
}
