package writeintent

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
)

// memFile is a file in memory that forgets what was not synced when the power goes: sector by sector, in part or all.
type memFile struct {
	data, durable []byte
	later         []change // since the last sync
	syncs         int
	written       int // bytes
	fail          func() error
}

type change struct {
	off  int64
	data []byte
	size int64 // of a truncation; -1: a write
}

func (f *memFile) broken() error {
	if f.fail == nil {
		return nil
	}
	return f.fail()
}

func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	n := copy(p, f.data[min(off, int64(len(f.data))):])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (c change) do(b []byte) []byte {
	if c.size >= 0 {
		return b[:min(c.size, int64(len(b)))]
	}
	if end := c.off + int64(len(c.data)); end > int64(len(b)) {
		b = append(slices.Clone(b), make([]byte, end-int64(len(b)))...)
	}
	copy(b[c.off:], c.data)
	return b
}

func (f *memFile) WriteAt(p []byte, off int64) (int, error) {
	f.written += len(p)
	if err := f.broken(); err != nil {
		return 0, err
	}
	c := change{off: off, data: slices.Clone(p), size: -1}
	f.data, f.later = c.do(f.data), append(f.later, c)
	return len(p), nil
}

func (f *memFile) Truncate(size int64) error {
	if err := f.broken(); err != nil {
		return err
	}
	c := change{size: size}
	f.data, f.later = c.do(f.data), append(f.later, c)
	return nil
}

func (f *memFile) Sync() error {
	if err := f.broken(); err != nil {
		return err
	}
	f.durable, f.later = slices.Clone(f.data), nil
	f.syncs++
	return nil
}

// lose is a loss of power.
func (f *memFile) lose(r *rand.Rand) {
	b := slices.Clone(f.durable)
	for _, c := range f.later {
		if c.size >= 0 {
			if r.IntN(2) == 0 {
				b = c.do(b)
			}
			continue
		}
		for at := 0; at < len(c.data); at += sector {
			if r.IntN(2) == 0 {
				b = change{off: c.off + int64(at), data: c.data[at:min(at+sector, len(c.data))], size: -1}.do(b)
			}
		}
	}
	f.data, f.durable, f.later = b, slices.Clone(b), nil
}

const (
	modelBlocks  = 96
	modelRegion  = 2 * sector
	modelHistory = 400
)

// host is one of two, with its copy of the guest's disk.
type host struct {
	disk, file *memFile
	r          *Record
}

func (h *host) open() {
	h.r = Open(h.file, Config{Sizes: []int64{modelBlocks * sector}, RegionBytes: modelRegion, Now: func() time.Time { return time.Unix(1e9, 0) }})
}

func (h *host) write(w write) error {
	if err := h.r.Mark(0, w.block*sector, sector); err != nil {
		return err
	}
	_, err := h.disk.WriteAt(w.data, w.block*sector)
	return err
}

// write is one of the guest's to a block.
type write struct {
	block  int64
	data   []byte
	landed bool // and not in the stream yet
}

// mistake is left out of the protocol, to see that the test would notice.
type mistake string

const (
	noMistake       mistake = ""
	unreported      mistake = "a new base forgets writes that are under way, or have landed and are not reported"
	tooEarly        mistake = "the replica takes a base up before the epoch that it is for"
	notDurable      mistake = "the primary does not make its disk durable before a new base"
	replicaVolatile mistake = "the replica does not make its disk durable before a new base"
	marksAfter      mistake = "a region is named after it was written"
	onlyPrimary     mistake = "what the returning host wrote itself does not count"
)

// pair is the protocol around two records, as store, lockstep and replica drive it.
type pair struct {
	rnd     *rand.Rand
	wrong   mistake
	hosts   [2]*host
	p       int // the primary
	whole   bool
	flight  []write   // begun, in order
	run     []write   // of the running epoch
	epochs  [][]write // captured ones; the replica has committed some and applied some
	applied int
	synced  int // applied, and durable there
	next    checkpoint.BaseID
	from    int  // epoch from which on it counts
	taken   bool // the replica has it
	ids     byte

	byRecord, compared int
}

func newPair(seed uint64, wrong mistake) *pair {
	p := &pair{rnd: rand.New(rand.NewPCG(seed, 9)), wrong: wrong}
	for i := range p.hosts {
		h := &host{disk: &memFile{data: make([]byte, modelBlocks*sector)}, file: &memFile{}}
		for j := range h.disk.data {
			h.disk.data[j] = byte(i) // they have nothing in common
		}
		h.disk.durable = slices.Clone(h.disk.data)
		h.open()
		p.hosts[i] = h
	}
	return p
}

func (p *pair) primary() *host { return p.hosts[p.p] }
func (p *pair) replica() *host { return p.hosts[1-p.p] }

func (p *pair) step() error {
	switch n := p.rnd.IntN(100); {
	case n < 25:
		return p.begin()
	case n < 45 && len(p.flight) > 0:
		return p.land(p.rnd.IntN(len(p.flight)))
	case n < 62 && len(p.flight) > 0:
		p.report(p.rnd.IntN(len(p.flight)))
	case n < 72 && p.whole:
		p.epochs, p.run = append(p.epochs, p.run), nil
	case n < 84 && p.applied < len(p.epochs):
		return p.apply()
	case n < 87 && p.whole && p.next.IsZero():
		p.propose()
	case n < 92 && !p.next.IsZero():
		return p.takeUp()
	case n < 94 && !p.whole:
		return p.resync(p.rnd.IntN(3) > 0)
	case n == 94: // the replica's host loses its power
		return p.crash(1 - p.p)
	case n == 95 && p.whole: // the primary's does, and the peer takes over
		return p.failover()
	case n == 96: // both do
		for i := range p.hosts {
			if err := p.crash(i); err != nil {
				return err
			}
		}
		p.flight = nil
	case n == 97 && p.whole:
		return p.switchover()
	case n == 98:
		return p.primary().disk.Sync() // a guest's FLUSH
	}
	return nil
}

func (p *pair) begin() error {
	w := write{block: p.rnd.Int64N(modelBlocks), data: make([]byte, sector)}
	for _, o := range p.flight {
		if o.block == w.block {
			return nil // waits for it
		}
	}
	for i := range w.data {
		w.data[i] = byte(p.rnd.Uint32())
	}
	p.flight = append(p.flight, w)
	return nil
}

func (p *pair) land(i int) error {
	w := &p.flight[i]
	if w.landed {
		return nil
	}
	w.landed = true
	if p.wrong == marksAfter {
		if _, err := p.primary().disk.WriteAt(w.data, w.block*sector); err != nil {
			return err
		}
		return nil // and the power goes, now and then, before it is
	}
	return p.primary().write(*w)
}

func (p *pair) report(i int) {
	w := p.flight[i]
	if !w.landed {
		return
	}
	if p.wrong == marksAfter {
		_ = p.primary().r.Mark(0, w.block*sector, sector)
	}
	p.flight = slices.Delete(p.flight, i, i+1)
	if p.whole {
		p.run = append(p.run, w)
	}
}

func (p *pair) apply() error {
	for _, w := range p.epochs[p.applied] {
		if err := p.replica().write(w); err != nil {
			return err
		}
	}
	p.applied++
	if p.rnd.IntN(4) == 0 {
		p.synced = p.applied
		return p.replica().disk.Sync()
	}
	return nil
}

func (p *pair) propose() {
	p.ids++
	p.next, p.taken = checkpoint.BaseID{p.ids}, false
	p.primary().r.Begin(p.next)
	for _, w := range p.flight {
		if p.wrong != unreported {
			_ = p.primary().r.Mark(0, w.block*sector, sector)
		}
	}
	p.from = len(p.epochs) + 1
	if p.wrong == tooEarly {
		p.from = 0
	}
}

func (p *pair) takeUp() error {
	h := p.replica()
	if p.taken {
		h = p.primary()
		if p.wrong != notDurable {
			if err := h.disk.Sync(); err != nil {
				return err
			}
		}
		err := h.r.Commit(p.next)
		p.next = checkpoint.BaseID{}
		return err
	}
	if p.applied < p.from {
		return nil
	}
	h.r.Begin(p.next)
	if p.wrong != replicaVolatile {
		if err := h.disk.Sync(); err != nil {
			return err
		}
		p.synced = p.applied
	}
	p.taken = true
	return h.r.Commit(p.next)
}

// forget ends the stream.
func (p *pair) forget() {
	p.whole, p.run, p.epochs, p.applied, p.synced = false, nil, nil, 0, 0
	p.next = checkpoint.BaseID{}
}

func (p *pair) crash(i int) error {
	h := p.hosts[i]
	h.disk.lose(p.rnd)
	h.file.lose(p.rnd)
	h.open()
	if i != p.p && p.whole {
		// Its journal has what was committed, and possibly not applied.
		for _, e := range p.epochs[p.synced : p.applied+p.rnd.IntN(len(p.epochs)-p.applied+1)] {
			for _, w := range e {
				if err := h.write(w); err != nil {
					return err
				}
			}
		}
		if err := h.disk.Sync(); err != nil {
			return err
		}
	}
	if i == p.p {
		p.flight = nil // or issued again: new writes, to the record
	}
	p.forget()
	return nil
}

func (p *pair) failover() error {
	committed := p.applied + p.rnd.IntN(len(p.epochs)-p.applied+1)
	for p.applied < committed {
		if err := p.apply(); err != nil {
			return err
		}
	}
	flight := p.flight
	if err := p.crash(p.p); err != nil {
		return err
	}
	p.p = 1 - p.p
	for _, w := range flight {
		w.landed = false
		p.flight = append(p.flight, w)
	}
	return nil
}

func (p *pair) switchover() error {
	p.epochs, p.run = append(p.epochs, p.run), nil
	for p.applied < len(p.epochs) {
		if err := p.apply(); err != nil {
			return err
		}
	}
	for i := range p.flight { // the disk is drained, the peer issues them again
		if err := p.land(i); err != nil {
			return err
		}
		p.flight[i].landed = false
	}
	p.p = 1 - p.p
	p.epochs, p.applied, p.synced, p.next = nil, 0, 0, checkpoint.BaseID{}
	return p.replica().disk.Sync()
}

// resync completes the replica, or begins to. Whatever the records show as equal must be equal.
func (p *pair) resync(ends bool) error {
	a, b := p.primary(), p.replica()
	base, _ := b.r.Base()
	here, there := a.r.Since(base), b.r.Since(base)
	known := !here.Base.IsZero()
	if known {
		p.byRecord++
	} else {
		p.compared++
	}
	for i := range int64(modelBlocks) {
		x, y := a.disk.data[i*sector:(i+1)*sector], b.disk.data[i*sector:(i+1)*sector]
		same := string(x) == string(y)
		region := i * sector / modelRegion
		if known && !here.Has(0, region) && (p.wrong == onlyPrimary || !there.Has(0, region)) {
			if !same {
				return fmt.Errorf("%w: block %d differs, and neither record names it", errWrong, i)
			}
			continue
		}
		if same || !ends && p.rnd.IntN(2) == 0 {
			continue
		}
		if err := b.write(write{block: i, data: slices.Clone(x)}); err != nil {
			return err
		}
	}
	// What has landed was just copied: it may be reported again, which changes nothing.
	p.whole = ends
	return nil
}

var errWrong = errors.New("wrong")

// live goes through a history and returns what went wrong.
func (p *pair) live() error {
	for range modelHistory {
		if err := p.step(); err != nil {
			return err
		}
	}
	if !p.whole {
		return p.resync(true)
	}
	return nil
}

// TestRejoinByRecord runs two hosts through random histories of writes, crashes, failovers and switchovers.
func TestRejoinByRecord(t *testing.T) {
	const histories = 150
	byRecord, compared := 0, 0
	for seed := range uint64(histories) {
		p := newPair(seed, noMistake)
		if err := p.live(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		byRecord, compared = byRecord+p.byRecord, compared+p.compared
	}
	t.Logf("%d copies were synced by record, %d by comparison", byRecord, compared)
	if byRecord < histories || compared < histories {
		t.Error("one of the two ways is hardly tried")
	}
}

// TestMistakesAreNoticed shows that the histories are hard enough.
func TestMistakesAreNoticed(t *testing.T) {
	for _, wrong := range []mistake{unreported, tooEarly, notDurable, replicaVolatile, marksAfter, onlyPrimary} {
		const enough = 500
		seed := uint64(0)
		for ; seed < enough; seed++ {
			if err := newPair(seed, wrong).live(); errors.Is(err, errWrong) {
				break
			}
		}
		if seed == enough {
			t.Errorf("no history detects that %s", wrong)
		} else {
			t.Logf("seed %d: %s", seed, wrong)
		}
	}
}
