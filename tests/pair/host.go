package pair

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/storage/blockfile"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

const (
	pollInterval = 250 * time.Millisecond
	grace        = 15 * time.Second // for processes that are not wanted, as a daemon has it
	backoff      = 200 * time.Millisecond
)

// host is one with its daemon. Its state is what its own log has applied.
type host struct {
	w    *world
	name string

	up             atomic.Bool  // it has power, and its daemon runs
	member         atomic.Bool  // it may hold a replica
	behind         atomic.Bool  // its log does not grow
	away           atomic.Bool  // its daemon does not run
	mutes          atomic.Bool  // its event log can't be written
	hurt           atomic.Bool  // something of its own has been broken: memory, disks, event log
	startRequested atomic.Bool  // an operator wants the guest to start from its disks
	alone          atomic.Bool  // it no longer leaves a restart to the mirror
	older          atomic.Bool  // the entries that its log lacks are gone: it gets a snapshot
	fsync          atomic.Int64 // how long an fsync of a journal takes
	nudged         chan struct{}

	mu       sync.Mutex
	disks    *shim.Volume
	state    *raftstate.State
	procs    []*process
	spawning bool
	notUntil time.Time
	dark     time.Duration // after a loss of power

	// Of the supervisor alone.
	sentPeers  map[raftstate.ProcessID]ipc.Peer
	unwanted   map[raftstate.ProcessID]time.Time
	starting   raftstate.Command
	last       raftstate.Assignment
	marks      marks
	evacuation diagnosis.Planner
}

// marks caches the markers beside the host's disks as last read. They are read again after any operation on its disks:
// all reads go through the kernel and back, and a daemon polls far more often than anything changes.
type marks struct {
	volume     *shim.Volume
	operations int
	created    uint64 // of the guest
	disk       reconcile.Disk
}

func (m *marks) read(volume *shim.Volume, a raftstate.Assignment) reconcile.Disk {
	if n, _ := volume.Operations(0); volume != m.volume || n != m.operations || a.Created != m.created || m.disk.ReadError != "" {
		*m = marks{volume, n, a.Created, disks.Read(configOf(volume), a)}
	}
	return m.disk
}

func (h *host) isUp() bool { return h.up.Load() && !h.volume().Off() }

func (h *host) volume() *shim.Volume {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.disks
}

func configOf(disks *shim.Volume) *config.Config { return &config.Config{StateDir: disks.Path()} }

func (h *host) living() []*process {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.procs)
}

// idle reports whether no process runs or is being started.
func (h *host) idle() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.procs) == 0 && !h.spawning
}

func (h *host) ended(p *process, code int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.procs = slices.DeleteFunc(h.procs, func(o *process) bool { return o == p })
	if code == ipc.ExitFailed {
		h.notUntil = time.Now().Add(backoff)
	}
	h.nudge()
}

func (h *host) nudge() {
	select {
	case h.nudged <- struct{}{}:
	default:
	}
}

// run is the daemon: it applies the log, notifies its processes, and supervises the guest.
func (h *host) run() {
	d := h.w.dice("daemon "+h.name, 0)
	for {
		t := time.NewTimer(pollInterval)
		select {
		case <-h.w.over:
			t.Stop()
			return
		case <-h.nudged:
			t.Stop()
			time.Sleep(d.duration(2 * time.Millisecond))
		case <-t.C:
		}
		if h.volume().Off() {
			h.lost(d)
			continue
		}
		if hw := h.w.hardware; h.up.Load() && !h.away.Load() && hw.reachLeader(h.name, d) && hw.use(h.name, stateDir, flushTime) == nil {
			h.follow()
			h.supervise(d)
		}
	}
}

// follow applies the log's entries, and notifies the processes of each.
func (h *host) follow() {
	if h.older.Load() && !h.behind.Load() {
		h.older.Store(false)
		h.mu.Lock()
		h.state = h.w.snapshot()
		h.mu.Unlock()
		h.notify()
	}
	for !h.behind.Load() {
		c, index, ok := h.w.entry(h.state.Index())
		if !ok {
			return
		}
		h.mu.Lock()
		h.state.Apply(c, index)
		h.mu.Unlock()
		h.notify()
	}
}

// notify sends the assignment to the processes.
func (h *host) notify() {
	if a, ok := h.state.Guest(guestName); ok {
		if a.Restarts() && h.w.seed%2 == 0 {
			a.Spec.StartAfter = []string{"another"} // see CommandBoot in supervise
		}
		for _, p := range h.living() {
			p.inbox <- ipc.Message{Assignment: &a}
		}
	}
}

// supervise is one reconcile pass of the supervisor.
func (h *host) supervise(d *dice) {
	a, exists := h.state.Guest(guestName)
	if h.behind.Load() {
		return
	}
	if exists && h.last.Guest != "" && a.Created != h.last.Created {
		a, exists = h.last, false // the one before has to go first
	}
	if exists {
		if a.Runs() && a.Term != h.last.Term || a.Desired == raftstate.DesiredStopped {
			h.startRequested.Store(false) // it has been carried out, or the guest runs without it
		}
		h.last = a
	}
	v := reconcile.View{Host: h.name, Guest: a, Exists: exists, Chosen: h.w.chosen(a) == h.name, MirrorOverdue: h.alone.Load()}
	if h.startRequested.Load() {
		v.StartRequest = &reconcile.StartRequest{Loss: "whatever it is", Operator: "operator", Inconsistent: true}
	}
	procs := h.living()
	for _, p := range procs {
		v.Processes = append(v.Processes, reconcile.Process{ProcessID: p.processID, Ready: true, Cold: p.cold && !p.used()})
	}
	volume := h.volume()
	if v.NeedsDisk() {
		v.Disk = h.marks.read(volume, a)
	}
	h.seePair(&v, procs)
	todo := reconcile.Decide(v)
	if volume != h.volume() || volume.Off() {
		return // what it has read is nothing
	}
	for _, c := range todo.Propose {
		h.w.commit(c, h)
	}
	for _, p := range procs {
		switch since, known := h.unwanted[p.processID]; {
		case slices.Contains(todo.Abandon, p.processID) && !known:
			h.unwanted[p.processID] = time.Now()
			p.roles.Side().Step(replicafsm.Abandon{})
		case !slices.Contains(todo.Abandon, p.processID) && !slices.Contains(todo.Stray, p.processID):
			delete(h.unwanted, p.processID)
		case !known:
			h.unwanted[p.processID] = time.Now()
		case time.Since(since) > grace && !exists:
			// A primary does not learn that its guest was deleted if a snapshot has replaced the entries that record
			// it. The daemon kills it.
			h.killAll()
			return
		case time.Since(since) > grace && !h.w.hardware.broken(h.name):
			h.w.violation("progress", "%v does not end though it is not wanted", p)
			return
		}
	}
	if !exists && h.idle() && h.last.Guest != "" && !volume.Broken() {
		err := disks.SetAside(configOf(volume), guestName, h.last.Created)
		if blockfile.IsNoSpace(err) {
			return // and polls again
		}
		if err != nil && !volume.Off() {
			h.w.violation("start", "%s can't put away a deleted guest: %v", h.name, err)
		}
		h.last = raftstate.Assignment{}
		h.nudge()
		return
	}
	h.mu.Lock()
	may := !h.spawning && time.Now().After(h.notUntil)
	if todo.Spawn && may && exists {
		h.spawning = true
		h.w.undo.Go(func() { h.spawn(a, todo.Cold) })
	}
	h.mu.Unlock()
	if c := todo.Start; c != nil && may {
		if h.starting.By != c.By || h.starting.Term != c.Term {
			h.starting = *c
			h.starting.ID = h.w.id()
			if p := h.w.process(c.By); p != nil && c.AcceptLoss != "" {
				p.roles.Accept(diskstate.Inconsistent)
			}
		}
		h.w.commit(h.starting, h)
	}
	for _, p := range procs {
		if p.processID != a.Primary || !a.Runs() {
			continue
		}
		if e := p.roles.Engine(); e != nil && a.Desired == raftstate.DesiredStopped && !p.dead() && !p.frozen() {
			e.PowerOff(raftstate.CausePoweroff, "its power button was pressed")
		}
		if h.w.hardware != nil {
			h.relieve(a, p)
		}
		if p.roles.Side().AwaitsBoot() && d.n(2) == 0 {
			p.inbox <- ipc.Message{Command: &ipc.Command{Kind: ipc.CommandBoot}}
		}
		if peer := h.w.peerOf(a); !peer.Same(h.sentPeers[p.processID]) {
			h.sentPeers[p.processID] = peer
			p.inbox <- ipc.Message{Peer: &peer}
		}
	}
}

// spawn is the daemon's, beside its loop.
func (h *host) spawn(a raftstate.Assignment, cold bool) {
	processID := raftstate.ProcessID{Host: h.name, Incarnation: h.w.incarnation()}
	volume := h.volume()
	cfg := configOf(volume)
	dir := cfg.GuestDir(a.Guest)
	err := disks.Prepare(cfg, a)
	var p *process
	if err == nil {
		p, err = h.start(a, processID, volume, disks.Paths(dir, a.Spec), disks.Journal(dir), cold)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.spawning = false
	if err == nil && (volume.Off() || volume != h.disks) { // the host's end was the process's
		go p.kill(true)
		return
	}
	if err != nil {
		h.notUntil = time.Now().Add(backoff)
		if !volume.Off() && !volume.Broken() && !blockfile.IsNoSpace(err) && !h.w.hardware.broken(h.name) {
			h.w.violation("start", "%s can't start a process: %v", h.name, err)
		}
		return
	}
	h.w.joins(p)
	h.procs = append(h.procs, p)
	now := a
	if b, ok := h.state.Guest(guestName); ok {
		now = b
	}
	p.inbox <- ipc.Message{Assignment: &now}
	h.nudge()
}

// lost is the end of a loss of power: the host comes back with what its disks have kept.
func (h *host) lost(d *dice) {
	h.mu.Lock()
	disks, dark := h.disks, h.dark
	h.mu.Unlock()
	h.up.Store(false)
	_, last := disks.Operations(8)
	h.w.trace("%s has lost its power, after%s", h.name, last)
	for _, p := range h.living() {
		p.kill(true)
	}
	d.mu.Lock()
	left := disks.Lose(shim.Chance(d.r))
	d.mu.Unlock()
	h.w.losesPower(h)
	h.mu.Lock()
	h.disks = left
	h.mu.Unlock()
	h.w.wait(dark)
	h.up.Store(true)
	h.w.trace("%s is back", h.name)
	h.nudge()
}

// killAll ends the host's processes by force.
func (h *host) killAll() {
	procs := h.living()
	for _, p := range procs {
		h.w.trace("%v is killed", p)
		p.killed.Store(true)
	}
	h.mu.Lock()
	if len(procs) > 0 && !h.disks.Off() {
		h.disks = h.disks.Leave()
	}
	h.mu.Unlock()
	for _, p := range procs {
		p.kill(false)
	}
}
