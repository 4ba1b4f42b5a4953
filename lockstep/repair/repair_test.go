package repair

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/lockstep/initialsync"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// A question waits until the replica has been sent what it refers to; others overtake it.
func TestQuestions(t *testing.T) {
	var q Requests
	if q.Next(99) != nil {
		t.Error("a request that was never made")
	}
	q.AskPage(7, 5)
	q.AskPage(3, 4)
	q.AskPage(7, 4)
	q.AskBlocks(checkpoint.BlocksWanted{ID: 1, Epoch: 6})
	q.AskBlocks(checkpoint.BlocksWanted{ID: 2, Epoch: 4})
	if m := q.Next(3); m != nil {
		t.Errorf("asked too early: %+v", m)
	}
	if m, ok := q.Next(4).(*checkpoint.PagesWanted); !ok || !slices.Equal(m.Pages, []uint32{3, 7}) || m.Epoch != 4 {
		t.Errorf("pages of epoch 4: %+v", m)
	}
	for _, want := range []uint64{2, 0} {
		if m, ok := q.Next(4).(*checkpoint.BlocksWanted); ok != (want != 0) || ok && m.ID != want {
			t.Errorf("blocks of epoch 4: %+v, want read %d", m, want)
		}
	}
	if m, ok := q.Next(6).(*checkpoint.PagesWanted); !ok || m.Epoch != 5 {
		t.Errorf("the page of epoch 5: %+v", m)
	}
	for i := range uint32(checkpoint.MaxPagesPerMessage + 1) {
		q.AskPage(i, 1)
	}
	if m := q.Next(6).(*checkpoint.PagesWanted); len(m.Pages) != checkpoint.MaxPagesPerMessage {
		t.Errorf("%d pages in one message", len(m.Pages))
	}
	if m := q.Next(6).(*checkpoint.PagesWanted); len(m.Pages) != 1 {
		t.Errorf("%d pages in the next message", len(m.Pages))
	}
}

func TestPages(t *testing.T) {
	var p Pages
	if got := p.Copied(1, &checkpoint.PageCopy{Page: 9, Epoch: 2}); got != (primaryfsm.Copied{Stream: 1, Page: 9, Epoch: 2}) || p.BeginRepair(9) != nil {
		t.Errorf("a page that was never reported: %+v", got)
	}
	p.Found(9, time.Hour)
	p.Found(9, 2*time.Hour)
	if p.Repairing(9) != nil {
		t.Error("a page is replaced before there is a copy")
	}
	if got := p.Copied(1, &checkpoint.PageCopy{Page: 9, Data: []byte("good")}); !got.Good {
		t.Errorf("%+v", got)
	}
	d := p.BeginRepair(9)
	p.Copied(1, &checkpoint.PageCopy{Page: 9, Data: []byte("late")})
	if d.Since != time.Hour || string(d.Copy) != "good" {
		t.Errorf("it is replaced with %q, and was damaged at %v", d.Copy, d.Since)
	}
	repaired := p.Repairing(9)
	p.GiveUp() // other pages, which are not reported again
	select {
	case <-repaired:
		t.Error("a page counts as repaired before it has been replaced")
	default:
	}
	p.EndRepair(9, d)
	<-repaired
}

func TestReads(t *testing.T) {
	var r Reads
	here, gone := r.Add(1, 4096, 4), r.Add(0, 0, 512)
	q, ok := r.Ask(here.ID, 7, time.Hour)
	if !ok || q != (checkpoint.BlocksWanted{ID: here.ID, Disk: 1, Offset: 4096, Bytes: 4, Epoch: 7}) {
		t.Errorf("the replica is asked %+v", q)
	}
	if late := r.Overdue(time.Hour + readTimeout); late != nil {
		t.Errorf("overdue: %+v", late)
	}
	if late := r.Overdue(time.Hour + readTimeout + 1); len(late) != 1 || late[0] != q {
		t.Errorf("overdue after %v: %+v", readTimeout, late)
	}
	if got := r.Copied(3, &checkpoint.BlocksCopy{ID: here.ID, Epoch: 7, Data: []byte("short"[:3])}); got.Good {
		t.Error("an answer that is too short counts")
	}
	if got := r.Copied(3, &checkpoint.BlocksCopy{ID: here.ID, Epoch: 7, Data: []byte("full")}); !got.Good || got.Stream != 3 || string(here.Data) != "full" {
		t.Errorf("%+v, %q", got, here.Data)
	}
	r.End(here.ID, nil)
	over := errors.New("over")
	r.EndAll(over)
	if err := <-here.Done; err != nil {
		t.Error(err)
	}
	if err := <-gone.Done; err != over {
		t.Error(err)
	}
	if _, ok := r.Ask(gone.ID, 8, time.Hour); ok {
		t.Error("the replica is asked though no caller waits")
	}
}

// Only what an epoch does not write after it was read holds for that epoch.
func TestSamples(t *testing.T) {
	write := func(disk uint8, offset int64, n int) checkpoint.DiskWrite {
		return checkpoint.DiskWrite{Disk: disk, Offset: offset, Data: make([]byte, n)}
	}
	var l Samples
	l.Add(0, 0, 100, make([]byte, 100), 0)
	l.Add(0, 200, 100, nil, 2)
	l.Add(1, 0, 100, make([]byte, 100), 2)
	writes := []checkpoint.DiskWrite{write(0, 250, 10), write(0, 500, 10), write(0, 99, 1)}
	kept := l.Take(writes)
	if len(kept) != 2 || kept[0].Offset != 200 || kept[0].Zeros != 100 || kept[1].Disk != 1 || l.Pending() {
		t.Errorf("%+v", kept)
	}
	l.Add(0, 500, 10, nil, 2) // the second write may have grown after the sample
	if kept := l.Take(writes[:2]); len(kept) != 0 {
		t.Errorf("%+v", kept)
	}
	l.Compared(1000)
	lost := &checkpoint.BlocksLost{Ranges: []checkpoint.BlockRange{{Offset: 0, Bytes: 600}}}
	if n, err := l.Lost(lost, 1<<20); n != 600 || err != nil {
		t.Error(n, err)
	}
	if _, err := l.Lost(lost, 1<<20); !errors.Is(err, checkpoint.ErrCorrupt) {
		t.Errorf("a replica that loses more than it was asked about: %v", err)
	}
}

func TestBlockSums(t *testing.T) {
	data := bytes.Repeat([]byte{5}, checkpoint.MaxBlockBytes+512)
	pieces := []checkpoint.DiskWrite{{Disk: 0, Offset: 4096, Data: data}, {Disk: 1, Offset: 0, Zeros: 1 << 20}}
	sums := map[uint8][]checkpoint.BlockSum{}
	for m := range BlockSums(8, pieces) {
		if m.Epoch != 8 {
			t.Errorf("sums of epoch %d", m.Epoch)
		}
		sums[m.Disk] = append(sums[m.Disk], m.Ranges...)
	}
	want := []checkpoint.BlockSum{
		checkpoint.SumBlocks(4096, data[:checkpoint.MaxBlockBytes]), checkpoint.SumBlocks(4096+checkpoint.MaxBlockBytes, data[checkpoint.MaxBlockBytes:]),
	}
	if !slices.Equal(sums[0], want) {
		t.Errorf("%+v", sums[0])
	}
	zeros := 0
	for _, s := range sums[1] {
		if !s.Zero {
			t.Errorf("%+v", s)
		}
		zeros += s.Bytes
	}
	if zeros != 1<<20 {
		t.Errorf("%d bytes of zeros", zeros)
	}
}

// A window whose sums can't be used comes again, but not for ever.
func TestMemoryScrub(t *testing.T) {
	ram, err := memory.New(1 << 20)
	if err != nil {
		t.Fatal(err)
	}
	defer ram.Close()
	s := MemoryScrub{RAM: ram, Unreadable: func(page int, err error) { t.Errorf("page %d: %v", page, err) }}
	ram.Write(5*memory.PageSize, []byte("in use"))
	sums := s.Next()
	if len(sums.Pages) != Window || sums.Sums[5] != checkpoint.PageSum(ram.Page(5)) || sums.Sums[6] != checkpoint.ZeroPageSum {
		t.Errorf("%+v", sums)
	}
	if m := Unwritten(sums, []uint32{5, 7}, []uint32{0, 31}); slices.Contains(m.Pages, 5) || slices.Contains(m.Pages, 7) || len(m.Pages) != Window-4 || len(m.Sums) != Window-4 {
		t.Errorf("%+v", m)
	}
	for range maxTries - 1 {
		s.Done(false)
		if again := s.Next(); again.Pages[0] != 0 {
			t.Fatalf("page %d follows sums of no use", again.Pages[0])
		}
	}
	s.Done(false)
	for page := Window; page != 0; page = (page + Window) % ram.Pages() {
		if next := s.Next(); next.Pages[0] != uint32(page) {
			t.Fatalf("page %d, not %d", next.Pages[0], page)
		}
		s.Done(true)
	}
}

type file struct {
	initialsync.Disk
	size, hole int64
	fixed      bool
}

func (f *file) Size() int64              { return f.size }
func (f *file) Fixed() bool              { return f.fixed }
func (f *file) NextData(off int64) int64 { return max(off, f.hole) }

// Holes are skipped quickly, and disks that are never written are skipped at once.
func TestDiskScrub(t *testing.T) {
	s := DiskScrub{Disks: []initialsync.Disk{&file{size: 10 << 20, fixed: true}, &file{size: 100 << 20, hole: 90 << 20}}, Bytes: 4 << 20}
	read := int64(0)
	for steps := 1; ; steps++ {
		disk, offset, n := s.Next()
		if n == 0 && read == 0 {
			continue
		}
		if n == 0 {
			if read != 100<<20 || steps > 20 {
				t.Errorf("%d bytes in %d steps", read, steps)
			}
			return
		}
		if disk != 1 || offset != read {
			t.Fatalf("disk %d from %d on, after %d bytes", disk, offset, read)
		}
		read += n
	}
}
