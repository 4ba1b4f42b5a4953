package pair

import (
	"bytes"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// raft is the log by its contract: commands in one order, the same for all.
type raft struct {
	mu    sync.Mutex
	log   []raftstate.Command // from index 1 on
	state *raftstate.State
}

// entry is the one after an index.
func (w *world) entry(after uint64) (c raftstate.Command, index uint64, ok bool) {
	r := &w.leader
	r.mu.Lock()
	defer r.mu.Unlock()
	if after >= uint64(len(r.log)) {
		return c, 0, false
	}
	return r.log[after], after + 1, true
}

// snapshot returns the state as sent to a member that lacks entries.
func (w *world) snapshot() *raftstate.State {
	r := &w.leader
	r.mu.Lock()
	defer r.mu.Unlock()
	b, err := r.state.Snapshot()
	if err != nil {
		w.violation("snapshot", "%v", err)
		return r.state
	}
	s, err := raftstate.Restore(b)
	if err != nil {
		w.violation("snapshot", "%v", err)
		return r.state
	}
	return s
}

// sameStates compares what the hosts have made of the log.
func (w *world) sameStates() {
	want, err := w.snapshot().Snapshot()
	if err != nil {
		w.violation("snapshot", "%v", err)
		return
	}
	for _, name := range w.names {
		h := w.hosts[name]
		h.mu.Lock()
		got, err := h.state.Snapshot()
		index := h.state.Index()
		h.mu.Unlock()
		if err != nil || index == w.leader.state.Index() && !bytes.Equal(want, got) {
			w.violation("same state", "%s has another state than the leader at index %d:\n%s\n%s", name, index, got, want)
		}
	}
}

// commit puts a command into the log. by is the host that proposes it; nil: an operator.
func (w *world) commit(c raftstate.Command, by *host) (v raftstate.Verdict, ok bool) {
	if w.mute.Load() || by != nil && (!by.isUp() || by.behind.Load() || by.away.Load()) {
		return v, false
	}
	if c.ID == "" {
		c.ID = w.id()
	}
	r := &w.leader
	r.mu.Lock()
	r.log = append(r.log, c)
	before, _ := r.state.Guest(guestName)
	v = r.state.Apply(c, uint64(len(r.log)))
	after := v.Assignment
	if v.Applied {
		w.decided(c, before, after) // under the lock, because the checks depend on the order of the log
	}
	r.mu.Unlock()
	if c.Kind != raftstate.Confirm && c.Kind != raftstate.Mark || !v.Applied {
		w.trace("%s by %s%d in term %d (epoch %d): %s -> term %d %s, primary %s%d, replica %s%d", string(c.Kind), c.By.Host, uint64(c.By.Incarnation), uint64(c.Term), uint64(c.Epoch),
			refusal(v), uint64(after.Term), string(after.Mode), after.Primary.Host, uint64(after.Primary.Incarnation), after.Replica.Host, uint64(after.Replica.Incarnation))
	}
	if c.Kind == raftstate.Surrender && by != nil && !by.hurt.Load() {
		w.violation("fault", "nothing of %s has failed, and it gives the guest away: %s", by.name, c.Reason)
	}
	for _, name := range w.names {
		w.hosts[name].nudge()
	}
	return v, true
}

func refusal(v raftstate.Verdict) string {
	if v.Applied {
		return "applied"
	}
	return "refused, " + v.Reason
}

// propose is the way of a process's question through its daemon to Raft, and of the answer back.
func (w *world) propose(p *process, c raftstate.Command) {
	d := w.dice("proposal "+c.ID, uint64(time.Since(w.start)))
	time.Sleep(d.duration(2 * time.Millisecond))
	p.thawed()
	if p.dead() || !p.host.up.Load() || p.host.away.Load() {
		return
	}
	answer := ipc.Answer{ID: c.ID, Unknown: "no answer in time"}
	lost := d.n(25) == 0 && !w.quiet || !w.hardware.reachLeader(p.host.name, d)
	if !lost {
		if v, ok := w.commit(c, p.host); ok {
			answer = ipc.Answer{ID: c.ID, Verdict: &v}
		} else {
			lost = true
		}
	}
	if lost {
		time.Sleep(d.duration(100 * time.Millisecond))
		if d.n(2) == 0 { // it was committed after all, perhaps after its proposer's end
			w.commit(c, p.host)
		}
	}
	time.Sleep(d.duration(2 * time.Millisecond))
	if !p.dead() && !p.host.away.Load() {
		p.inbox <- ipc.Message{Answer: &answer}
	}
}
