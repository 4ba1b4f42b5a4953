package dataplane

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
)

// TestCutLinkOfAPair: the link between both hosts of a guest is cut by an operator's order. One of them goes on alone; once the
// link is good, both are a pair again.
func TestCutLinkOfAPair(t *testing.T) {
	t.Run("primary wins", func(t *testing.T) { cutLink(t, partyA) })
	t.Run("replica wins", func(t *testing.T) { cutLink(t, partyB) })
}

func cutLink(t *testing.T, wins pact.Party) {
	r, a, b, certs := pairUp(t)
	r.until("a knows that it is protected", func(pact.Assignment) bool { return a.status.Mode == "protected" })
	order := func(seconds float64) {
		t.Helper()
		f := &link.LinkFault{Link: link.AllLinks, Kind: link.LinkCut, Seconds: seconds}
		if err := a.conn.Send(link.Message{Order: &link.Order{Kind: link.OrderLinkFault, LinkFault: f}}); err != nil {
			t.Fatal(err)
		}
	}
	winner, loser, next := a, b, partyB
	if wins == partyB {
		winner, loser, next = b, a, pact.Party{Host: "a", Incarnation: 0xa2}
	}
	muteLoser := func(mute bool) {
		r.mu.Lock()
		defer r.mu.Unlock()
		loser.mute = mute
	}
	muteLoser(true)
	order(600)
	got := r.until("one of them goes on alone", func(x pact.Assignment) bool { return x.Mode == pact.Solo })
	if got.Primary != wins {
		t.Fatalf("%v is the primary, want %v", got.Primary, wins)
	}
	muteLoser(false)
	a.awaitLogged(t, link.OrderLinkFault, "outcome", link.LinkCut)
	if winner == b {
		a.exited(t, link.ExitReplaced) // and the fault with it
	}
	loser.drain() // what it was entitled to say before
	if r.ask(a, b) != winner {
		t.Fatal("the loser answered")
	}
	if winner == a {
		order(1e-9) // ends the one before
	} else {
		r.launch(next, a.dir, certs["a"])
	}
	r.until("protected again", func(x pact.Assignment) bool { return x.Mode == pact.Protected && x.Replica == next })
	if r.ask(winner) != winner {
		t.Error("the guest is gone")
	}
}
