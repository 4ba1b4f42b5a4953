package sim

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const proposeTimeout = time.Second

// raft models Raft by its contract: commands are late, lost, duplicated, or of unknown outcome; those that are
// committed are totally ordered, and each node's log follows at its own pace. Without a majority nothing is committed,
// and the proposer does not learn the outcome.
type raft struct {
	w       *World
	state   *raftstate.State
	index   uint64
	log     []logged // all that was ever committed
	without time.Duration
}

// logged is an entry that has changed an assignment: at which index of the guest's history.
type logged struct {
	guest *guest
	at    int
}

func newRaft(w *World) *raft { return &raft{w: w, state: raftstate.NewState()} }

// stalled reports whether there is no majority now.
func (r *raft) stalled() bool { return r.without > r.w.now }

// propose forwards a command for a node. The answer may be nil, for an unknown outcome, or never come.
func (r *raft) propose(n *node, c raftstate.Command, answer func(*raftstate.Verdict)) {
	w := r.w
	if n.mute {
		w.after(proposeTimeout, func() { answer(nil) })
		return
	}
	delay := w.raftDelay()
	if w.disturbed(calmLost, 25) {
		w.tracef("raft     loses %s of %s", c.Kind, n.name)
		w.after(proposeTimeout, func() { answer(nil) })
		return
	}
	unknown := w.disturbed(calmLost, 12)
	if r.stalled() {
		// A leader without a majority has it in its log: the next one may have that entry, or not.
		if w.one(2) {
			w.after(r.without-w.now+delay, func() { r.commit(c) })
		}
		w.after(proposeTimeout, func() { answer(nil) })
		return
	}
	w.after(delay, func() {
		v := r.commit(c)
		if unknown || n.deaf {
			w.after(proposeTimeout, func() { answer(nil) })
			return
		}
		w.after(w.raftDelay(), func() { answer(&v) })
	})
	for w.disturbed(calmDouble, 8) {
		w.after(w.upTo(3*time.Second), func() { r.commit(c) })
	}
}

// commit applies a command.
func (r *raft) commit(c raftstate.Command) raftstate.Verdict {
	w := r.w
	i := slices.IndexFunc(w.guests, func(g *guest) bool { return g.name == c.Guest })
	g := w.guests[i]
	var before raftstate.Assignment
	if len(g.history) > 0 {
		before = *g.truth()
	}
	r.index++
	v := w.mutant.apply(r, c, before)
	w.Stats.Events++
	if p := w.processes[c.By]; p != nil {
		p.confirmed = w.now
	}
	if w.tracing && (v.Applied && c.Kind != raftstate.Confirm || !v.Applied && c.Term == before.Term) {
		w.tracef("raft     %s of guest %s by %s in term %d: %s", c.Kind, g.name, c.By.Host, c.Term, outcome(v))
	}
	if !v.Applied {
		return v
	}
	after, _ := r.state.Guest(g.name)
	if same(&before, &after) {
		return v
	}
	g.history = append(g.history, after)
	w.Stats.applied(c.Kind)
	if after.Term != before.Term {
		if w.tracing {
			w.tracef("raft     guest %s, term %d: %s, primary %s, replica %s, base %d", g.name, after.Term, after.Mode, short(after.Primary), short(after.Replica), after.Base)
		}
		g.checks.committed(c, before, after)
	}
	if c.Kind == raftstate.SetHosts {
		g.checks.left(before, after)
	}
	r.log = append(r.log, logged{g, len(g.history) - 1})
	at := len(r.log)
	for _, n := range w.nodes {
		if n != nil {
			w.after(w.logLag(), func() { n.applied(at) })
		}
	}
	return v
}

// same reports whether a command has left an assignment unchanged.
func same(a, b *raftstate.Assignment) bool {
	return a.Guest == b.Guest && a.Term == b.Term && a.Mode == b.Mode && a.Primary == b.Primary && a.Replica == b.Replica && a.Base == b.Base && a.BaseTerm == b.BaseTerm &&
		a.CleanStop == b.CleanStop && a.CurrentDisk == b.CurrentDisk && slices.Equal(a.Unproven, b.Unproven) && a.PrimaryTerm == b.PrimaryTerm && slices.Equal(a.Gone, b.Gone) && a.Rewound == b.Rewound && a.Desired == b.Desired && a.Spec.Mode == b.Spec.Mode &&
		slices.Equal(a.Spec.Hosts, b.Spec.Hosts) && slices.Equal(a.Suspended.Hosts, b.Suspended.Hosts) && slices.Equal(a.Suspended.Writing, b.Suspended.Writing)
}

func outcome(v raftstate.Verdict) string {
	if v.Applied {
		return "applied"
	}
	return "refused: " + v.Reason
}
