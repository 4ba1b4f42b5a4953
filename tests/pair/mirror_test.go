package pair

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// changeTo returns when the guest has been in a mode for a while.
func (w *world) changeTo(mode raftstate.OutputMode) {
	w.setMode(mode)
	w.respite()
	w.sleep(silence)
}

// expect checks who runs the guest, by how much the term has risen since an assignment, and how often the guest has restarted.
func (w *world) expect(since raftstate.Assignment, primary raftstate.ProcessID, terms raftstate.Term, restarts int) {
	w.mu.Lock()
	got := w.counts["restarts"]
	w.mu.Unlock()
	if a := w.assignment(); a.Primary != primary || a.Term != since.Term+terms || got != restarts {
		w.violation("mirror", "%v runs the guest in term %d after %d restarts; want %v, term %d and %d", a.Primary, a.Term, got, primary, since.Term+terms, restarts)
	}
}

// The primary's host fails while a new replica gets the memory.
func TestRestartDuringMemoryCopy(t *testing.T) {
	inBothModes(t, func(w *world, replica *process) {
		replica.host.killAll()
		for end := time.Now().Add(time.Minute); !w.assignment().Mirrored && time.Now().Before(end); {
			time.Sleep(50 * time.Microsecond)
		}
		a := w.assignment()
		w.hosts[a.Primary.Host].killAll()
		w.untilRestart()
		w.expect(a, a.Replica, 1, 1)
	})
}

// Each change takes one term, so the guest is never solo. The switchover of a mirrored guest is live.
func TestModeChangesKeepTheReplica(t *testing.T) {
	inBothModes(t, func(w *world, _ *process) {
		a := w.assignment()
		for _, mode := range []raftstate.OutputMode{raftstate.Mirror, w.mode, raftstate.Mirror} {
			w.changeTo(mode)
		}
		w.expect(a, a.Primary, 3, 0)
		w.process(a.Primary).switchover()
		w.sleep(time.Second)
		w.expect(a, a.Replica, 6, 0)
	})
}

func TestLinkFailureRestartsNothing(t *testing.T) {
	inBothModes(t, func(w *world, _ *process) {
		w.changeTo(raftstate.Mirror)
		for ways := range 3 {
			a := w.assignment()
			w.cut(time.Second, ways)
			w.sleep(time.Second)
			w.respite()
			w.expect(a, a.Primary, 2, 0)
			w.sleep(silence)
		}
	})
}

func (w *world) untilRestart() {
	w.until("the guest restarts", func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.counts["restarts"] > 0
	})
}

// whileMirrored runs a script on a mirrored guest with the default restart delay.
func whileMirrored(t *testing.T, script func(*world, raftstate.Assignment)) {
	t.Helper()
	t.Setenv("TMPDIR", "/dev/shm")
	s := newStage(t)
	s.quiet = true
	w := s.run(t, 1, []incident{{kind: "script", after: silence, script: func(w *world) { w.changeTo(raftstate.Mirror); script(w, w.assignment()) }}}, false)
	if w.failed != nil {
		t.Errorf("%s: %s\n%s", w.failed.rule, w.failed.what, w.traceTail(60))
	}
}

func TestStalledPrimaryKeepsItsMirroredGuest(t *testing.T) {
	for _, stall := range []time.Duration{500 * time.Millisecond, raftstate.DefaultRestartDelay - silence} {
		whileMirrored(t, func(w *world, a raftstate.Assignment) {
			w.process(a.Primary).stand(stall)
			w.until("the term rises", func() bool { return w.assignment().Term > a.Term })
			w.respite()
			w.expect(a, a.Primary, 2, 0)
		})
	}
}

func TestWhenAMirrorRestarts(t *testing.T) {
	for want, fault := range map[time.Duration]func(*process){
		0:                             func(p *process) { p.host.killAll() },
		raftstate.DefaultRestartDelay: func(p *process) { p.stand(raftstate.DefaultRestartDelay + time.Second) },
	} {
		whileMirrored(t, func(w *world, a raftstate.Assignment) {
			began := time.Now()
			fault(w.process(a.Primary))
			w.untilRestart()
			if took := time.Since(began); took < want || took > want+time.Second/2 {
				w.violation("mirror", "the restart began after %v, want %v", took, want)
			}
		})
	}
}

// The mirror survives without its daemon, and may have unflushed writes that the primary has lost. In the end the disks must be equal.
func TestStartBesideAnUnreachableMirror(t *testing.T) {
	whileMirrored(t, func(w *world, a raftstate.Assignment) {
		w.hosts[a.Replica.Host].away.Store(true)
		w.hosts[a.Primary.Host].alone.Store(true)
		w.losePower(incident{host: a.Primary.Host, n: 1, long: silence})
		w.until("the term rises", func() bool { return w.assignment().Term > a.Term })
		if now := w.assignment(); now.Primary.Host != a.Primary.Host || now.Rewound != 0 {
			w.violation("mirror", "want a start from the current disks, got %+v", now)
		}
		w.hosts[a.Replica.Host].away.Store(false)
	})
}

// The mirror still has memory, and in lockstep a run with disk writes that are in no epoch. The isolated primary runs on.
func TestRestartRightAfterDropMemory(t *testing.T) {
	inBothModes(t, func(w *world, replica *process) {
		w.shortenRestartDelay()
		w.untilRunIsAhead(replica)
		a := w.assignment()
		isolated := w.hosts[a.Primary.Host]
		isolated.behind.Store(true)
		w.cut(2*time.Second, 0)
		w.commit(raftstate.Command{Kind: raftstate.DropMemory, Guest: guestName, Term: a.Term, By: a.Primary}, nil)
		w.untilRestart()
		w.expect(a, a.Replica, 2, 1)
		isolated.behind.Store(false)
	})
}

func TestMirrorForgetsDamagedPages(t *testing.T) {
	inBothModes(t, func(w *world, replica *process) {
		w.changeTo(raftstate.Mirror)
		a := w.assignment()
		replica.roles.Side().MarkPageLost(1)
		w.sleep(silence)
		seen := w.lastSeen()
		w.until("the guest's output reaches clients", func() bool { return w.lastSeen() != seen })
		w.expect(a, a.Primary, 0, 0)
	})
}

// The stream moves to the second link at each point of a memory copy. The guest is idle, so no later write hides a page
// that was not resent.
func TestStreamMovesDuringMemoryCopy(t *testing.T) {
	t.Setenv("TMPDIR", "/dev/shm")
	s := newStage(t)
	s.quiet, s.setUp = true, func(w *world) { w.twoLinks = true }
	moved := 0
	for n := range 12 {
		var a raftstate.Assignment
		first, last := incident{kind: "mode", n: 1}, incident{kind: "link fails in a copy", after: silence, long: time.Duration(n) * time.Millisecond}
		if n%2 == 0 { // without that incident one epoch takes all pages, so the one that is lost is the last
			first, last.kind, last.script = incident{kind: "script", script: (*world).toggleMode}, "script", loseCopiedPages
		}
		w := s.run(t, uint64(n), []incident{
			first,
			{kind: "script", after: time.Second / 2, script: func(w *world) { a = w.assignment(); w.resting.Store(true) }},
			last,
		}, false)
		if w.failed != nil {
			t.Fatalf("run %d: %s: %s\n%s", n, w.failed.rule, w.failed.what, w.traceTail(60))
		}
		if w.counts["repairs logged"] > 0 { // the scrub can be quicker than the final comparison
			t.Fatalf("run %d: the scrub had to repair the copy\n%s", n, w.traceTail(60))
		}
		if w.assignment().Term == a.Term+1 { // a move can also fail on late messages, and go through solo
			moved += w.counts["memory copies interrupted"]
		}
	}
	if moved < 3 {
		t.Errorf("only %d streams have moved during a copy", moved)
	}
}

// loseCopiedPages starts a memory copy and breaks the link after the pages were sent, and before the mirror has read any.
func loseCopiedPages(w *world) {
	w.process(w.assignment().Replica).stand(silence / 4)
	w.setMode(w.mode)
	if w.sleep(silence / 5); w.copiesMemory() {
		w.count("memory copies interrupted")
	}
	w.net.breakLink(w.usedLink())
}
