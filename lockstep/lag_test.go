package lockstep

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A guest whose replica can't keep up goes on without it after its time, over Raft, and is protected again later.
func TestSlowReplicaIsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.protect()
		// Set while it runs, and effective at once.
		b.h.commit(raftstate.Command{Kind: raftstate.SetSlow, Guest: "g", ID: "slow", Term: b.h.now().Term, DropReplicaMS: 1000})
		b.r.setKeep(true)
		from := time.Now()
		b.m.send("someone waits")
		b.until("it leaves without an acknowledgement", func() bool { return slices.Contains(b.m.left(), "someone waits") })
		if took := time.Since(from); took < time.Second || took > 2*time.Second {
			t.Errorf("after %v", took)
		}
		if !b.asked(raftstate.GoSolo) || b.h.now().Mode != raftstate.Solo {
			t.Errorf("asked %v", b.h.kinds)
		}
		b.r.setKeep(false)
		b.until("the lag is reported", func() bool {
			s := b.status()
			return s.Mode == "solo" && strings.Contains(s.Detail, "could not keep up")
		})
		time.Sleep(minLagBackoff / 2)
		if s := b.status(); s.Mode != "solo" {
			t.Errorf("called again at once: %s", s.Mode)
		}
		time.Sleep(minLagBackoff)
		b.untilMode("protected")
		b.close()
	})
}

// Otherwise the guest waits, as long as the replica acknowledges anything.
func TestSlowReplicaThrottles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.protect()
		for range 10 {
			b.r.setKeep(true)
			b.m.send("someone waits")
			time.Sleep(time.Second)
			b.r.setKeep(false)
		}
		b.until("all has left", func() bool { return len(b.m.left()) >= 10 })
		if b.asked(raftstate.GoSolo) {
			t.Errorf("asked %v", b.h.kinds)
		}
		b.close()
	})
}

// Each further time the replica is left alone for longer; one that has kept up for long begins anew.
func TestRest(t *testing.T) {
	var s replicaLag
	s.setHost("b")
	now, last := time.Hour, time.Duration(0)
	for range 10 {
		s.drop(now)
		if rest := s.until - now; rest < last || rest > maxLagBackoff || s.backoffReason(now) == "" || s.backoffReason(s.until) != "" {
			t.Errorf("rests for %v after %v", rest, last)
		} else {
			last = rest
		}
		until := s.until
		if s.setHost(""); s.until != until {
			t.Error("it is called because its process has gone")
		}
		if s.setHost("b"); s.until != until {
			t.Error("it is called because it has another process")
		}
		now = s.until + time.Minute
	}
	if last != maxLagBackoff {
		t.Errorf("rests for %v in the end", last)
	}
	now += 3 * maxLagBackoff
	if s.drop(now); s.until-now != minLagBackoff {
		t.Errorf("after a long time without a fault it backs off for %v", s.until-now)
	}
	// Waiting for less than half of the time never adds up.
	s = replicaLag{updatedAt: now}
	for i := range 10000 {
		now += 25 * time.Millisecond
		if waited := s.count(now, i%5 < 2); waited > time.Second {
			t.Fatalf("has waited for %v", waited)
		}
	}
}

// Another host is called at once.
func TestRestIsOfOneHost(t *testing.T) {
	s := replicaLag{host: "b"}
	s.drop(time.Hour)
	if s.setHost("c"); s.backoffReason(time.Hour) != "" {
		t.Error("c waits because b was slow")
	}
}

// A replica that an operator releases is not called again at once, and what it held leaves: another host gets its place.
func TestReplicaIsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.protect()
		from := time.Now()
		b.e.Release()
		b.until("the guest goes on alone", func() bool { return b.h.now().Mode == raftstate.Solo })
		b.m.send("nobody holds this")
		b.until("it leaves", func() bool { return slices.Contains(b.m.left(), "nobody holds this") })
		if s := b.status(); !strings.Contains(s.Detail, "was released") {
			t.Errorf("the status is %q", s.Detail)
		}
		b.e.Release() // it has none any more
		b.untilMode("protected")
		if took := time.Since(from); took < releaseBackoff {
			t.Errorf("called again after %v", took)
		}
		b.close()
	})
}

// The process that replaces a released replica, as in a renewal, does not wait out its backoff.
func TestSuccessorOfAReleasedReplica(t *testing.T) {
	old := raftstate.ProcessID{Host: "b", Incarnation: 1}
	s := replicaLag{until: releaseBackoff, why: "released", released: old}
	for _, p := range []raftstate.ProcessID{old, {}} {
		if s.setProcess(p); s.backoffReason(0) == "" {
			t.Errorf("%v ends the backoff", p)
		}
	}
	if s.setProcess(raftstate.ProcessID{Host: "b", Incarnation: 2}); s.backoffReason(0) != "" {
		t.Error("a new process waits")
	}
}
