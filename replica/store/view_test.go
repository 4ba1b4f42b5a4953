package store

import (
	"bytes"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/pollux-ha/pollux/storage/cbt"
)

func newView(t testing.TB, s *Store, memory int64, reserve uint64) *View {
	ctx, abort := context.WithCancelCause(t.Context())
	o := ViewOptions{Abort: abort, Memory: new(atomic.Int64), Reserve: func(uint64) uint64 { return reserve }}
	o.Memory.Store(memory)
	return s.NewView(ctx, o)
}

// Views of different ages, in memory and spilled, are read during unaligned writes, discards and a backup.
func TestViewsKeepTheirContent(t *testing.T) {
	const size = 40*cbt.BlockBytes + 512
	x, random := newTracked(t, 20), rand.New(rand.NewPCG(1, 2))
	scribble := func() error {
		for range 30 {
			at := random.Int64N(size)
			if n := 1 + random.Int64N(1<<random.IntN(19)); random.IntN(3) == 0 {
				x.must(x.disk().Zero(at, n, true))
			} else {
				x.write(at, n)
			}
		}
		return nil
	}
	var checks []func()
	for _, memory := range []int64{0, 100 << 10, 1 << 30} {
		want, v := x.disk().content(cbt.Damage{Bytes: size}), newView(t, x.s, memory, 0)
		v.BeginNow()
		checks = append(checks, func() {
			const step = 70001
			got, p, sums := make([]byte, size), v.Disks[0], new(cbt.Sums)
			err := p.Sums(0, sums, func() {})
			for at := p.NextData(0); at < size && err == nil; at = p.NextData(at + step) {
				_, err = p.ReadAt(got[at:min(at+step, size)], at)
			}
			if err != nil || !bytes.Equal(got, want) {
				t.Errorf("the view with %d bytes of memory has changed: %v", memory, err)
			}
			for block := range int64(size / cbt.BlockBytes) {
				if *sums.At(block) != cbt.SumOf(want[block*cbt.BlockBytes:][:cbt.BlockBytes]) {
					t.Errorf("the checksum of block %d has changed", block)
				}
			}
		})
		var readers sync.WaitGroup
		for _, check := range checks {
			readers.Go(check)
		}
		scribble()
		readers.Wait()
	}
	_, err := x.try(BackupOptions{After: scribble})
	x.must(err)
	for _, check := range checks {
		check()
	}
}

func TestViewSpillsOnlyOverwrittenData(t *testing.T) {
	const blocks = 64
	x := newTracked(t, blocks)
	v := newView(t, x.s, 0, 0)
	v.BeginNow()
	for block := range int64(blocks) {
		x.write(block*cbt.BlockBytes, page)
		x.write(1<<30+block*cbt.BlockBytes, cbt.BlockBytes)
	}
	x.must(x.disk().Zero(1<<30, trackedBytes-1<<30, true)) // fstrim
	x.must(context.Cause(v.ctx))
	info, err := v.Disks[0].saved.files[inFile].Stat()
	x.must(err)
	if used := info.Sys().(*syscall.Stat_t).Blocks * 512; used > 2*blocks*page {
		t.Errorf("%d bytes were spilled for %d pages", used, blocks)
	}
	v.Disks[0].saved.limits.Reserve = func(uint64) uint64 { return math.MaxUint64 }
	if x.write(1<<40, page); v.ctx.Err() == nil {
		t.Error("the view keeps space that the growing disk needs")
	}
}

func TestViewEndsAtTheReserve(t *testing.T) {
	x := newTracked(t, 2)
	starved, other := newView(t, x.s, page, math.MaxUint64), newView(t, x.s, page, 0)
	x.must(errors.Join(starved.Begin()(), other.Begin()()))
	read := func(v *View) error { _, err := v.Disks[0].ReadAt(make([]byte, page), cbt.BlockBytes); return err }
	x.write(0, page)
	x.must(read(starved))
	x.write(cbt.BlockBytes, page)
	if err := read(starved); err == nil || !strings.Contains(err.Error(), "free up disk space") {
		t.Errorf("a read of what could not be saved: %v", err)
	}
	x.must(read(other))
	starved.Close()
	other.Close()
	if other.BeginNow(); read(other) == nil || len(x.disk().activeViews()) > 0 {
		t.Error("a closed view lives on")
	}
}

func TestDiskDoesNotExposeItsFile(t *testing.T) {
	for _, name := range []string{"Write", "WriteString", "ReadFrom", "Truncate", "Fd", "SyscallConn"} {
		if _, has := reflect.TypeFor[*Disk]().MethodByName(name); has {
			t.Errorf("Disk.%s bypasses change tracking", name)
		}
	}
}
