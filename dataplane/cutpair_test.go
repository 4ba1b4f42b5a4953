package dataplane

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// TestCutLinkOfAPair: an operator's command cuts the link between a guest's hosts. One of them continues alone. Once
// the link works, they are a pair again.
func TestCutLinkOfAPair(t *testing.T) {
	t.Run("primary wins", func(t *testing.T) { cutLink(t, processA) })
	t.Run("replica wins", func(t *testing.T) { cutLink(t, processB) })
}

func cutLink(t *testing.T, wins raftstate.ProcessID) {
	r, a, b, certs := pairUp(t)
	r.until("a knows that it is protected", func(raftstate.Assignment) bool { return a.status.Mode == "protected" })
	cutFor := func(seconds float64) {
		t.Helper()
		f := &ipc.LinkFault{Link: ipc.AllLinks, Kind: ipc.LinkCut, Seconds: seconds}
		if err := a.conn.Send(ipc.Message{Command: &ipc.Command{Kind: ipc.CommandLinkFault, LinkFault: f}}); err != nil {
			t.Fatal(err)
		}
	}
	winner, loser, next := a, b, processB
	if wins == processB {
		winner, loser, next = b, a, raftstate.ProcessID{Host: "a", Incarnation: 0xa2}
	}
	muteLoser := func(mute bool) {
		r.mu.Lock()
		defer r.mu.Unlock()
		loser.mute = mute
	}
	muteLoser(true)
	cutFor(600)
	got := r.until("one of them goes on alone", func(x raftstate.Assignment) bool { return x.Mode == raftstate.Solo })
	if got.Primary != wins {
		t.Fatalf("%v is the primary, want %v", got.Primary, wins)
	}
	muteLoser(false)
	a.awaitLogged(t, ipc.CommandLinkFault, "outcome", ipc.LinkCut)
	if winner == b {
		a.exited(t, ipc.ExitReplaced) // and the fault with it
	}
	loser.drain() // output that it was entitled to send before
	if r.ask(a, b) != winner {
		t.Fatal("the loser answered")
	}
	if winner == a {
		cutFor(1e-9) // ends the one before
	} else {
		r.launch(next, a.dir, certs["a"])
	}
	r.until("protected again", func(x raftstate.Assignment) bool { return x.Mode == raftstate.Protected && x.Replica == next })
	if r.ask(winner) != winner {
		t.Error("the guest is gone")
	}
}
