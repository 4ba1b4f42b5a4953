package pair

import (
	"cmp"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alarmrules"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Where a part fails.
const (
	onPrimary = "primary"
	onReplica = "replica"
	onWitness = "witness"
	onBoth    = "both hosts"
)

// cell is one combination of the fault table.
type cell struct {
	part, kind, place string
	lasts             time.Duration
}

// observation is what a cell did to the guest.
type observation struct {
	epochs, usual int   // a second before the fault: epochs and replies
	replies       []int // in each second of the fault
	wait          time.Duration
	alarmAfter    time.Duration // 0: no alarm named the part
	wrongAlarm    string
	decisions     map[raftstate.Kind]int
	restarts      int
	moved         bool
}

// service is the percentage of the usual replies in the worst 15 s.
func (o observation) service() int {
	const seconds = 15
	worst := 100
	for i := seconds; i <= len(o.replies); i++ {
		sum := 0
		for _, n := range o.replies[i-seconds : i] {
			sum += n
		}
		worst = min(worst, 100*sum/seconds/o.usual)
	}
	return worst
}

// second lets one pass, and returns its replies.
func (w *world) second() int {
	w.client.mu.Lock()
	w.client.replies = 0
	w.client.mu.Unlock()
	w.sleep(time.Second)
	w.client.mu.Lock()
	defer w.client.mu.Unlock()
	return w.client.replies
}

// observe injects a cell's fault, and returns when the guest is protected again.
func (w *world) observe(c cell) (o observation) {
	w.sleep(2 * time.Second)
	a, epochs := w.assignment(), w.primaryStatus().Epochs
	o.usual = w.second()
	o.epochs = int(w.primaryStatus().Epochs - epochs)
	from := w.snapshot().Index()
	f := &partFault{part: c.part, kind: c.kind, began: time.Now(), until: time.Now().Add(c.lasts)}
	f.host = map[string]string{onPrimary: a.Primary.Host, onReplica: a.Replica.Host, onWitness: witnessName}[c.place]
	w.inject(f)
	for time.Now().Before(f.until) && !w.broken() {
		o.replies = append(o.replies, w.second())
		for _, alarm := range w.degradedAlarms() {
			if f.isNamedBy(alarm) {
				o.alarmAfter = cmp.Or(o.alarmAfter, time.Since(f.began))
			} else {
				o.wrongAlarm = alarm.Text
			}
		}
	}
	w.sleep(time.Second)
	w.respite()
	w.client.replied() // ends a wait that is still open
	w.client.mu.Lock()
	o.wait = w.client.longest
	w.client.mu.Unlock()
	o.decisions, o.moved = w.decisionsAfter(from), w.assignment().PrimaryTerm != a.PrimaryTerm
	w.mu.Lock()
	o.restarts = w.counts["cold starts"] - 1
	w.mu.Unlock()
	w.resting.Store(true)
	for end := time.Now().Add(recoveryTimeout); len(w.degradedAlarms()) > 0 && !w.broken(); w.sleep(time.Second) {
		if time.Now().After(end) {
			w.violation("progress", "the alarm outlasts the fault: %s", w.degradedAlarms()[0].Text)
		}
	}
	return o
}

func (w *world) decisionsAfter(index uint64) map[raftstate.Kind]int {
	w.leader.mu.Lock()
	defer w.leader.mu.Unlock()
	all, state := map[raftstate.Kind]int{}, raftstate.NewState()
	for i, c := range w.leader.log {
		before, _ := state.Guest(guestName)
		if v := state.Apply(c, uint64(i+1)); v.Assignment.Term > before.Term && uint64(i) >= index {
			all[c.Kind]++
		}
	}
	return all
}

func (w *world) inject(f *partFault) {
	w.trace("== %s of %q: %s", f.part, f.host, f.kind)
	w.hardware.fault.Store(f)
	for _, h := range w.hosts {
		if f.host != "" && f.host != h.name {
			continue
		}
		if h.hurt.Store(true); f.part == ipc.PartCPU {
			w.undo.Go(func() { h.stall(f) })
		}
	}
}

// stall stops a host's processes, in the pattern of a fault.
func (h *host) stall(f *partFault) {
	stop, run := time.Until(f.until), time.Duration(0)
	switch f.kind {
	case slower:
		stop, run = 49500*time.Microsecond, 500*time.Microsecond
	case intermittent:
		stop, run = 60*time.Millisecond, 7*time.Millisecond
	case stallsOnce:
		stop, run = 3*time.Second, stop-3*time.Second
	}
	for ; time.Now().Before(f.until); time.Sleep(stop + run) {
		for _, p := range h.living() {
			p.stand(stop)
		}
	}
}

func (f *partFault) isNamedBy(a alarms.Alarm) bool {
	part := cmp.Or(map[string]string{stateDir: ipc.PartJournal, firstLink: ipc.PartLink, sharedLink: ipc.PartLink}[f.part], f.part)
	return a.Guest == guestName && a.Subject == part && (a.Host == f.host || f.host == "" || part == ipc.PartLink)
}

func (w *world) degradedAlarms() []alarms.Alarm {
	g := clusterview.Guest{Assignment: w.assignment()}
	for _, h := range w.hosts {
		for _, p := range h.living() {
			g.Processes = append(g.Processes, clusterview.Process{Host: h.name, ProcessInfo: peers.ProcessInfo{Status: p.status()}})
		}
	}
	all := alarmrules.Find(&clusterview.ClusterView{Guests: []clusterview.Guest{g}})
	return slices.DeleteFunc(all, func(a alarms.Alarm) bool { return a.Code != alarms.GuestDegraded })
}
