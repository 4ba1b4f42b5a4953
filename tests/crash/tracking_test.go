package crash

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/cbt/cbttest"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// The first idleBlocks of the disk are written only before the first backup.
const idleBlocks, trackedBlocks = 2, 7

// trackedHost has a disk and its backup chain.
type trackedHost struct {
	*store.Store
	chain cbttest.Image
}

func (h *trackedHost) open(dir string) error {
	cfg := storeConfig(dir)
	cfg.Disks, cfg.RegionBytes = cfg.Disks[:1], cbt.BlockBytes
	cfg.Disks[0].Size = trackedBlocks * cbt.BlockBytes
	s, err := store.Open(context.Background(), cfg)
	if err == nil {
		h.Store = s
	}
	return err
}

// readsIdle notes whether a backup has read a block that never changed.
type readsIdle struct {
	cbttest.Image
	idle bool
}

func (r *readsIdle) Data(data []byte, offset int64) error {
	r.idle = r.idle || offset < idleBlocks*cbt.BlockBytes
	return r.Image.Data(data, offset)
}

func (h *trackedHost) backUp() (readIdle bool, err error) {
	next := &readsIdle{Image: cbttest.Image{Blocks: maps.Clone(h.chain.Blocks)}}
	scanned, err := h.Backup(context.Background(), []store.Target{next}, store.BackupOptions{Baseline: next.Baseline})
	if err == nil && scanned.Mismatches > 0 {
		err = cbt.MismatchError(scanned.Mismatches)
	}
	if err == nil {
		h.chain = next.Image
	}
	return next.idle, err
}

// life is that of a replica that takes over, restarts cleanly and runs the guest again, with backups in between.
func (h *trackedHost) life(dir string) []func() error {
	var epoch raftstate.Epoch
	data := func() []byte { epoch++; return bytes.Repeat([]byte{byte(epoch)}, 512) }
	mirror := func(block int64) func() error {
		return func() error {
			r, err := h.Reserve([]checkpoint.DiskWrite{{Offset: block * cbt.BlockBytes, Data: data()}}, false)
			if err == nil {
				h.Commit(r, 1, epoch, false)
				err = h.Applied()()
			}
			return err
		}
	}
	write := func(block int64) func() error {
		return func() error { _, err := h.Disks()[0].WriteAt(data(), block*cbt.BlockBytes); return err }
	}
	backUp := func() error { _, err := h.backUp(); return err }
	return []func() error{
		backUp, mirror(2), func() error { h.TakeBase(checkpoint.BaseID{2}); return nil }, mirror(4), backUp, mirror(4),
		h.Flush, write(6), func() error { h.Record().Begin(checkpoint.BaseID{3}); return nil }, write(2),
		func() error { return h.Record().Commit(checkpoint.BaseID{3}) }, backUp,
		func() error { return h.Disks()[0].Zero(4*cbt.BlockBytes, cbt.BlockBytes, true) },
		h.Close, func() error { return h.open(dir) }, write(6), backUp, write(2),
	}
}

// After a power loss at any operation, the next incremental backup is right. Once there was a backup, it also does not
// fall back to reading everything.
func TestTrackingSurvivesEveryPowerLoss(t *testing.T) {
	fs, dir := shim.Mount(t)
	random := rand.New(rand.NewPCG(4, 8))
	for cut, complete := 1, false; !complete; cut++ {
		for _, loss := range []shim.Loss{shim.Nothing, shim.Everything, shim.Chance(random)} {
			v, h := fs.NewVolume(dir), &trackedHost{}
			enabled := h.liveUntil(t, v, cut)
			complete = !v.Off()
			_, story := v.Operations(12)
			left := v.Lose(loss)
			h.Close()
			if err := h.recover(left.Path(), enabled); err != nil {
				t.Fatalf("power lost after operation %d: %v\n%s", cut, err, story)
			}
			left.Remove()
		}
		if complete {
			t.Logf("%d operations", cut-1)
		}
	}
}

// liveUntil cuts the power after a number of operations, and reports whether the first backup was complete by then.
func (h *trackedHost) liveUntil(t *testing.T, v *shim.Volume, cut int) (enabled bool) {
	if err := h.open(v.Path()); err != nil {
		t.Fatal(err)
	}
	for block := range int64(trackedBlocks) {
		if _, err := h.Disks()[0].WriteAt([]byte("initial"), block*cbt.BlockBytes); err != nil {
			t.Fatal(err)
		}
	}
	h.TakeBase(checkpoint.BaseID{1})
	v.CutAfter(cut)
	for _, step := range h.life(v.Path()) {
		if err := step(); v.Off() {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		enabled = true
	}
	return enabled
}

func (h *trackedHost) recover(dir string, enabled bool) error {
	if err := h.open(dir); err != nil {
		return err
	}
	defer h.Close()
	readIdle, err := h.backUp()
	want, unread := cbttest.Of(h.Disks()[0])
	if err = errors.Join(err, unread); err == nil && (!h.chain.Equal(want) || enabled && readIdle) {
		err = fmt.Errorf("the backup matches the disk: %t; the tracking was lost: %t", h.chain.Equal(want), readIdle)
	}
	return err
}

// A power loss can keep appended checksums but not the file's new size. They must not reappear when the file grows: a stale
// checksum makes an outdated copy look like the good one.
func TestLostChecksumsStayLost(t *testing.T) {
	fs, dir := shim.Mount(t)
	random := rand.New(rand.NewPCG(4, 9))
	for try := range 40 {
		v, h := fs.NewVolume(dir), &trackedHost{}
		h.openAndWrite(t, v, "old", 0, 1, 6)
		h.TakeBase(checkpoint.BaseID{1})
		h.Scrub(0, 0, 2*cbt.BlockBytes, nil)
		left := v.Lose(shim.Chance(random))
		h.Close()
		h.openAndWrite(t, left, "new", 1)
		h.Scrub(0, 6*cbt.BlockBytes, cbt.BlockBytes, nil)
		h.Scrub(0, 0, 2*cbt.BlockBytes, nil)
		if damage := h.Disks()[0].Damage(); len(damage) > 0 {
			t.Errorf("try %d: a write of the guest counts as damage: %v", try, damage)
		}
		h.Close()
		left.Remove()
	}
}

func (h *trackedHost) openAndWrite(t *testing.T, v *shim.Volume, text string, blocks ...int64) {
	t.Helper()
	if err := h.open(v.Path()); err != nil {
		t.Fatal(err)
	}
	for _, block := range blocks {
		if _, err := h.Disks()[0].WriteAt([]byte(text), block*cbt.BlockBytes); err != nil {
			t.Fatal(err)
		}
	}
}
