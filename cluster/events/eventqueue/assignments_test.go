package eventqueue

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Raft applies its log again at each start, and a snapshot has all guests. The event log gets each decision once.
func TestEachAssignmentIsRecordedOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events.jsonl")
	events := audit.OpenPatient(path, "w", audit.Limits{})
	defer events.Close()
	decision := func(index uint64, kind raftstate.Kind, guest string, term raftstate.Term) consensus.Decision {
		return consensus.Decision{Index: index, Command: raftstate.Command{Kind: kind}, After: raftstate.Assignment{Guest: guest, Term: term, Mode: raftstate.Solo}}
	}
	var want []string
	run := func(cluster string, more []string, all ...consensus.Decision) {
		t.Helper()
		want = append(want, more...)
		r := NewAssignments(cluster, zap.NewNop())
		for _, d := range all {
			r.Add(d)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		done := make(chan struct{})
		go func() { defer close(done); r.Run(ctx, events, audit.OpenHistory(path)) }()
		var got []string
		for !slices.Contains(got, want[len(want)-1]) && ctx.Err() == nil {
			time.Sleep(time.Millisecond) // a poll
			got = nil
			for e := range audit.Read(path, audit.Filter{}) {
				got = append(got, fmt.Sprint(e.Detail["index"], " ", e.Detail["change"], " ", e.Guest))
			}
		}
		cancel()
		<-done
		if !slices.Equal(got, want) {
			t.Fatalf("the log has %q, not %q", got, want)
		}
	}
	x, y := decision(3, raftstate.Start, "x", 1), decision(4, raftstate.Start, "y", 1)
	run("one", []string{"3 start x", "4 start y"}, x, y)
	run("one", []string{"7 promote x"}, x, y, decision(7, raftstate.Promote, "x", 2))
	run("one", []string{"20 snapshot y"}, decision(5, "", "x", 1), decision(20, "", "x", 2), decision(20, "", "y", 5))
	run("two", []string{"2 start x"}, decision(2, raftstate.Start, "x", 1))
}
