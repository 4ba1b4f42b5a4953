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
	// reconcileInterval is how often a supervisor reconciles if nothing wakes it earlier.
	reconcileInterval = 250 * time.Millisecond
	// protectedInterval is the interval for a guest that is protected and meant to be. Its process's status reports
	// wake the supervisor more often than that.
	protectedInterval = 3 * time.Second
	// idleInterval is the interval for a guest that is stopped and meant to be, or protected by other hosts. Any change
	// to that wakes the supervisor. Each pass reads the guest's disk markers, and there may be thousands of such
	// guests.
	idleInterval = 2 * time.Minute
	// Grace is how long a process that is unwanted, or has lost its role, may take to exit by itself.
	Grace = 15 * time.Second
	// minUptime is how long a process must have run for its exit not to count as a failed start. One that was part of a
	// protected pair has shown that it works, however soon it died.
	minUptime = 20 * time.Second
)

// Supervisor manages one guest's processes on this host. Its loop never blocks: slow work runs in goroutines and posts
// an event when done. Its exported methods are safe for concurrent use.
type Supervisor struct {
	Guest string
	host  *Host
	log   *zap.Logger

	inconsistent atomic.Pointer[health.Inconsistent]
	missing      atomic.Value // a string
	imported     atomic.Bool

	events chan any
	done   chan struct{}

	handover   atomic.Pointer[Handover]   // the last one
	evacuation atomic.Pointer[evacuation] // the last one

	mu    sync.Mutex
	procs []*process.Process // live processes
	// processProposals holds the IDs of the processes' proposals in flight.
	processProposals map[string]bool
	pendingStop      pendingStop
	note             string // see Note
	// noteSince is when note was set.
	noteSince ipc.Timestamp
	forced    string // see Forced
	oldCopy   string // see OldCopy

	// Owned by the loop:
	states         map[raftstate.ProcessID]*processState
	proposing      map[string]bool         // the supervisor's own proposals in flight, by key
	startID        string                  // ID of the Start in flight, which is repeated until it is answered
	startFor       raftstate.Command       // that Start
	started        raftstate.Term          // term of the last applied start; this host's log may not have reached it yet
	booted         time.Time               // when that start was applied
	spawning       bool                    // a process is being started
	starts         retries                 // backoff for starting processes and the guest
	startRequest   *reconcile.StartRequest // an operator's request to start here, or nil
	idle           bool                    // there is nothing to do until something changes
	protected      bool                    // the guest is protected with this host's help, and nothing is in progress
	isIdle         atomic.Bool             // idle after the last pass
	failure        atomic.Value            // a string: retries.persistentFailure after the last pass
	unfit          string                  // why this host can't run the guest, as last logged
	stop           stopping
	restart        restart
	exited         exited
	saved          savedMemory
	hotplug        hotplugState
	copy           backgroundCopy
	hostShutdown   bool                 // the guest is being stopped because this host shuts down
	askingAgent    atomic.Bool          // a shutdown request to the guest agent is in flight
	last           raftstate.Assignment // as of the last pass
	left           bool                 // the guest has left this host, and its taps are gone
	preseedSettled bool                 // no local disk is merely a preseeded copy
	addressProblem string               // why no checkpoint stream can reach this host, or ""
	namedAt        uint64               // the Assignment.NamedAt for which the directory is in place
}

// processState is what the loop remembers about a live process.
type processState struct {
	cold     bool      // started for a cold start and has had no role since, so its memory is blank
	model    string    // the guest's CPU model when the process was started
	began    time.Time // when this daemon started it; zero if an earlier one did
	unwanted time.Time // since when it should exit; zero while it is wanted

	readyAt  time.Time      // since when it could start the guest
	copyTerm raftstate.Term // in which it was asked to copy the stopped guest's disks
}

// Events for a supervisor's loop.
type (
	startEvent struct{ o reconcile.StartRequest }
	stopEvent  struct {
		force    bool
		after    time.Duration
		operator string
	}
	hostShutdownEvent struct{} // this host shuts down, and the guest can't continue elsewhere
	retryEvent        struct{} // retry without backoff
	spawnResult       struct {
		p     *process.Process
		cold  bool
		model string // the CPU model
		err   error
	}
	proposalResult struct {
		key string
		v   raftstate.Verdict
		err error
	}
)

func newSupervisor(h *Host, guest string) *Supervisor {
	return &Supervisor{
		Guest: guest, host: h, log: h.Log.With(zap.String("guest", guest)),
		events: make(chan any, 64), done: make(chan struct{}),
		states: map[raftstate.ProcessID]*processState{}, proposing: map[string]bool{}, processProposals: map[string]bool{},
	}
}

// post sends an event to the loop.
func (k *Supervisor) post(e any) {
	select {
	case k.events <- e:
	case <-k.done:
	}
}

// Wake makes the supervisor reconcile again.
func (k *Supervisor) Wake() {
	select {
	case k.events <- nil:
	default: // the queue is full, so it will run anyway
	}
}

func (k *Supervisor) run(ctx context.Context) {
	defer close(k.done)
	defer k.releaseWatchdog()
	defer k.host.copyTurns.set(k.Guest, false)
	t := time.NewTicker(reconcileInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-k.events:
			k.handleEvent(ctx, e)
		case <-t.C:
		}
		if k.reconcileOnce(ctx) {
			return
		}
		k.failure.Store(k.starts.persistentFailure())
		k.feedWatchdog()
		k.isIdle.Store(k.idle)
		t.Reset(k.interval())
	}
}

// interval returns the time until the next pass if nothing wakes the supervisor earlier.
func (k *Supervisor) interval() time.Duration {
	switch {
	case k.idle && (k.copy.wanted || k.copy.interrupted):
		return copyInterval
	case k.idle:
		return idleInterval
	case k.protected && k.host.Watchdog == nil: // the watchdog needs frequent passes
		return protectedInterval
	}
	return reconcileInterval
}

func (k *Supervisor) handleEvent(ctx context.Context, e any) {
	switch e := e.(type) {
	case process.Reported:
		if e.Process.RestartEventWriter() {
			k.host.Records.Note(audit.Fault, k.Guest, 0, map[string]any{"what": "the process that wrote the guest's events is gone; another takes its place", "process": e.Process.ProcessID.String()})
		}
		if _, s, reported := e.Process.LastReport(); reported {
			k.recordRole(e.Process.ProcessID, s.Role)
		}
	case process.Exited:
		k.handleExit(e.Process)
	case spawnResult:
		k.spawning = false
		if e.err != nil {
			k.starts.failed(time.Now(), e.err.Error())
			before, _ := k.Note()
			k.SetNote(e.err.Error())
			k.log.Error("start a data-plane process", zap.Error(e.err), zap.Duration("again_in", k.starts.wait))
			if before != e.err.Error() { // log a repeated failure only once
				k.host.Records.Note(audit.Fault, k.Guest, 0, map[string]any{"what": "a data-plane process could not be started", "reason": e.err.Error()})
			}
			return
		}
		k.SetNote("")
		o := k.stateOf(e.p.ProcessID)
		o.cold, o.model, o.began = e.cold, e.model, time.Now()
		select {
		case <-e.p.Done(): // its exit event arrived before this one
			k.forget(e.p)
			k.imageFailed(e.p)
			k.starts.failed(time.Now(), k.exitReason(e.p))
		default:
			k.mu.Lock()
			k.setProcesses(append(k.procs, e.p))
			k.mu.Unlock()
			if e.p.Ready() {
				k.host.forward(e.p)
			}
		}
	case proposalResult:
		delete(k.proposing, e.key)
		k.handleResult(e)
	case startEvent:
		k.startRequest = &e.o
		k.starts.hurry()
	case stopEvent:
		k.stop.byForce = e.force
		k.stop.operator = e.operator
		switch {
		case e.force:
			k.stop.force = time.Now()
		case e.after > 0:
			k.stop.force = time.Now().Add(e.after)
		}
	case quietQuery:
		e.answer <- !k.spawning && len(k.Processes()) == 0 && k.hasDirectory()
	case hostShutdownEvent:
		k.hostShutdown = true
	case retryEvent:
		k.starts, k.copy.due, k.copy.hurry = retries{}, time.Time{}, true
	}
}

// recordRole records that a process has had a role. Its memory is no longer blank, so a cold start needs a new process:
// this one would exit, and the operator's start request would be lost with it.
func (k *Supervisor) recordRole(p raftstate.ProcessID, role ipc.Role) {
	if role != ipc.RoleWaiting {
		k.stateOf(p).cold = false
	}
}

// setProcesses sets the guest's live processes. The caller holds mu.
func (k *Supervisor) setProcesses(living []*process.Process) {
	if k.procs = living; len(living) > 0 {
		k.host.busy.Store(k, nil)
	} else {
		k.host.busy.Delete(k)
	}
}

// Processes returns the guest's live processes on this host.
func (k *Supervisor) Processes() []*process.Process {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.procs)
}

// Process returns the guest's live process with that ID, or nil if there is none on this host.
func (k *Supervisor) Process(p raftstate.ProcessID) *process.Process {
	for _, o := range k.Processes() {
		if o.ProcessID == p {
			return o
		}
	}
	return nil
}

// SetNote sets the message that explains to users why the guest is not in its desired state.
func (k *Supervisor) SetNote(s string) {
	k.mu.Lock()
	if s != k.note {
		k.note, k.noteSince = s, ipc.At(time.Now())
	}
	k.mu.Unlock()
}

// Note returns the message set by SetNote, or "", and the time since which it has applied.
func (k *Supervisor) Note() (string, ipc.Timestamp) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.note, k.noteSince
}

// stateOf returns the loop's state for a process, creating it if needed.
func (k *Supervisor) stateOf(p raftstate.ProcessID) *processState {
	o, ok := k.states[p]
	if !ok {
		o = &processState{}
		k.states[p] = o
	}
	return o
}

func (k *Supervisor) forget(p *process.Process) {
	k.mu.Lock()
	k.setProcesses(slices.DeleteFunc(k.procs, func(o *process.Process) bool { return o == p }))
	k.mu.Unlock()
	delete(k.states, p.ProcessID)
}

// exitReason returns why a process exited prematurely, in the form that retries.failed expects.
func (k *Supervisor) exitReason(p *process.Process) string {
	if p.Code == ipc.ExitDiskBusy {
		return "" // another process is about to release the disk
	}
	if message := p.ExitMessage(); message != "" || p.Code != process.CodeUnknown {
		return message
	}
	return k.host.Memory.Killed()
}

func (k *Supervisor) handleExit(p *process.Process) {
	was := *k.stateOf(p.ProcessID)
	k.forget(p)
	k.imageFailed(p)
	bad := p.Code != ipc.ExitDone && p.Code != ipc.ExitReplaced && p.Code != ipc.ExitDiscarded
	switch {
	case was.began.IsZero():
	case time.Since(was.began) >= minUptime || p.WasProtected():
		k.starts = retries{}
	case bad || was.unwanted.IsZero():
		k.starts.failed(time.Now(), k.exitReason(p))
	}
	if bad {
		detail := map[string]any{"what": "a data-plane process has ended", "process": p.ProcessID.String(), "code": p.Code, "log": p.LogPath()}
		note := fmt.Sprintf("the last process exited with code %d; see %s", p.Code, p.LogPath())
		if message := p.ExitMessage(); message != "" {
			detail["reason"] = message
			note = fmt.Sprintf("the last process exited: %s (%s)", message, p.LogPath())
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

// reconcileOnce compares the actual with the desired state, and takes the steps that don't block. It reports whether
// there is nothing left to supervise.
func (k *Supervisor) reconcileOnce(ctx context.Context) (done bool) {
	k.idle, k.protected = false, false
	if !k.host.caughtUp() {
		if k.host.node.Load() != nil {
			k.shutDownWithoutQuorum(ctx)
		}
		return false // this host's log may be far behind
	}
	a, exists := k.host.guest(k.Guest)
	if exists && k.last.Guest != "" && a.Created != k.last.Created {
		a, exists = k.last, false // a later guest of the same name, which gets its own supervisor when this one is done (removeGuest)
	}
	if exists {
		ready, evict := k.settleDirectory(a)
		if !ready && !evict {
			return false
		}
		exists = !evict
	}
	k.transition(a, exists)
	var outlook Outlook
	if exists {
		outlook = k.host.Outlook(a)
	}
	v := reconcile.View{
		Host: k.host.Config.Name, Guest: a, Exists: exists, StartRequest: k.startRequest, Chosen: outlook.Chosen, Unfit: outlook.Unfit,
		ShuttingDown: k.host.shuttingDown.Load(), DropReplicas: k.host.dropReplicas.Load(), Resumes: outlook.Resumes, Preseed: outlook.Preseed, Booter: outlook.Booter,
		MirrorOverdue: k.mirrorOverdue(a), Pair: outlook.Pair,
	}
	k.recordUnfit(v.Unfit, a)
	procs := k.Processes()
	for _, p := range procs {
		v.Processes = append(v.Processes, k.processView(p, a, v.Preseed))
	}
	filesHeld := k.host.holdReason(k.Guest) != "" // before reading the files: a revert may be replacing them
	replaced := k.host.DiskReplaced != nil && k.host.DiskReplaced(k.Guest)
	if v.NeedsDisk() || exists && a.Primary.Host != v.Host && (a.Mode == raftstate.Solo || replaced) {
		v.Disk = disks.Read(k.host.Config, a)
	}
	k.recordDisk(v.Disk)
	if exists && v.StartRequest == nil && len(a.Spec.StartAfter) > 0 && (v.StartBlocker() == "" || v.Resumes) {
		v.WaitReason = k.host.waitsFor(a)
	}
	v.Image = k.image(a) // after listing the processes: one that has exited has written its image by now
	v.Image.Unknown = v.Image.Unknown || filesHeld
	v.Held = filesHeld || a.Desired != raftstate.DesiredRunning && a.HasOneCopy() && disks.Reserved(k.host.Config.GuestDir(k.Guest))
	v.CopyTurn = k.copyTurn(v, procs)
	p := reconcile.Decide(v)
	if p.Boots() {
		v.WaitReason = cmp.Or(k.host.BootHold(a), restartDelay(a, time.Since(k.booted)))
		p = reconcile.Decide(v)
	}
	if p.Left {
		k.startRequest = nil
	}
	spare := a.Mode == raftstate.Protected && !a.IsGone(a.Primary) && a.Primary.Host != v.Host && a.Replica.Host != v.Host // this host is not needed before a new log entry
	k.idle = exists && (p.Left || spare || a.Mode == raftstate.Stopped && a.Desired == raftstate.DesiredStopped) && len(procs) == 0 && len(p.Propose) == 0 && !p.Spawn && p.Start == nil &&
		!k.spawning && len(k.proposing) == 0 && k.startRequest == nil
	k.protected = exists && a.Mode == raftstate.Protected && !a.ShouldStop() && len(a.Gone) == 0 && !v.ShuttingDown && !k.hostShutdown &&
		len(procs) == 1 && slices.Contains(a.ProcessIDs(), procs[0].ProcessID) && len(p.Propose) == 0 && len(p.Abandon) == 0 && len(k.proposing) == 0
	k.proposeAll(ctx, p.Propose)
	k.dismiss(p, procs, a, exists)
	if !filesHeld {
		k.settlePreseed(v.PreseedAction())
	}
	k.leave(a, p.Left && k.idle)
	if exists && !filesHeld {
		k.clearImages(a)
		k.manageHotplug(a)
	}
	switch held := k.host.holdReason(k.Guest); {
	case held != "" && (p.Spawn || p.Blocked != ""):
		k.SetNote(held)
	case p.Blocked != "":
		k.SetNote(p.Blocked)
	case p.Spawn:
		k.spawn(ctx, a, p.Cold, v.Preseed, p.Resumes)
	case !p.Copy.IsZero():
		k.sendCopy(a, p.Copy, v.Pair.Remote)
	case p.Start != nil:
		k.start(ctx, *p.Start, v.Disk)
	}
	k.checkAddresses(a)
	if exists && !p.Primary.IsZero() {
		k.managePrimary(ctx, a, p.Primary, outlook.Peer)
	} else {
		k.stop = k.stop.standby(a)
	}
	if !exists && len(k.Processes()) == 0 && !k.spawning && len(k.proposing) == 0 {
		return k.host.removeGuest(k, k.last)
	}
	return false
}

// processView returns what Decide needs to know about a process.
func (k *Supervisor) processView(p *process.Process, a raftstate.Assignment, preseed bool) reconcile.Process {
	o, suits := k.stateOf(p.ProcessID), p.MatchesSpec(a.Spec)
	_, s, reported := p.LastReport()
	loaded := s.Memory != nil && s.Memory.Read
	return reconcile.Process{
		Resumes: p.Resumes, Loaded: loaded,
		Pairs: p.Supports(ipc.CapSecondCopy), UnchangedSince: s.UnchangedSince, Copy: o.copyState(a, s), Waited: o.waited(p.Ready() && (p.Resumes == 0 || loaded)),
		ProcessID: p.ProcessID, Ready: p.Ready() && (reported || a.Runs()), Cold: o.cold && suits && o.model == a.Spec.CPU.Model,
		AddressChanged: k.addressChanged(p), Outdated: (a.Mode != raftstate.Protected || preseed) && (!suits || k.outdated(p)),
	}
}

// outdated reports whether an upgrade has replaced the binary of a process that is not being synchronized.
func (k *Supervisor) outdated(p *process.Process) bool {
	_, s, _ := p.LastReport()
	return s.Mode != modeSyncing && s.Ahead == nil && k.host.Outdated(p)
}

// modeSyncing is the Status.Mode of a replica's process while it receives memory and disks.
const modeSyncing = "syncing"

// addressChanged reports whether a process started by an earlier daemon does not listen on all currently configured
// addresses.
func (k *Supervisor) addressChanged(p *process.Process) bool {
	h, _, _ := p.LastReport()
	if ours := !k.stateOf(p.ProcessID).began.IsZero(); ours || h.StreamAddress == "" {
		return false
	}
	var at []netip.Addr
	for _, a := range append([]string{h.StreamAddress}, h.ExtraStreamAddresses...) {
		if ap, err := netip.ParseAddrPort(a); err == nil {
			at = append(at, ap.Addr().Unmap())
		}
	}
	return slices.ContainsFunc(k.host.Config.ReplicationAddresses, func(text string) bool {
		a, err := netip.ParseAddr(text)
		return err == nil && !slices.Contains(at, a.Unmap())
	})
}

// recordUnfit logs an event when this host can no longer run the guest, or can again.
func (k *Supervisor) recordUnfit(why string, a raftstate.Assignment) {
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

// transition records changes of the assignment since the last pass, and drops the requests that they have settled.
func (k *Supervisor) transition(a raftstate.Assignment, exists bool) {
	if !exists {
		return
	}
	if a.Desired == raftstate.DesiredStopped {
		k.startRequest = nil // the request is withdrawn, whether or not it was carried out
		if a.Mode == raftstate.Stopped && (k.last.Desired != a.Desired || k.last.Mode != a.Mode) {
			k.starts = retries{} // the cause may be fixed by the next start
		}
	}
	if a.Desired != k.last.Desired && a.Mode == raftstate.Stopped {
		k.starts = retries{} // a failed copy does not delay a start
	}
	if a.Term != k.last.Term && k.last.Guest != "" && (a.Runs() || !a.InTerm(k.last.Term)) {
		if k.startRequest != nil && a.RanAfter(k.last.Term) {
			k.startRequest = nil // it was carried out, or the guest has run without it; the loss that it accepts applied only to the earlier state
		}
		if k.startID != "" && k.startFor.Term != a.Term {
			k.startID = ""
		}
		if !slices.Contains(a.Spec.Hosts, k.host.Config.Name) {
			k.last = a
			return // the guest no longer concerns this host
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
	if !a.ShouldStop() && !k.hostShutdown && !k.HandsOver(a.Primary) && !(a.Restarts() && k.host.shuttingDown.Load()) {
		k.setForced("")
	}
	k.last = a
}

// start proposes a cold start for a ready process.
func (k *Supervisor) start(ctx context.Context, c raftstate.Command, disk reconcile.Disk) {
	if k.proposing[startKey] || c.Term < k.started || !k.starts.due(time.Now()) {
		return
	}
	if k.startID == "" || k.startFor.By != c.By || k.startFor.Term != c.Term {
		k.startID, k.startFor = consensus.NewID(), c
		if p := k.Process(c.By); p != nil && c.AcceptLoss != "" && disk.State == "inconsistent" && disk.Previous == 0 {
			p.SendKind(ipc.CommandAcceptInconsistent)
		}
	}
	c = k.startFor
	c.ID = k.startID
	k.proposing[startKey] = true
	k.propose(ctx, startKey, c)
}

// spawn starts a new process in a goroutine.
func (k *Supervisor) spawn(ctx context.Context, a raftstate.Assignment, cold, preseed bool, resumes raftstate.Term) {
	if k.spawning || !k.starts.due(time.Now()) || ctx.Err() != nil {
		return
	}
	k.spawning = true
	k.host.Tasks.Go(func() {
		p, err := k.host.spawn(a, cold || resumes != 0, preseed, resumes, k.handleProcessEvent)
		k.post(spawnResult{p, cold, a.Spec.CPU.Model, err})
	})
}

// dismiss ends unwanted processes: first by a command, and after Grace by killing them.
func (k *Supervisor) dismiss(p reconcile.Steps, procs []*process.Process, a raftstate.Assignment, exists bool) {
	for _, o := range procs {
		_, s, _ := o.LastReport()
		abandon, stray := slices.Contains(p.Abandon, o.ProcessID), slices.Contains(p.Stray, o.ProcessID)
		// It acts as the primary or drains as the loser, but no longer owns the guest.
		loser := (s.Role == ipc.RolePrimary || s.Role == ipc.RoleLoser) && exists && !(a.Runs() && a.Primary == o.ProcessID) && !a.Suspended.Writes(o.ProcessID)
		if !abandon && !loser && !stray {
			k.stateOf(o.ProcessID).unwanted = time.Time{}
			continue
		}
		state := k.stateOf(o.ProcessID)
		switch {
		case state.unwanted.IsZero():
			state.unwanted = time.Now()
			if abandon {
				o.SendKind(ipc.CommandAbandon)
			}
			if stray && !k.stop.killed.IsZero() && a.CleanStop.Term == 0 { // after a clean stop it only flushes its disks
				o.Kill() // an immediate stop was requested
			}
		case time.Since(state.unwanted) > Grace:
			k.log.Warn("killing an obsolete process that does not exit", zap.Stringer("process", o.ProcessID))
			o.Kill()
		}
	}
}

// managePrimary sends the local primary its peer, and stops the guest if it should stop.
func (k *Supervisor) managePrimary(ctx context.Context, a raftstate.Assignment, self raftstate.ProcessID, peer ipc.Peer) {
	p := k.Process(self)
	if p == nil || !p.Ready() {
		return
	}
	p.SetPeer(k.withStages(p, peer))
	if k.manageRestart(a, p) {
		return
	}
	if !a.ShouldStop() && !k.hostShutdown && !k.HandsOver(self) {
		k.stop = stopping{}
		return
	}
	k.stopGuest(ctx, a, p)
}

// handleProcessEvent receives a process's events. A proposal waits neither for the loop nor for earlier events, because
// a failover may depend on it.
func (k *Supervisor) handleProcessEvent(e any) {
	switch e := e.(type) {
	case process.Proposed:
		k.forwardProposal(e.Process, e.Command)
	case ipc.Gap:
		if a, ok := k.host.guest(k.Guest); ok {
			k.host.frames.Replay(k.host.Tasks.Context(), &a, e)
		}
	case process.Ready:
		// The loop may be blocked on a hung disk, and the process's next message may be a proposal.
		k.host.forward(e.Process)
		k.Wake()
	case process.Reported:
		select {
		case k.events <- e:
		default: // it reports again soon
		}
	default:
		k.post(e)
	}
}
