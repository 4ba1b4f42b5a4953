package catalog

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/host/backups"
	"github.com/pollux-ha/pollux/cluster/judge/restorepoint"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/internal/base/fsproxy"
)

func TestDeletionIsNoLoss(t *testing.T) {
	dir, err := os.MkdirTemp("/var/tmp", "pollux-delete") // where hosts let people write
	must(t, err)
	defer os.RemoveAll(dir)
	c, ctx := newCatalog(t), t.Context()
	c.OnDamage = func(_ context.Context, p restorepoint.Point) { t.Errorf("reported: %+v", p) }
	consensustest.Guest(t, c.p.Node, "g", pact.Spec{Hosts: []string{"a"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1})
	root, err := fsproxy.OpenLocal(dir)
	must(t, err)
	set, err := backups.Begin(root, []string{"g-disk0"})
	must(t, err)
	must(t, set.Resize(0, 512))
	_, err = set.Finish(0)
	must(t, err, set.Close())

	err = c.Delete(ctx, "g", dir, 0, func() error { return os.ErrPermission })
	if left := c.List("g"); !errors.Is(err, os.ErrPermission) || len(left) != 1 || left[0].Deleting() {
		t.Fatalf("after a refused deletion: %+v, %v", left, err)
	}
	must(t, c.Delete(ctx, "g", dir, 0, func() error {
		c.Publish(ctx, "g", dir)
		must(t, os.RemoveAll(dir))
		if c.Publish(ctx, "g", dir); len(c.List("g")) > 0 {
			t.Errorf("a scan during the deletion lists %+v", c.List("g"))
		}
		return nil
	}))
}
