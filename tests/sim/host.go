package sim

import (
	"slices"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// host is a machine as far as one guest is concerned: its copy of the guest's disk, its processes, and the
// daemon's supervisor, which is a model of cluster/host/supervisor.
type host struct {
	*node
	g *guest

	seen     int // index into the guest's history that this machine's log has come to; -1: nothing
	noted    raftstate.Term
	disk     disk
	saved    saved
	unusable raftstate.Term // the suspension whose image a process could not read

	procs           []*process
	asking          map[string]bool
	saying          map[aim]bool
	unwanted        map[raftstate.ProcessID]time.Duration
	startID         string
	startFor        raftstate.Command
	started         raftstate.Term
	exitedIn        raftstate.Term // see mirrorOverdue
	exitedAt        time.Duration
	spawning        bool
	remoteProcesses []remoteProcess // as last reported by the other host's daemon
	startRequest    *reconcile.StartRequest
	vain            []time.Duration // when processes were abandoned that had never done anything
}

// remoteProcess is a process of the other host, as far as it is known here.
type remoteProcess struct {
	processID      raftstate.ProcessID
	role           ipc.Role
	unchangedSince raftstate.Term
}

func newHost(g *guest, n *node) *host {
	h := &host{
		node: n, g: g, seen: -1,
		asking: map[string]bool{}, saying: map[aim]bool{}, unwanted: map[raftstate.ProcessID]time.Duration{},
	}
	n.hosts = append(n.hosts, h)
	return h
}

func (h *host) other() *host { return h.g.hosts[1-h.index] }

func (h *host) works() bool { return h.on && h.daemonUp && h.current && h.seen >= 0 }

// newest is the newest assignment that this host's log has applied.
func (h *host) newest() *raftstate.Assignment { return &h.g.history[h.seen] }

// forget is what a restart of the daemon does.
func (h *host) forget() {
	clear(h.asking)
	clear(h.saying)
	clear(h.unwanted)
	h.startID, h.spawning, h.remoteProcesses, h.startRequest = "", false, nil, nil
}

// forward sends a process the newest assignment, and none of those in between.
func (h *host) forward(p *process) {
	if !h.works() {
		return
	}
	life := h.life
	p.after(h.w.small(), func() {
		if h.life == life && h.seen >= 0 {
			p.assigned(h.newest()) // the newest: messages stay in order
		}
	})
}

// ask passes a process's question on to Raft.
func (h *host) ask(p *process, c raftstate.Command) {
	if !h.on || !h.daemonUp || h.asking[c.ID] {
		return
	}
	if h.asking[c.ID] = true; c.Suspend { // as the supervisor's classifySuspend
		c.SuspendEpoch, c.FinalEpoch = c.FinalEpoch, 0
	}
	life := h.life
	h.w.raft.propose(h.node, c, func(v *raftstate.Verdict) {
		if h.life != life {
			return
		}
		delete(h.asking, c.ID)
		p.after(h.w.small(), func() {
			if h.life == life {
				p.answered(c.ID, v)
			}
		})
		h.w.after(h.w.small(), h.supervise)
	})
}

// ended is called when a process exits.
func (h *host) ended(p *process) {
	h.procs = slices.DeleteFunc(h.procs, func(o *process) bool { return o == p })
	h.w.after(h.w.small(), h.supervise)
}

func (h *host) spawn(cold bool, resumes raftstate.Term) {
	if h.spawning {
		return
	}
	h.spawning = true
	life := h.life
	h.w.after(20*time.Millisecond+h.w.upTo(100*time.Millisecond), func() {
		if h.life != life || !h.on || h.disk.owner != nil {
			if h.life == life {
				h.spawning = false
			}
			return
		}
		h.spawning = false
		p := newProcess(h, cold)
		h.procs = append(h.procs, p)
		if resumes != 0 {
			p.load(resumes)
		}
		if h.w.tracing {
			h.w.tracef("%s        starts process %s of guest %s", h.name, short(p.processID), h.g.name)
		}
		h.forward(p)
		h.supervise()
		h.reportRemoteProcess()
	})
}

// report proposes what only this host can report.
func (h *host) report(key aim, c raftstate.Command, then func(*raftstate.Verdict)) {
	if h.saying[key] {
		return
	}
	h.saying[key] = true
	life := h.life
	h.w.raft.propose(h.node, c, func(v *raftstate.Verdict) {
		if h.life != life {
			return
		}
		// A refused one would be refused again at once.
		h.w.after(pollInterval, func() {
			if h.life == life {
				delete(h.saying, key)
			}
		})
		if then != nil {
			then(v)
		}
		h.supervise()
	})
}

func (h *host) newID() string {
	h.w.ids++
	return h.name + "-d" + strconv.Itoa(h.w.ids)
}

// supervise compares the actual state with the desired state.
func (h *host) supervise() {
	if !h.works() {
		return
	}
	a := h.newest()
	if before := h.noted; a.Term != before {
		h.noted = a.Term
		h.events.note(h.w, nil, line{kind: lineRole, guest: h.g, term: a.Term})
		if h.startRequest != nil && a.RanAfter(before) && (a.Primary.Host == h.name || !h.w.mutant.staleRequest) {
			h.startRequest = nil // carried out, or what it was given for has passed
		}
	}
	h.follow(a)
}

// reportRemoteProcess reports this host's processes to the other host's daemon. Such messages are delayed, lost and
// reordered.
func (h *host) reportRemoteProcess() {
	if !h.on || !h.daemonUp || h.w.disturbed(calmLost, 8) {
		return
	}
	var own []remoteProcess
	for _, p := range h.procs {
		own = append(own, remoteProcess{p.processID, p.role(), h.unchangedSince()})
	}
	delay := h.w.latency()
	if h.w.disturbed(calmBusy, 6) {
		delay += h.w.upTo(600 * time.Millisecond)
	}
	h.w.after(delay, func() {
		o := h.other()
		if o.on && o.daemonUp && h.w.linkUp(h.node, o.node) {
			o.remoteProcesses = own
			o.supervise()
		}
	})
}

func (h *host) process(p raftstate.ProcessID) *process {
	for _, o := range h.procs {
		if o.processID == p {
			return o
		}
	}
	return nil
}
