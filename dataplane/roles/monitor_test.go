package roles

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/fencing/degradation"
	"github.com/pollux-ha/pollux/replica/diskstate"
)

// Neither the guest nor replication uses the disk here.
func TestIdleStorageThatHangsIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, diskstate.Marker{})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		b.guestIO.Intercept = func(bool, degradation.Access) error { <-ctx.Done(); return nil }
		go b.Watch(ctx)
		time.Sleep(10 * time.Second)
		facts := b.Facts()
		for _, kind := range []string{ipc.FactDegraded, ipc.FactLag} {
			if !slices.ContainsFunc(facts, func(f ipc.Fact) bool { return f.Kind == kind }) {
				t.Errorf("no fact %q: %+v", kind, facts)
			}
		}
		if !b.monitor.Impaired() {
			t.Error("the host does not count as impaired")
		}
	})
}
