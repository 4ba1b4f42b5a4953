package consensus

import (
	"bytes"
	"io"
	"testing"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestWhoMayQuarantineAHost(t *testing.T) {
	a, w := pki.Peer{Name: "a", Role: pki.RoleHost}, pki.Peer{Name: "w", Role: pki.RoleWitness}
	out := func(kind raftstate.Kind, by, operator string) raftstate.Command {
		return raftstate.Command{Kind: kind, Out: raftstate.QuarantineFlapping, By: raftstate.ProcessID{Host: by}, Other: raftstate.ProcessID{Host: "b"}, Operator: operator}
	}
	for i, c := range []struct {
		who pki.Peer
		cmd raftstate.Command
		may bool
	}{
		{a, out(raftstate.QuarantineHost, "a", ""), true},
		{w, out(raftstate.QuarantineHost, "w", ""), true},
		{a, out(raftstate.QuarantineHost, "c", ""), false},
		{w, out(raftstate.QuarantineHost, "a", "op"), false},
		{a, out(raftstate.Readmit, "a", ""), true}, // whether it is its to end, the Raft state decides
		{a, out(raftstate.Readmit, "c", ""), false},
		{w, out(raftstate.Readmit, "", "op"), true},
	} {
		if err := checkProposer(c.who, c.cmd); (err == nil) != c.may {
			t.Errorf("%d: %s by %s for %s: %v", i, c.cmd.Kind, c.who.Name, c.cmd.By.Host, err)
		}
	}
}

func TestWhoIsKeptOutIsInTheSnapshot(t *testing.T) {
	f := newFSM()
	b, err := encodeEntry(entry{Command: &raftstate.Command{Kind: raftstate.QuarantineHost, ID: "1", Out: raftstate.QuarantineFlapping, By: raftstate.ProcessID{Host: "a"}, Other: raftstate.ProcessID{Host: "b"}}})
	if err != nil {
		t.Fatal(err)
	}
	if v := apply(f, 5, b); !v.Applied || len(f.quarantines()) != 1 {
		t.Fatalf("%+v %+v", v, f.quarantines())
	}
	s, err := f.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	again := newFSM()
	if err := again.Restore(io.NopCloser(bytes.NewReader(s.(snapshotBytes)))); err != nil {
		t.Fatal(err)
	}
	if o := again.quarantines(); len(o) != 1 || o[0].Host != "b" || o[0].Since != 5 {
		t.Errorf("%+v", o)
	}
}
