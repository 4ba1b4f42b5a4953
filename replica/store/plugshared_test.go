package store

import (
	"testing"

	"github.com/pollux-ha/pollux/tests/loopdev"
)

func TestHotPluggedDiskHasTheSharedLimit(t *testing.T) {
	cfg := config(loopdev.Mount(t, "xfs", 400<<20))
	if d, err := open(t, cfg).Attach(newFile(t, cfg, ""), diskBytes, 3); err != nil || !d.shared.enabled {
		t.Errorf("copy-on-write is not limited: %v", err)
	}
}
