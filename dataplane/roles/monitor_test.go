package roles

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/fencing/vitals"
	"github.com/pollux-ha/pollux/replica/mark"
)

// Neither the guest nor replication uses the disk here.
func TestIdleStorageThatHangsIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, mark.Mark{})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		b.guestIO.Intercept = func(bool, vitals.Access) error { <-ctx.Done(); return nil }
		go b.Watch(ctx)
		time.Sleep(10 * time.Second)
		facts := b.Facts()
		for _, kind := range []string{link.FactDegraded, link.FactLag} {
			if !slices.ContainsFunc(facts, func(f link.Fact) bool { return f.Kind == kind }) {
				t.Errorf("no fact %q: %+v", kind, facts)
			}
		}
		if !b.monitor.Impaired() {
			t.Error("the host does not count as impaired")
		}
	})
}
