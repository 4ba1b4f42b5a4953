package checkpoint

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// patchPair is a stream whose replica has received all pages once.
type patchPair struct {
	testing.TB
	guest, replica image
	wire           bytes.Buffer
	enc            *Encoder
	w              *Writer
	r              *Reader
	number         raftstate.Epoch
	stats          Stats
}

func newPatchPair(t testing.TB, pages, cache int) *patchPair {
	p := &patchPair{TB: t, guest: newImage(pages), enc: NewEncoder(EncoderConfig{cache})}
	var err error
	p.replica, err = unix.Mmap(-1, 0, pages*PageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	p.must(err)
	t.Cleanup(func() { p.must(unix.Munmap(p.replica)) })
	_, _ = rand.NewChaCha8([32]byte{}).Read(p.guest)
	p.connect()
	p.deliver(p.capture())
	return p
}

func (p *patchPair) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

func (p *patchPair) connect() {
	p.wire.Reset()
	p.enc.Reset(Digest{})
	p.w, p.r = NewWriter(&p.wire), NewReader(&p.wire, p.replica, DefaultLimits())
	p.r.parallel = true
}

// capture takes all pages as dirty, with a goroutine for each chunk.
func (p *patchPair) capture() *Epoch {
	p.number++
	e := &Epoch{Number: p.number, State: []byte{}, Patches: &Patches{}}
	for i := range p.guest.Pages() {
		e.Pages = append(e.Pages, uint32(i))
	}
	chunks := slices.Collect(slices.Chunk(e.Pages, 64))
	copies := make([]uint64, len(chunks))
	p.enc.Prepare(e.Patches)
	e.Patches.Begin(len(chunks))
	var wg sync.WaitGroup
	for i, pages := range chunks {
		wg.Go(func() { copies[i] = e.Patches.Diff(i, p.guest, pages) })
	}
	wg.Wait()
	e.Pages = slices.DeleteFunc(e.Pages, func(page uint32) bool { return copies[page/64]>>(page%64)&1 == 0 })
	p.guest.capture(e)
	return e
}

func (p *patchPair) encode(e *Epoch) *Epoch {
	var err error
	p.stats, err = p.enc.Encode(p.w, e)
	p.must(err)
	return e
}

func (p *patchPair) stage(e *Epoch) *Staged {
	p.Helper()
	p.encode(e)
	m, err := p.r.Next()
	p.must(err)
	return m.(*Staged)
}

// deliver sends the newest epoch, after which the replica must equal the guest.
func (p *patchPair) deliver(e *Epoch) {
	p.Helper()
	s := p.stage(e)
	defer s.Release()
	written := slices.Sorted(s.Pages())
	for i := range p.guest.Pages() {
		if _, named := slices.BinarySearch(written, i); !named && !bytes.Equal(p.guest.Page(i), p.replica.Page(i)) {
			p.Fatalf("epoch %d does not name page %d", e.Number, i)
		}
	}
	if s.Apply(p.replica); len(s.Lost) > 0 || !bytes.Equal(p.guest, p.replica) || !sameWrites(s.Writes, e.Writes) {
		p.Fatalf("epoch %d: memory or disk writes differ; lost: %v", e.Number, s.Lost)
	}
}

func TestImageFollowsPatches(t *testing.T) {
	const pages = 1500
	for _, cache := range []int{0, 1, pages / 2, pages} {
		p, g := newPatchPair(t, pages, cache), newGuest(uint64(cache), 0)
		g.image = p.guest
		for round := range 9 {
			e := g.run()
			if round%3 == 1 { // the encoder was busy during the pause
				p.number++
				e.Number = p.number
			} else {
				writes := e.Writes
				e = p.capture()
				e.Writes = writes
			}
			p.enc.Compress(Compression(round / 3))
			p.deliver(e)
		}
	}
}

func TestPatchesOnAResumedStream(t *testing.T) {
	p := newPatchPair(t, 2, 2)
	clear(p.guest.Page(1))
	whole := p.encode(p.capture())
	p.guest[0]++
	p.guest[PageSize]++
	patched := p.encode(p.capture())

	p.connect()
	p.stage(whole).Apply(p.replica)
	p.deliver(patched)
	p.guest[PageSize]-- // as the new stream has cached it
	p.deliver(p.capture())
}

func TestAWrongBaseIsFoundBeforeTheAck(t *testing.T) {
	p := newPatchPair(t, 600, 600)
	wrong := []uint32{0, 300, 599}
	for _, page := range wrong {
		p.replica.Page(int(page))[page+8] ^= 1
	}
	for _, diverged := range [][]uint32{wrong, nil} {
		for i := range p.guest.Pages() {
			p.guest.Page(i)[0]++
		}
		s := p.stage(p.capture())
		if s.Apply(p.replica); !slices.Equal(s.Lost, wrong) || !slices.Equal(s.Diverged, diverged) {
			t.Fatalf("lost %v, diverged %v", s.Lost, s.Diverged)
		}
	}
	for _, page := range wrong {
		p.enc.Forget(page)
	}
	p.deliver(p.capture())
}

func TestPatchesOfUnreadablePages(t *testing.T) {
	p := newPatchPair(t, 3, 3)
	for i := range 3 {
		p.guest.Page(i)[0]++
	}
	p.must(unix.Mprotect(p.replica.Page(0), unix.PROT_NONE))
	s := p.stage(p.capture())
	p.must(unix.Mprotect(p.replica.Page(1), unix.PROT_NONE))
	s.Apply(p.replica)
	if !slices.Equal(s.Lost, []uint32{0}) || !slices.Equal(s.Damaged, []uint32{1}) || s.Diverged != nil || !bytes.Equal(p.guest.Page(2), p.replica.Page(2)) {
		t.Errorf("lost %v, damaged %v, diverged %v", s.Lost, s.Damaged, s.Diverged)
	}
}

// A page is found for its write-back, however often others have changed since.
func TestDiskWritesComeFromPatchedPages(t *testing.T) {
	p := newPatchPair(t, 16, 16)
	write := func(data []byte) *Epoch {
		p.guest[0]++
		e := p.capture()
		e.Writes = []DiskWrite{{Data: data}}
		return e
	}
	for range 200 {
		p.deliver(write(p.guest.Page(0)))
	}
	if p.deliver(write(p.guest)); p.stats.WireBytes > PageSize {
		t.Errorf("%d bytes on the wire", p.stats.WireBytes)
	}
	p.replica[100]++
	p.encode(write(p.guest))
	if _, err := p.r.Next(); !errors.Is(err, ErrPageLost) {
		t.Errorf("a write from a diverged page: %v", err)
	}
}

// A PostgreSQL connection dirties about 155 pages for each request.
func TestTheCacheHoldsAHundredConnections(t *testing.T) {
	for memory, fits := range map[uint64]bool{256 << 20: false, 512 << 20: true} {
		p := newPatchPair(t, 100*155, ipc.SizesFor(&raftstate.Spec{MemoryBytes: memory}, 0).Cache)
		first := p.stats
		if p.deliver(p.capture()); first.Missed != 0 || p.stats.Missed != p.stats.Raw || (p.stats.Raw == 0) != fits {
			t.Errorf("%d MiB: first %+v, then %+v", memory>>20, first, p.stats)
		}
	}
}
