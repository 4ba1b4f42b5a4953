package consensus

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestCopiesShareAVerdict(t *testing.T) {
	for name, c := range map[string]struct {
		first     error  // how the first submission ends
		signature string // of the three that come meanwhile
		entries   uint64
	}{
		"copies":                 {nil, "one", 1},
		"the first way breaks":   {ErrUnknown, "one", 2},
		"the same, from another": {nil, "two", 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var all verdictCache
				var entries atomic.Uint64
				propose := func(signature string, decided <-chan struct{}, end error, want uint64) {
					v, err := all.submitOnce(t.Context(), pki.Signed{Body: []byte("entry"), Signature: []byte(signature)}, func() (raftstate.Verdict, error) {
						index := entries.Add(1)
						<-decided
						return raftstate.Verdict{Index: index}, end
					})
					if v.Index != want || !errors.Is(err, end) {
						t.Errorf("the verdict on entry %d, want %d: %v", v.Index, want, err)
					}
				}
				first, later := make(chan struct{}), make(chan struct{})
				go propose("one", first, c.first, 1)
				synctest.Wait()
				for range 3 {
					go propose(c.signature, later, nil, c.entries)
				}
				synctest.Wait()
				close(first)
				synctest.Wait()
				close(later)
				synctest.Wait()
				propose(c.signature, later, nil, c.entries)
				time.Sleep(2 * verdictTTL) // of the test's own clock
				propose(c.signature, later, nil, c.entries+1)
			})
		})
	}
}

func TestASlowLeaderLogsAProposalOnce(t *testing.T) {
	t.Parallel()
	a := founder(t, newNetwork(), "a")
	a.must(create("c1"))
	eventually(t, "a has caught up", a.node.Current)
	s, err := a.id.Sign(purposePropose, mustEncode(t, entry{Command: &raftstate.Command{Kind: raftstate.Start, Guest: "g", ID: "s1", By: pa}}))
	if err != nil {
		t.Fatal(err)
	}
	var once sync.Once
	a.mu.Lock()
	a.onApply = func(g raftstate.Assignment) { // the entry is in the log, and has no verdict yet
		if !g.Runs() {
			return
		}
		once.Do(func() {
			ended, end := context.WithCancel(t.Context())
			end()
			if _, err := a.node.applyAsLeader(ended, s); !errors.Is(err, ErrUnknown) {
				t.Errorf("a copy that does not wait: %v", err)
			}
		})
	}
	a.mu.Unlock()
	v, err := a.node.applyAsLeader(t.Context(), s)
	if err != nil || !v.Applied {
		t.Fatalf("%+v %v", v, err)
	}
	last := a.must(raftstate.Command{Kind: raftstate.SetDesired, ID: "d1", Desired: raftstate.DesiredRunning}).Index
	for i := v.Index + 1; i < last; i++ {
		var l raft.Log
		if err := a.node.store.GetLog(i, &l); err != nil || bytes.Equal(l.Data, s.Body) {
			t.Errorf("entry %d repeats entry %d (%v)", i, v.Index, err)
		}
	}
}
