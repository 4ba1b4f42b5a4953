package writeintent

import (
	"errors"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
)

var (
	baseA = checkpoint.BaseID{0xa}
	baseB = checkpoint.BaseID{0xb}
)

// bed is a record on a file in memory, with a clock.
type bed struct {
	t   *testing.T
	f   *memFile
	cfg Config
	now time.Time
	*Record
}

func newBed(t *testing.T, sizes ...int64) *bed {
	b := &bed{t: t, f: &memFile{}, now: time.Unix(1e9, 0)}
	b.cfg = Config{Sizes: sizes, Now: func() time.Time { return b.now }}
	b.open()
	return b
}

func (b *bed) open() { b.Record = Open(b.f, b.cfg) }

// begin makes a base the record's.
func (b *bed) begin(id checkpoint.BaseID) {
	b.t.Helper()
	if !b.Begin(id) {
		b.t.Fatal("no new base")
	}
	if err := b.Commit(id); err != nil {
		b.t.Fatal(err)
	}
}

func (b *bed) mark(disk int, offset, n int64) {
	b.t.Helper()
	if err := b.Mark(disk, offset, n); err != nil {
		b.t.Fatal(err)
	}
}

// regions of a disk that were written since a base; nil: it is not known.
func (b *bed) regions(id checkpoint.BaseID, disk int) []int64 {
	m := b.Since(id)
	if m.Base.IsZero() {
		return nil
	}
	out := []int64{}
	for r := int64(0); r <= b.cfg.Sizes[disk]/RegionBytes; r++ {
		if m.Has(disk, r) {
			out = append(out, r)
		}
	}
	return out
}

func (b *bed) want(id checkpoint.BaseID, disk int, regions ...int64) {
	b.t.Helper()
	if got := b.regions(id, disk); !slices.Equal(got, regions) || got == nil {
		b.t.Errorf("disk %d: regions %v, want %v (%s)", disk, got, regions, b.Since(id).Why)
	}
}

// none wants no base, for a reason.
func (b *bed) none(id checkpoint.BaseID, why string) {
	b.t.Helper()
	if m := b.Since(id); !m.Base.IsZero() || !strings.Contains(m.Why, why) {
		b.t.Errorf("known: %v, why: %q, want %q", !m.Base.IsZero(), m.Why, why)
	}
}

func TestRecord(t *testing.T) {
	const big = 70 * 64 * RegionBytes // more than a sector of words
	b := newBed(t, 10*RegionBytes+512, big, 512)
	b.mark(0, 0, 512)
	if b.f.syncs != 0 {
		t.Error("a record without a base costs something")
	}
	b.none(baseA, "has just begun")
	b.begin(baseA)
	b.mark(0, 10*RegionBytes, 512)
	b.mark(1, 3*RegionBytes-1, 2)
	b.mark(1, big-1, 1)
	b.mark(2, 0, 512)
	syncs := b.f.syncs
	b.mark(1, 2*RegionBytes, RegionBytes)
	if b.f.syncs != syncs {
		t.Error("a region that is named costs something")
	}
	check := func() {
		t.Helper()
		b.want(baseA, 0, 10)
		b.want(baseA, 1, 2, 3, big/RegionBytes-1)
		b.want(baseA, 2, 0)
		b.none(baseB, "begin at different times")
	}
	check()
	b.f.lose(rand.New(rand.NewPCG(1, 1)))
	b.open()
	check()

	if !b.Begin(baseB) {
		t.Fatal("no new base")
	}
	b.mark(0, 10*RegionBytes, 512) // under way, or written again
	b.mark(0, RegionBytes, 512)
	b.want(baseA, 0, 1, 10)
	b.want(baseB, 0, 1, 10) // the peer may have it
	b.want(baseB, 1)
	if err := b.Commit(baseB); err != nil {
		t.Fatal(err)
	}
	b.open()
	b.want(baseB, 0, 1, 10)
	b.want(baseB, 1)
	b.none(baseA, "different times")

	b.Freeze("a disk has failed")
	if b.Begin(baseA) {
		t.Error("a new base on a disk that has failed")
	}
	b.want(baseB, 0, 1, 10)
}

func TestSequentialWritesSeldomWait(t *testing.T) {
	b := newBed(t, 64*RegionBytes)
	b.begin(baseA)
	syncs := b.f.syncs
	for off := int64(0); off < 64*RegionBytes; off += 1 << 20 {
		b.mark(0, off, 1<<20)
	}
	if n := b.f.syncs - syncs; n > 64/(premarkRegions+1)+2 {
		t.Errorf("%d syncs for 64 regions in a row", n)
	}
}

func TestDoubts(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(b *bed)
		why    string
	}{
		"nothing":                           {func(*bed) {}, ""},
		"written to by a process that died": {func(b *bed) { b.cfg.Written = b.now.Add(stampInterval) }, ""},
		"written to later":                  {func(b *bed) { b.cfg.Written = b.now.Add(time.Hour) }, "while no guest used it"},
		"written to after it was closed": {func(b *bed) {
			if err := b.Close(LastWrite{Written: b.now}); err != nil {
				b.t.Error(err)
			}
			b.cfg.Written = b.now.Add(time.Second)
		}, "while no guest used it"},
		"a device that has not been written since": {func(b *bed) {
			b.cfg.Devices = [16]byte{1}
			if err := b.Close(b.cfg.LastWrite); err != nil {
				b.t.Error(err)
			}
		}, ""},
		"a device written to after it was closed": {func(b *bed) {
			if err := b.Close(LastWrite{Devices: [16]byte{1}}); err != nil {
				b.t.Error(err)
			}
			b.cfg.Devices = [16]byte{2}
		}, "it can't be determined"},
		"a device of a process that died": {func(b *bed) { b.cfg.Devices = [16]byte{1} }, "it can't be determined"},
		"a device whose writes are not counted": {func(b *bed) {
			b.cfg.LastWrite = LastWrite{Devices: [16]byte{1}, Uncounted: true}
			if err := b.Close(b.cfg.LastWrite); err != nil {
				b.t.Error(err)
			}
		}, "it can't be determined"},
		"a trusted device after a reboot":            {func(b *bed) { b.rebootTrusted(LastWrite{Devices: [16]byte{2}}) }, ""},
		"a trusted device written to after a reboot": {func(b *bed) { b.rebootTrusted(LastWrite{Devices: [16]byte{2}, Touched: true}) }, "it can't be determined"},
		"a trusted device after a crash":             {func(b *bed) { b.cfg.TrustDevices, b.cfg.Devices = true, [16]byte{2} }, "it can't be determined"},
		"another disk":                               {func(b *bed) { b.cfg.Identity[0]++ }, "has been replaced"},
		"another release":                            {func(b *bed) { b.cfg.RegionBytes = 1 << 20 }, "another release"},
		"a new disk":                                 {func(b *bed) { b.cfg.DistrustReason = "it is new" }, "it is new"},
		"a damaged header":                           {func(b *bed) { b.f.data[30]++ }, "damaged"},
		"a damaged time":                             {func(b *bed) { b.f.data[stampAt+18]++ }, "damaged"},
		"a damaged bitmap":                           {func(b *bed) { b.f.data[b.areaAt(b.area)+20]++ }, "damaged in sector 0"},
		"a file that is short":                       {func(b *bed) { b.f.data = b.f.data[:areasAt] }, "damaged in sector 0"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t, 8*RegionBytes)
			b.begin(baseA)
			b.mark(0, RegionBytes, 1)
			tc.change(b)
			b.open()
			if tc.why == "" {
				b.want(baseA, 0, 1)
				return
			}
			b.none(baseA, tc.why)
			// The record stays distrusted, whatever the next check finds.
			b.cfg.LastWrite, b.cfg.DistrustReason = LastWrite{}, ""
			b.open()
			if b.regions(baseA, 0) != nil {
				t.Error("it is believed again")
			}
			b.begin(baseB)
			b.open()
			b.want(baseB, 0)
		})
	}
}

// A record that can't be written stops being believed before the guest's write goes on. Only where not even that is
// possible the write fails, and the next one tries again.
func TestFileFails(t *testing.T) {
	b := newBed(t, 8*RegionBytes)
	b.begin(baseA)
	b.mark(0, 0, 1)
	fails := 1
	b.f.fail = func() error {
		if fails--; fails < 0 {
			return nil
		}
		return syscall.ENOSPC
	}
	b.mark(0, RegionBytes, 1)
	b.none(baseA, "could not be written")
	b.f.lose(rand.New(rand.NewPCG(1, 1)))
	b.open()
	if b.regions(baseA, 0) != nil {
		t.Error("it is believed after a loss of power")
	}

	b.begin(baseB)
	b.mark(0, 0, 1)
	fails = 1 << 30
	if err := b.Mark(0, RegionBytes, 1); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a write goes on that the record does not know of: %v", err)
	}
	if err := b.Mark(0, 10, 1); err != nil {
		t.Errorf("a write that it knows of: %v", err)
	}
	fails = 0
	b.mark(0, 3*RegionBytes, 1)
	b.want(baseB, 0, 0, 3)
}

// Whatever fails while a new base is made, the file's content is either correct or distrusted.
func TestCommitFails(t *testing.T) {
	for at := range 12 {
		for _, forever := range []bool{false, true} {
			b := newBed(t, 8*RegionBytes)
			b.begin(baseA)
			b.mark(0, 0, 1)
			b.Begin(baseB)
			b.mark(0, 5*RegionBytes, 1)
			n := 0
			b.f.fail = func() error {
				if n++; n == at+1 || forever && n > at {
					return syscall.EIO
				}
				return nil
			}
			err := b.Commit(baseB)
			wrote := b.Mark(0, 3*RegionBytes, 1) == nil
			b.f.fail = nil
			for seed := range uint64(8) {
				power := *b.f
				power.lose(rand.New(rand.NewPCG(seed, 1)))
				c := &bed{t: t, f: &power, cfg: b.cfg, now: b.now}
				c.open()
				for _, id := range []checkpoint.BaseID{baseA, baseB} {
					got := c.regions(id, 0)
					if got == nil {
						continue
					}
					if !slices.Contains(got, 5) || wrote && !slices.Contains(got, 3) || id == baseA && !slices.Contains(got, 0) {
						t.Errorf("operation %d fails (for good: %v; %v): the file names regions %v since %x", at, forever, err, got, id[0])
					}
				}
			}
		}
	}
}

func BenchmarkMark(b *testing.B) {
	r := Open(&memFile{}, Config{Sizes: []int64{1 << 40}})
	r.Begin(baseA)
	if err := r.Commit(baseA); err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		if err := r.Mark(0, 4096, 4096); err != nil {
			b.Fatal(err)
		}
	}
}

// On a large disk, whatever holds the lock that writes need touches only the sectors that change.
func TestLargeDisk(t *testing.T) {
	const last = 64<<40/RegionBytes - 1
	b := newBed(t, 64<<40)
	for i := range int64(3) {
		id := checkpoint.BaseID{byte(i + 1)}
		b.Begin(id)
		b.mark(0, i<<40, 1)
		b.Prepare()
		b.f.written = 0
		if err := b.Commit(id); err != nil {
			t.Fatal(err)
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		b.mark(0, last*RegionBytes, 1)
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; b.f.written != 4*sector || int(allocated) > len(b.f.data)+1<<20 { // Sync copies the file
			t.Errorf("%d bytes written, %d allocated", b.f.written, allocated)
		}
		b.open()
		if m := b.Since(id); b.Count() != 2 || m.Next(0, 0, last) != i<<40/RegionBytes || !m.Has(0, last) {
			t.Errorf("base %d has %d regions", i, b.Count())
		}
	}
}

func (b *bed) rebootTrusted(found LastWrite) {
	if err := b.Close(LastWrite{Devices: [16]byte{1}, Touched: true}); err != nil {
		b.t.Error(err)
	}
	b.cfg.TrustDevices, b.cfg.LastWrite = true, found
}
