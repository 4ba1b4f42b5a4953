package epochs

import (
	"testing"
	"time"
)

var limits = Limits{
	InFlight: 3, DemandInFlight: 1, DirtyBudget: 1000, WriteBytes: 1 << 20, MaxEpoch: time.Second, Heartbeat: 25 * time.Millisecond,
}

// The ways of a guest in a policy's answers.
const (
	runs     = "runs on"                        // no pause is asked for
	captured = "is captured and runs on"        // in a pause
	stops    = "is captured and stands still"   // the same, for the last time
	stands   = "stands still without a capture" // in a pause, or it does already
	released = "goes on without a capture"      // after it has stood still
)

// live asks the policy as the engine does, and makes of the answers what the engine, the machine and the core make of them.
func live(p *Policy, f Facts) string {
	stood := p.StaysPaused()
	switch {
	case !p.NeedsPause(f) && stood:
		return stands
	case !p.PauseAsked():
		return runs
	case p.Paused(f):
		last := p.Mode() != Run
		p.Captured(f, &Capture{Number: f.Acked + 1})
		if last {
			p.SetMode(Pause) // as the core does
		}
		if f.Held, f.Written = false, 0; !p.Resumes(f) {
			return stops
		}
		return captured
	case !p.Resumes(f):
		return stands
	case stood:
		return released
	}
	return runs
}

func TestPolicy(t *testing.T) {
	const budget = 1 << 20 // of disk writes
	all := func(steps ...func(*Policy)) func(*Policy) {
		return func(p *Policy) {
			for _, s := range steps {
				s(p)
			}
		}
	}
	gathers := func(p *Policy) { p.Gather(0) }
	emits := func(d Demand) func(*Policy) { return func(p *Policy) { p.Emitted(d, 0) } }
	setsMode := func(o VCPUMode) func(*Policy) { return func(p *Policy) { p.SetMode(o) } }
	dirtied := func(pages int, f Facts) func(*Policy) {
		return func(p *Policy) { p.Measured(f, pages, time.Millisecond) }
	}
	after := func(f Facts) func(*Policy) { return func(p *Policy) { live(p, f) } }
	relieved := func(f Facts) func(*Policy) { return func(p *Policy) { p.BeginBriefRun(f) } }

	alone := Facts{Replica: Absent}
	protected := Facts{Replica: InSync, Gated: true}
	speaks := Facts{Replica: InSync, Gated: true, Held: true}
	syncing := Facts{Replica: Syncing}
	full := Facts{Replica: InSync, Gated: true, InFlight: limits.InFlight}
	syncingFull := Facts{Replica: Syncing, InFlight: limits.InFlight}
	with := func(f Facts, change func(*Facts)) Facts { change(&f); return f }
	writes := func(f Facts, bytes int) Facts { return with(f, func(f *Facts) { f.Written = bytes }) }

	for _, test := range []struct {
		guest  string
		before func(*Policy)
		facts  Facts
		then   string
	}{
		{"without a replica, whatever it does", emits(AtOnce), writes(with(alone, func(f *Facts) { f.Held = true }), 9*budget), runs},
		{"protected, with no output", nil, protected, runs},
		{"that belongs to another process from now on", emits(AtOnce), with(speaks, func(f *Facts) { f.Ended = true }), runs},

		{"that a client waits for", emits(AtOnce), speaks, captured},
		{"that a client waits for, with an epoch in flight whose acknowledgement ends the next", emits(AtOnce), with(speaks, func(f *Facts) { f.InFlight = 1 }), runs},
		{"that a client waits for, where output does not wait for the replica", emits(AtOnce), with(speaks, func(f *Facts) { f.Gated = false }), runs},
		{"that only acknowledges", all(warm, emits(Soon)), speaks, runs},
		{"that only acknowledges and has waited for company", all(warm, emits(Soon), (*Policy).HoldExpired), speaks, captured},
		{"that acknowledges and replies", all(warm, emits(Soon), emits(AtOnce)), speaks, captured},

		{"whose clients go on first", all(emits(AtOnce), gathers), speaks, runs},
		{"whose clients have gone on", all(emits(AtOnce), gathers, (*Policy).Gathered), speaks, captured},
		{"whose clients go on first, and whose stream has ended since", all(emits(AtOnce), gathers, (*Policy).StreamGone), speaks, captured},
		{"whose clients go on first, and that writes much to its disks", all(emits(AtOnce), gathers), writes(speaks, budget+1), captured},
		{"whose clients go on first, and that is handed over", all(emits(AtOnce), gathers, setsMode(HandOver)), speaks, stops},

		{"that writes to its disks", nil, writes(protected, budget), runs},
		{"that writes more to its disks than an epoch holds", nil, writes(protected, budget+1), captured},
		{"that writes to its disks what the replica does not take", nil, writes(full, 4*budget), runs},
		{"that leaves no space for disk writes", nil, writes(full, 4*budget+1), stands},
		{"that stalled for space, and the replica has caught up", after(writes(full, 4*budget+1)), writes(protected, 4*budget+1), captured},
		{"that stalled for space, and the replica is gone", after(writes(full, 4*budget+1)), writes(alone, 4*budget+1), released},

		{"whose replica is syncing, and that writes more than the link takes", nil, writes(syncingFull, 2*budget+1), stands},
		{"which has stood still for that", all(after(writes(syncingFull, 2*budget+1)), relieved(writes(syncingFull, 2*budget+1))), writes(syncingFull, 2*budget+1), released},
		{"which has run briefly then", all(after(writes(syncingFull, 2*budget+1)), relieved(writes(syncingFull, 2*budget+1)), after(writes(syncingFull, 2*budget+1)), (*Policy).EndBriefRun), writes(syncingFull, 2*budget+1), stands},
		{"which leaves no space", all(after(writes(syncingFull, 4*budget+1)), relieved(writes(syncingFull, 4*budget+1))), writes(syncingFull, 4*budget+1), stands},

		{"that dirties an epoch's pages", dirtied(1000, protected), protected, captured},
		{"that dirties fewer", dirtied(999, protected), protected, runs},
		{"that dirties what the replica does not take", dirtied(4000, full), full, runs},
		{"that dirties more than that", dirtied(4001, full), full, stands},

		{"whose replica is being synchronized", nil, syncing, runs},
		{"whose replica is syncing, when copies are ready", nil, with(syncing, func(f *Facts) { f.Replica = SyncPending }), captured},

		{"that the core stops", setsMode(Pause), protected, stands},
		{"that the core stops, without a replica", setsMode(Pause), alone, stands},
		{"that the core lets go on", all(setsMode(Pause), after(protected), setsMode(Run)), protected, captured},
		{"that the core lets go on without a replica", all(setsMode(Pause), after(alone), setsMode(Run)), alone, released},
		{"that ends", setsMode(Finish), protected, stops},
		{"that is handed over", setsMode(HandOver), protected, stops},
		{"that is handed over, with as many epochs in flight as may be", setsMode(HandOver), full, runs},
		{"for which an epoch is requested", (*Policy).End, protected, captured},

		{"with a page that can't be read", all((*Policy).End, (*Policy).Unreadable), protected, runs},
		{"with a page that has been repaired", all((*Policy).End, (*Policy).Unreadable, (*Policy).Readable), protected, captured},
		{"with a page that can't be read, a heartbeat later", all((*Policy).End, (*Policy).Unreadable, func(p *Policy) { p.Tick(protected) }), protected, captured},
		{"whose replica has lost pages, with as many epochs in flight as may be", (*Policy).Resend, full, captured},
	} {
		p := New(limits, 0)
		if test.before != nil {
			test.before(&p)
		}
		if got := live(&p, test.facts); got != test.then {
			t.Errorf("a guest %s: %s, not: %s", test.guest, got, test.then)
		}
	}
}

// warm has output wait ten milliseconds for its epochs.
func warm(p *Policy) { p.delay = 10 * time.Millisecond }

// An epoch that no output waits for ends by its age.
func TestAge(t *testing.T) {
	protected := Facts{Replica: InSync, Gated: true}
	syncing := Facts{Replica: Syncing}
	for _, test := range []struct {
		guest string
		facts Facts
		spoke bool // in the epoch before
		dirty int
		age   time.Duration // that ends the epoch; 0: none does
	}{
		{"that does nothing", protected, false, 0, 0},
		{"that does next to nothing", protected, false, fewPages, 10 * time.Second},
		{"that works", protected, false, fewPages + 1, time.Second},
		{"that has just spoken", protected, true, fewPages + 1, 100 * time.Millisecond},
		{"that writes to a disk", Facts{Replica: InSync, Gated: true, Written: 1}, false, 0, time.Second},
		{"whose replica is being synchronized", syncing, false, 1, 25 * time.Millisecond},
		{"without a replica", Facts{}, false, 5000, 0},
	} {
		ends := func(age time.Duration) bool {
			p := New(limits, 0)
			p.Captured(test.facts, &Capture{Number: 1, At: time.Hour, HasFrames: test.spoke})
			p.Measured(test.facts, test.dirty, time.Hour+age)
			return p.wanted
		}
		if test.age == 0 {
			if ends(24 * time.Hour) {
				t.Errorf("the epoch of a guest %s ends", test.guest)
			}
			continue
		}
		if ends(test.age-1) || !ends(test.age) {
			t.Errorf("the epoch of a guest %s does not end after %v", test.guest, test.age)
		}
	}
}

// Acknowledgements wait for company as long as output waits for its epoch anyway, and longer where a reply is expected.
func TestHoldTimeout(t *testing.T) {
	for _, test := range []struct {
		demand      Demand
		delay, want time.Duration
	}{
		{AtOnce, time.Millisecond, 0},
		{Soon, 0, 0}, // nothing is known of how long output waits
		{Soon, time.Millisecond, time.Millisecond},
		{Soon, time.Second, 10 * time.Millisecond},
		{WithReply, time.Millisecond, 8 * time.Millisecond},
		{WithReply, time.Second, 100 * time.Millisecond},
	} {
		p := New(limits, 0)
		p.delay = test.delay
		if got := p.Emitted(test.demand, time.Hour); got != test.want || p.urgent != (test.want == 0) {
			t.Errorf("demand %d after a delay of %v: %v, urgent %v", test.demand, test.delay, got, p.urgent)
		}
	}
	p := New(limits, 0)
	warm(&p)
	if p.Emitted(WithReply, 0) == 0 || p.Emitted(Soon, 0) != 10*time.Millisecond {
		t.Error("the more urgent of two does not count")
	}
	if p.Emitted(WithReply, 0) != 0 || p.Emitted(Soon, time.Millisecond) != 0 {
		t.Error("one that may wait longer puts the others off")
	}
	p.Captured(Facts{Gated: true}, &Capture{Number: 1})
	if p.HoldExpired(); p.urgent {
		t.Error("the hold timeout of an epoch that has ended ends the next")
	}
}

func TestHowLongRepliesAreGathered(t *testing.T) {
	const pollInterval = time.Millisecond
	for _, test := range []struct {
		name    string
		oneCPU  bool
		replies time.Duration // keep coming for so long
		want    time.Duration
	}{
		{"no client asks again", true, 0, 2 * pollInterval},
		{"the clients stop", true, 4 * pollInterval, 5 * pollInterval},
		{"they never do", true, time.Hour, maxSoonDelay},
		{"several CPUs, and no client asks again", false, 0, pollInterval},
		{"several vCPUs, and the clients never stop", false, time.Hour, gatherEpochs * pollInterval},
	} {
		p := New(Limits{SingleCPU: test.oneCPU}, 0)
		p.delay = pollInterval
		var now time.Duration
		for wait := p.Gather(now); wait > 0; wait = p.StillGathers(now) {
			if now += wait; now <= test.replies {
				p.Emitted(AtOnce, now)
			}
		}
		if now != test.want || p.Gathering() {
			t.Errorf("%s: for %v, want %v; still gathering: %t", test.name, now, test.want, p.Gathering())
		}
	}
}

// A hundred database clients need longer than maxSoonDelay, and dirty more than the budget.
func TestManyClientsShareAnEpoch(t *testing.T) {
	l := Limits{InFlight: 3, DemandInFlight: 1, DirtyBudget: 4096, MaxEpoch: 100 * time.Millisecond, SingleCPU: true}
	for pagesPerPoll, want := range map[int]time.Duration{100: l.MaxEpoch, l.DirtyBudget: 4 * maxSoonDelay} {
		p, f := New(l, 0), Facts{Replica: InSync, Gated: true, Held: true}
		p.Captured(f, &Capture{HasFrames: true})
		p.Acknowledged(8*maxSoonDelay, 0)
		var now time.Duration
		wait := p.Gather(now)
		p.Emitted(Soon, now)
		for dirty := pagesPerPoll; !p.NeedsPause(f); dirty += pagesPerPoll {
			p.Emitted(AtOnce, now)
			now += wait
			p.HoldExpired()
			p.Measured(f, dirty, now)
			wait = p.StillGathers(now)
		}
		if now != want {
			t.Errorf("%d pages every %v: the epoch ends after %v, want %v", pagesPerPoll, maxSoonDelay, now, want)
		}
	}
}

func TestLockstepEpochsGetOlderAndLarger(t *testing.T) {
	for _, c := range []struct {
		age   time.Duration
		dirty int
		ends  bool
	}{{time.Second, 1999, false}, {comparedAges * time.Second, 999, true}, {time.Millisecond, 2000, true}} {
		p := New(Limits{InFlight: 3, DirtyBudget: 1000, MaxEpoch: time.Second}, 0)
		f := Facts{Replica: InSync, Gated: true, Compared: true}
		if p.Measured(f, c.dirty, c.age); p.NeedsPause(f) != c.ends {
			t.Errorf("want %+v", c)
		}
	}
}
