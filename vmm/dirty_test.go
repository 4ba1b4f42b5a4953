package vmm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/vmm/memory"
)

// copier is what follows a machine: it copies the whole memory while the guest runs, and takes every capture. Pages hold the
// number of the write that came last.
type copier struct {
	t    *testing.T
	m    *Machine
	log  *fakeLog
	part *failingPart
	rng  *rand.Rand

	writes uint64
	used   []int        // pages that anything happens to
	since  map[int]bool // written since the last capture, or not watched for that as they are hot
	late   map[int]bool // those written while Watch is at work: a capture may have left them out and the next one bring them
	must   map[int]bool // written since the last capture, and since they are watched

	watching bool // Watch is at work
	watched  int
	left     map[int]bool   // pages to copy
	copied   map[int]uint64 // since the last capture
	image    map[int]uint64 // of the memory, elsewhere
	capture  *Capture

	captures, parts, fills, failures, beside, same int
}

func newCopier(t *testing.T, bytes, seed uint64, rings int) *copier {
	c := &copier{t: t, rng: rand.New(rand.NewPCG(seed, 0)), since: map[int]bool{}, late: map[int]bool{}, must: map[int]bool{}, capture: NewCapture(64)}
	c.m, c.log, c.part = newLoggedMachine(t, bytes, rings)
	c.log.restless = true
	drain := c.log.full
	c.log.full = func() {
		c.noteHot() // they are watched again, and stay dirty
		drain()
	}
	pages := c.m.ram.Pages()
	for _, near := range []int{0, pages / 3, pages / 2, memory.LowLimit / memory.PageSize, pages - 1} {
		for range 40 {
			if p := near + c.rng.IntN(200) - 100; p >= 0 && p < pages && !slices.Contains(c.used, p) {
				c.used = append(c.used, p)
			}
		}
	}
	slices.Sort(c.used)
	return c
}

func (c *copier) any() int { return c.used[c.rng.IntN(len(c.used))] }

// work is the guest, or a device of its, at work.
func (c *copier) work() {
	for range c.rng.IntN(12) {
		p := c.any()
		if c.rng.IntN(3) > 0 { // what it writes all the time
			p = c.used[c.rng.IntN(5)*len(c.used)/5]
		}
		c.writes++
		c.since[p], c.late[p] = true, true
		if p < c.watched {
			c.must[p] = true
		}
		content := binary.LittleEndian.AppendUint64(nil, c.writes)
		switch c.rng.IntN(8) {
		case 0:
			gpa := uint64(p) * memory.PageSize
			if gpa >= memory.LowLimit {
				gpa += memory.HighBase - memory.LowLimit
			}
			if err := c.m.ram.Write(gpa, content); err != nil {
				c.t.Fatal(err)
			}
		case 1:
			if err := c.m.ram.DiscardPages(p, 1); err != nil {
				c.t.Fatal(err)
			}
		default:
			c.log.write(p, c.rng.IntN(8) == 0)
			copy(c.m.ram.Page(p), content)
		}
	}
}

func (c *copier) holds(p int) uint64 { return binary.LittleEndian.Uint64(c.m.ram.Page(p)) }

// begin has the whole memory copied anew.
func (c *copier) begin() {
	if err := c.m.Rewatch(); err != nil {
		c.t.Fatal(err)
	}
	c.fills++
	c.watched = 0
	clear(c.must)
	c.left, c.copied, c.image = map[int]bool{}, map[int]uint64{}, map[int]uint64{}
	for _, p := range c.used {
		c.left[p], c.image[p] = true, ^uint64(0)
	}
}

// copySome watches pages and copies some of those that are watched.
func (c *copier) copySome() {
	if c.rng.IntN(3) == 0 {
		upTo := min(c.watched+c.rng.IntN(c.m.ram.Pages()/8), c.m.ram.Pages())
		if c.rng.IntN(10) == 0 {
			c.log.fail = errors.New("not now")
		}
		clear(c.late)
		c.watching = true
		err := c.m.Watch(upTo)
		c.watching = false
		if err == nil {
			c.watched = max(c.watched, upTo)
		} else if c.log.fail != nil {
			c.t.Fatal(err)
		}
		c.log.fail = nil
	}
	for _, p := range slices.Sorted(maps.Keys(c.left)) {
		if p < c.watched && c.rng.IntN(4) == 0 {
			c.copied[p] = c.holds(p)
			delete(c.left, p)
		}
	}
}

func (c *copier) noteHot() {
	for _, p := range c.used {
		if c.hot(p) {
			c.since[p] = true
		}
	}
}

// pause takes a capture and checks what it has.
func (c *copier) pause() {
	c.noteHot()
	switch c.rng.IntN(12) {
	case 0:
		c.part.err = errors.New("no state")
	case 1:
		c.log.fail = errors.New("not now")
	}
	if !c.watching {
		clear(c.late)
	}
	c.capture.MaxPages = max(0, c.rng.IntN(60)-30)
	if c.capture.Differ = nil; len(c.left) == 0 && c.rng.IntN(3) > 0 {
		c.capture.Differ = unchanged(func(page uint32, content []byte) bool {
			return c.image[int(page)] == binary.LittleEndian.Uint64(content)
		})
	}
	err := pauseOf(c.m).Capture(c.capture)
	c.log.fail = nil
	if err != nil {
		c.failures++
		for p := range c.copied { // too old by now
			c.left[p] = true
		}
		clear(c.copied)
		return
	}
	c.captures++
	maps.Copy(c.image, c.copied)
	clear(c.copied)
	took := func(p int, content uint64) {
		if p >= c.m.ram.Pages() {
			c.t.Fatalf("page %d of %d is captured", p, c.m.ram.Pages())
		}
		if !c.since[p] {
			c.t.Fatalf("page %d is captured, but was not written", p)
		}
		c.image[p] = content
		delete(c.left, p)
		delete(c.since, p)
		delete(c.must, p)
	}
	for i, p := range c.capture.Pages {
		took(int(p), binary.LittleEndian.Uint64(c.capture.Data[i*memory.PageSize:]))
	}
	for _, p := range c.capture.Zero {
		took(int(p), 0)
	}
	for _, p := range c.capture.Dirty {
		if _, copied := slices.BinarySearch(c.capture.Pages, p); !copied {
			c.same++
			took(int(p), c.image[int(p)])
		}
	}
	if c.capture.Partial {
		c.parts++
		if n := len(c.capture.Pages); n > c.capture.MaxPages+63 {
			c.t.Fatalf("%d pages are captured, %d may be", n, c.capture.MaxPages)
		}
	} else {
		clear(c.since)
		clear(c.must)
	}
	maps.Copy(c.since, c.late)
	if len(c.left) > 0 || c.capture.Partial {
		return
	}
	for _, p := range c.used {
		if have, want := c.image[p], c.holds(p); have != want {
			c.t.Fatalf("after capture %d page %d holds write %d here and %d in the copy", c.captures, p, want, have)
		}
	}
}

// hot reports whether a page counts as written, regardless of what wrote it.
func (c *copier) hot(p int) bool {
	l, ok := c.m.dirty.kvm.(*ringLog)
	return c.m.dirty.kvm.hot().of(p/64)&(1<<(p%64)) != 0 || ok && l.unwatched.Has(p)
}

// ask asks what a running machine can be asked.
func (c *copier) ask() {
	for _, p := range c.used {
		if dirty, err := c.m.PageDirty(p); err != nil || !dirty && c.must[p] {
			c.t.Fatalf("page %d was written, and counts as clean: %v", p, err)
		}
		if c.rng.IntN(10) > 0 {
			break
		}
	}
	most := len(c.since)
	for _, p := range c.used {
		if c.hot(p) {
			most++
		}
	}
	if n, err := c.m.DirtyCount(); err != nil || n > most || n == 0 && len(c.must) > 0 {
		c.t.Fatalf("%d pages are dirty, of %d to %d: %v", n, len(c.must), most, err)
	}
}

// Whatever the guest and its devices do while the memory is watched piece by piece and copied, whatever fails, and
// however often it restarts: copies and captures add up to the memory, and no capture includes an unwritten page.
func TestCopyBesideTheGuest(t *testing.T) {
	for _, kind := range []struct {
		name  string
		rings int
	}{{"bitmaps", 0}, {"lists", 3}} {
		for _, bytes := range []uint64{5<<20 + 3*memory.PageSize, memory.LowLimit + 70*memory.PageSize} {
			t.Run(fmt.Sprintf("%s, %d MiB", kind.name, bytes>>20), func(t *testing.T) { copyBesideTheGuest(t, bytes, kind.rings) })
		}
	}
}

func copyBesideTheGuest(t *testing.T, bytes uint64, rings int) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	c := newCopier(t, bytes, seed, rings)
	inPause := false
	pause := func() {
		inPause = true
		c.pause()
		inPause = false
	}
	c.log.midway = func() {
		if !inPause {
			c.beside++
			c.work()
		}
	}
	c.log.after = func() {
		if !inPause && c.rng.IntN(4) == 0 {
			c.work()
			pause()
			c.work()
		}
	}
	c.work()
	c.begin()
	covered := func() bool {
		return c.captures >= 100 && c.parts >= 20 && c.fills >= 3 && c.failures >= 10 && c.same >= 5 &&
			(rings == 0 && c.beside >= 10 || rings > 0 && c.log.interrupted >= 10)
	}
	// An unlucky seed needs more steps to reach every case.
	for step := 0; step < 3000 || step < 30_000 && !covered(); step++ {
		c.work()
		c.copySome()
		switch c.rng.IntN(6) {
		case 0, 1:
			pause()
		case 2:
			c.ask()
		}
		if c.rng.IntN(300) == 0 {
			if c.rng.IntN(3) == 0 {
				if err := c.m.SetDirtyLogging(false); err != nil {
					t.Fatal(err)
				}
				c.work()
			}
			c.begin()
		}
	}
	if !covered() {
		t.Errorf("too little coverage: %d captures (%d in parts), %d full copies, %d failures, %d concurrent events, %d unchanged pages, %d interruptions",
			c.captures, c.parts, c.fills, c.failures, c.beside, c.same, c.log.interrupted)
	}
	if c.log.longest > 64*watchWords {
		t.Errorf("KVM was busy with %d pages at a time", c.log.longest)
	}
}

// largeGuest is one that has so much memory and writes to the same pages again and again, whatever lies between them.
type largeGuest struct {
	m       *Machine
	log     *fakeLog
	capture *Capture
}

const largeDirty = 512 // pages

func newLargeGuest(tb testing.TB, gib uint64) *largeGuest {
	tb.Helper()
	g := &largeGuest{capture: NewCapture(2 * largeDirty)}
	g.m, g.log, _ = newLoggedMachine(tb, gib<<30, 1)
	g.log.full = func() { tb.Fatal("the list is too short") }
	g.log.capacity = largeDirty
	if err := g.m.ForgetDirty(); err != nil {
		tb.Fatal(err)
	}
	return g
}

func (g *largeGuest) write() {
	const stride = 4 << 30 / memory.PageSize / largeDirty // the smallest has them all
	for i := range largeDirty {
		g.log.write(i*stride, false)
	}
}

func (g *largeGuest) pause(tb testing.TB) {
	tb.Helper()
	if err := pauseOf(g.m).Capture(g.capture); err != nil {
		tb.Fatal(err)
	}
	if n := len(g.capture.Pages); n != largeDirty {
		tb.Fatalf("%d pages are captured, %d were written", n, largeDirty)
	}
}

func TestLargeGuestIsCaptured(t *testing.T) {
	g := newLargeGuest(t, 512)
	for range 3 {
		g.write()
		g.pause(t)
	}
}

// The pause for the same pages costs the same, whatever memory there is beside them: compare the sizes. Row P9 of `pollux bench` has
// it with a KVM.
func BenchmarkPauseByMemory(b *testing.B) {
	for _, gib := range []uint64{4, 64, 512} {
		b.Run(fmt.Sprintf("%dGiB", gib), func(b *testing.B) {
			g := newLargeGuest(b, gib)
			for b.Loop() {
				b.StopTimer()
				g.write()
				b.StartTimer()
				g.pause(b)
			}
		})
	}
}

// Hot pages are watched again without unmapping them, also if the record begins anew. A guest at rest has none left in the end.
func TestHotPagesCoolAfterRewatch(t *testing.T) {
	const often = 2000
	m, log, _ := newLoggedMachine(t, 64<<20, 1)
	log.capacity = 2 * often
	if err := m.ForgetDirty(); err != nil {
		t.Fatal(err)
	}
	c := NewCapture(2 * often)
	capture := func() {
		t.Helper()
		if err := pauseOf(m).Capture(c); err != nil {
			t.Fatal(err)
		}
		if log.unmapped > 0 {
			t.Fatalf("a pause has the host forget pages %d times", log.unmapped)
		}
	}
	for range 2 * hotAfter {
		for i := range often {
			log.write(2*i, false)
		}
		capture()
	}
	if n := m.dirty.kvm.hot().count; n < often/2 {
		t.Fatalf("%d pages are hot of %d that are written all the time", n, often)
	}
	if err := m.Rewatch(); err != nil {
		t.Fatal(err)
	}
	if err := m.Watch(m.ram.Pages()); err != nil {
		t.Fatal(err)
	}
	captures := 0
	for n := 1; n > 0; captures++ {
		if captures > hotFor {
			t.Fatalf("after %d captures of a guest at rest %d pages count as written", captures, n)
		}
		capture()
		var err error
		if n, err = m.DirtyCount(); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("all pages are watched after %d captures", captures)
}
