package consensus

import (
	"context"
	"errors"
	"testing"
	"time"
)

// forgotten is a future of the library's that is answered once ready is closed.
type forgotten struct{ ready chan struct{} }

func (f forgotten) Error() error  { <-f.ready; return nil }
func (f forgotten) Index() uint64 { return 0 }

func TestNoCallerWaitsForTheLibraryForever(t *testing.T) {
	f := forgotten{make(chan struct{})}
	defer close(f.ready)
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if err := awaitFuture(ctx, f); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("no answer: %v", err)
	}
}

// A change of the configuration that the library has forgotten to count a voter for is committed with the next entry: so
// there is one.
func TestAnEntryFollowsAChange(t *testing.T) {
	a := founder(t, newNetwork(), "a")
	eventually(t, "a leads", a.node.Current)
	f := forgotten{make(chan struct{})}
	last := a.node.raft.LastIndex()
	go func() {
		defer close(f.ready)
		for end := time.Now().Add(limit); a.node.raft.LastIndex() == last && time.Now().Before(end); {
			time.Sleep(time.Millisecond)
		}
	}()
	if !a.node.awaitConfigChange(t.Context(), "add", "x", f) || a.node.raft.LastIndex() == last {
		t.Error("nothing follows the change")
	}
}
