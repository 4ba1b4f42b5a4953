package quorum

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// TestALatecomerVotes: a voter is replaced while another one is cut off, and then the leader is lost. The new voter has
// all that was committed and needs the vote of the member that never learned of it.
func TestALatecomerVotes(t *testing.T) {
	try(t, "the leader keeps its lead until the new voter is there", func() bool { return latecomer(t) })
}

// latecomer is one attempt; false: the leader has lost its lead before it could replace the voter.
func latecomer(t *testing.T) bool {
	t.Helper()
	c, err := newCluster(1, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	a, b, w := c.voters[0], c.voters[1], c.voters[2]
	if err := w.crash(); err != nil {
		t.Fatal(err)
	}
	old := w.serverID()
	w.blank()
	if err := w.start(); err != nil {
		t.Fatal(err)
	}
	var first, late *voter
	try(t, "the old one is out, and both others know", func() bool {
		for _, v := range []*voter{a, b} {
			if r, _ := v.up(); r.State() == raft.Leader && change(r, r.RemoveServer(old, 0, time.Second)) == nil {
				first = v
			}
		}
		return first != nil && servers(a) == 2 && servers(b) == 2
	})
	if late = a; first == a {
		late = b
	}
	for _, o := range []*voter{first, w} {
		c.n.set(late.addr(), o.addr(), true)
		c.n.set(o.addr(), late.addr(), true)
	}
	l, _ := first.up()
	if change(l, l.AddVoter(w.serverID(), w.addr(), 0, time.Second)) != nil {
		return false
	}
	if err := first.crash(); err != nil {
		t.Fatal(err)
	}
	if servers(late) != 2 {
		t.Fatal("the latecomer has learned of the new voter")
	}
	c.n.heal()
	try(t, "the new voter leads with the vote of the latecomer", func() bool {
		r, _ := w.up()
		return r.State() == raft.Leader && propose(t, r, raftstate.Command{Kind: raftstate.Create, Guest: guestName, ID: "create", Spec: spec()})
	})
	if err := c.r.err(); err != nil {
		t.Error(err)
	}
	return true
}

// servers is how many there are by what a voter knows.
func servers(v *voter) int {
	r, _ := v.up()
	f := r.GetConfiguration()
	if f.Error() != nil {
		return 0
	}
	return len(f.Configuration().Servers)
}

func try(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for limit := time.Now().Add(hangLimit); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(limit) {
			t.Fatalf("timed out waiting for: %s", what)
		}
	}
}
