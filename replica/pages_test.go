package replica

import (
	"bytes"
	"errors"
	"net"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	realmemory "github.com/pollux-ha/pollux/vmm/memory"
)

// protectedRig is a replica on real memory, entitled since epoch 4, with a stream of term 2.
func protectedRig(t *testing.T) (*rig, *fakePrimary, *realmemory.RAM) {
	ram, err := realmemory.New(realmemory.MinSize) // 256 pages
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ram.Close() })
	r := newRig(t, func(c *Config) { c.RAM = window{ram} })
	r.applied(1, raftstate.Solo, a1, raftstate.ProcessID{}, 0)
	p := r.dial(checkpoint.Hello{Term: 1})
	for e := raftstate.Epoch(1); e <= 4; e++ {
		p.send(e, 1, 0, nil)
		p.acked(e)
	}
	r.applied(2, raftstate.Protected, a1, b2, 4)
	return r, p, ram
}

// window is the first pages of a RAM.
type window struct{ *realmemory.RAM }

func (window) Pages() int { return pages }

func poison(t *testing.T, ram *realmemory.RAM, page int) {
	t.Helper()
	if err := ram.Poison(page); errors.Is(err, realmemory.ErrNoPoison) {
		t.Skipf("needs userfaultfd: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
}

// same compares the image with the primary's, once the epoch that was acknowledged last has been applied.
func same(t *testing.T, p *fakePrimary, ram *realmemory.RAM) {
	t.Helper()
	if err := p.w.Write(&checkpoint.PagesWanted{Epoch: 1, Pages: []uint32{0}}); err != nil {
		t.Fatal(err)
	}
	expect[*checkpoint.PageCopy](p)
	got := make([]byte, checkpoint.PageSize)
	for i := range pages {
		if err := ram.TryReadPage(i, got); err != nil || !bytes.Equal(got, p.ram.Page(i)) {
			t.Errorf("page %d: %v, begins with %x, want %x", i, err, got[:4], p.ram.Page(i)[:4])
		}
	}
}

// A primary that has lost a page gets it as of the epoch that it names, or learns that there is none.
func TestCopies(t *testing.T) {
	_, p, ram := protectedRig(t)
	ask := func(epoch raftstate.Epoch, page uint32) *checkpoint.PageCopy {
		t.Helper()
		if err := p.w.Write(&checkpoint.PagesWanted{Epoch: epoch, Pages: []uint32{page}}); err != nil {
			t.Fatal(err)
		}
		return expect[*checkpoint.PageCopy](p)
	}
	if c := ask(4, 3); c.Page != 3 || c.Epoch != 4 || !bytes.Equal(c.Data, p.ram.Page(3)) {
		t.Errorf("page %d of epoch %d, %d bytes", c.Page, c.Epoch, len(c.Data))
	}
	if c := ask(5, 3); c.Data != nil {
		t.Errorf("a page of an epoch that is not here: %+v", c.Epoch)
	}
	poison(t, ram, 2)
	if c := ask(4, 2); c.Data != nil {
		t.Error("a copy of a page that can't be read")
	}
	if err := p.w.Write(&checkpoint.PagesWanted{Epoch: 4, Pages: []uint32{pages}}); err != nil {
		t.Fatal(err)
	}
	for range p.messages { // the stream ends: there is no such page
	}
}

// Before Linux 5.16 a damaged page reads as zeros, so only the report protects against it. It may come between two messages.
func TestReportedPageIsNotCopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, p, ram := protectedRig(t)
		synctest.Wait()
		clear(ram.Page(3))
		r.side.MarkPageLost(3)
		if err := p.w.Write(&checkpoint.PagesWanted{Epoch: 4, Pages: []uint32{3}}); err != nil {
			t.Fatal(err)
		}
		if c := expect[*checkpoint.PageCopy](p); c.Data != nil {
			t.Error("the primary got a copy of a damaged page")
		}
		if m := expect[*checkpoint.PagesLost](p); !slices.Equal(m.Pages, []uint32{3}) {
			t.Errorf("the replica asks for pages %v, want 3", m.Pages)
		}
	})
}

// A page that an epoch brings whole, or does not touch, is no obstacle; one to which a delta comes is asked for,
// and nothing is acknowledged until it is there.
func TestDamagedPageIsAskedForAgain(t *testing.T) {
	r, p, ram := protectedRig(t)
	p.send(5, 2, 0, nil)
	p.acked(5)
	poison(t, ram, 6)
	p.send(6, 2, 0, nil) // page 6, whole: the image gets a fresh one
	p.acked(6)
	same(t, p, ram)

	poison(t, ram, 5)
	delta := func(ep *checkpoint.Epoch) {
		p.ram.Page(5)[9]++
		ep.Pages, ep.Data = []uint32{5}, p.ram.Page(5)
	}
	p.send(7, 2, 0, func(ep *checkpoint.Epoch) { clear(p.ram.Page(7)); delta(ep) })
	if m := expect[*checkpoint.PagesLost](p); !slices.Equal(m.Pages, []uint32{5}) || m.Differs {
		t.Fatalf("%+v", m)
	}
	p.send(8, 2, 0, func(ep *checkpoint.Epoch) { clear(p.ram.Page(8)); delta(ep) }) // it was on its way
	p.enc.Forget(5)
	p.send(9, 2, 0, func(ep *checkpoint.Epoch) { clear(p.ram.Page(9)); delta(ep) })
	p.acked(9) // and none before
	same(t, p, ram)
	if s, acked, whole := r.side.State(); s != replicafsm.Replica || acked != 9 || !whole {
		t.Errorf("%s at %d, whole %t", s, acked, whole)
	}
	p.conn.Close()
	if c := await(t, r.h.proposals, "proposal"); c.Kind != raftstate.Promote || c.Epoch != 9 {
		t.Errorf("%+v", c)
	}
}

// A page that is found damaged while nothing goes on is asked for; a stream that goes on asks for it too. Without a
// primary the image is of no use.
func TestLostPage(t *testing.T) {
	r, p, _ := protectedRig(t)
	p.send(5, 2, 0, nil)
	p.acked(5)
	if err := p.w.Write(&checkpoint.Heartbeat{Term: 2}); err != nil {
		t.Fatal(err)
	}
	r.side.MarkPageLost(3)
	if err := p.w.Write(&checkpoint.Heartbeat{Term: 2}); err != nil {
		t.Fatal(err)
	}
	if m := expect[*checkpoint.PagesLost](p); !slices.Equal(m.Pages, []uint32{3}) {
		t.Fatalf("%+v", m)
	}
	if err := p.w.Write(&checkpoint.Goodbye{}); err != nil {
		t.Fatal(err)
	}
	for range p.messages {
	}
	again := r.dial(checkpoint.Hello{Term: 2, Resume: true})
	if w := again.welcome; w.LastEpoch != 5 || !w.HasLostPages {
		t.Errorf("%+v", w)
	}
	again.ram = p.ram
	if err := again.w.Write(&checkpoint.Heartbeat{Term: 2}); err != nil {
		t.Fatal(err)
	}
	if m := expect[*checkpoint.PagesLost](again); !slices.Equal(m.Pages, []uint32{3}) {
		t.Fatalf("%+v", m)
	}
	again.send(6, 2, 0, nil)
	again.send(7, 2, 0, func(ep *checkpoint.Epoch) { clear(p.ram.Page(7)); ep.Pages, ep.Data = []uint32{3}, p.ram.Page(3) })
	again.acked(7)
	r.side.MarkPageLost(4)
	again.conn.Close()
	if how := await(t, r.h.ended, "end"); how != replicafsm.EndDiscarded {
		t.Errorf("ended %v", how)
	}
}

// A request for a page does not cover a later loss of the same page. Without a second request the replica would never
// acknowledge an epoch again.
func TestPageLostTwiceIsRequestedTwice(t *testing.T) {
	resend := func(p *fakePrimary, epoch raftstate.Epoch, page int) {
		p.enc.Forget(uint32(page))
		p.send(epoch, 2, 0, func(ep *checkpoint.Epoch) {
			clear(p.ram.Page(int(epoch)))
			ep.Pages, ep.Data = []uint32{uint32(page)}, p.ram.Page(page)
		})
	}
	expectRequest := func(p *fakePrimary, want ...uint32) {
		p.t.Helper()
		if m := expect[*checkpoint.PagesLost](p); !slices.Equal(m.Pages, want) {
			p.t.Fatalf("the replica requests pages %v, want %v", m.Pages, want)
		}
	}
	lose := func(r *rig, p *fakePrimary, lost ...uint32) {
		p.t.Helper()
		synctest.Wait()
		for _, page := range lost {
			r.side.MarkPageLost(page)
		}
		if err := p.w.Write(&checkpoint.Heartbeat{Term: 2}); err != nil {
			p.t.Fatal(err)
		}
		expectRequest(p, lost...)
		synctest.Wait()
	}
	t.Run("while it is being resent", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r, p, ram := protectedRig(t)
			lose(r, p, 3)
			r.side.MarkPageLost(3)
			resend(p, 5, 3)
			expectRequest(p, 3)
			resend(p, 6, 3)
			p.acked(6)
			same(t, p, ram)
		})
	})
	t.Run("while another page is still missing", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r, p, ram := protectedRig(t)
			lose(r, p, 2, 3)
			resend(p, 5, 3)
			synctest.Wait()
			poison(t, ram, 3)
			p.send(6, 2, 0, func(ep *checkpoint.Epoch) { // a delta, whose base cannot be read
				clear(p.ram.Page(6))
				p.ram.Page(3)[9]++
				ep.Pages, ep.Data = []uint32{3}, p.ram.Page(3)
			})
			expectRequest(p, 3)
			resend(p, 7, 2)
			resend(p, 8, 3)
			p.acked(8)
			same(t, p, ram)
		})
	})
}

// A page that has silently changed is found by its sum, of the image's own epoch only, and asked for again.
func TestScrubFindsAChangedPage(t *testing.T) {
	r, p, ram := protectedRig(t)
	sums := func(epoch raftstate.Epoch) {
		t.Helper()
		m := &checkpoint.PageSums{Epoch: epoch}
		for i := range uint32(pages) {
			m.Pages, m.Sums = append(m.Pages, i), append(m.Sums, checkpoint.PageSum(p.ram.Page(int(i))))
		}
		if err := p.w.Write(m); err != nil {
			t.Fatal(err)
		}
	}
	sums(4) // all is well
	p.send(5, 2, 0, nil)
	p.acked(5)
	same(t, p, ram)
	ram.Page(3)[100] ^= 4 // a bit turns over
	sums(4)               // of an epoch that the image has left
	p.send(6, 2, 0, nil)
	p.acked(6)
	sums(6)
	if m := expect[*checkpoint.PagesLost](p); !slices.Equal(m.Pages, []uint32{3}) || !m.Differs {
		t.Fatalf("%+v", m)
	}
	if err := p.w.Write(&checkpoint.PagesWanted{Epoch: 6, Pages: []uint32{3}}); err != nil {
		t.Fatal(err)
	}
	if c := expect[*checkpoint.PageCopy](p); c.Data != nil {
		t.Error("the primary gets a copy that is known to be wrong")
	}
	sums(6) // once more: it has been asked for
	p.send(7, 2, 0, nil)
	p.enc.Forget(3)
	p.send(8, 2, 0, func(ep *checkpoint.Epoch) { clear(p.ram.Page(8)); ep.Pages, ep.Data = []uint32{3}, p.ram.Page(3) })
	p.acked(8) // and not 7
	same(t, p, ram)
	if _, acked, _ := r.side.State(); acked != 8 {
		t.Errorf("at %d", acked)
	}
	for len(p.messages) > 0 {
		if m, again := (<-p.messages).(*checkpoint.PagesLost); again {
			t.Errorf("asked for once more: %+v", m)
		}
	}
}

// patch changes page 3, and adds its patch to an epoch.
func (p *fakePrimary) patch(ep *checkpoint.Epoch) {
	p.ram.Page(3)[0]++
	ep.Patches = &checkpoint.Patches{}
	p.enc.Prepare(ep.Patches)
	ep.Patches.Begin(1)
	ep.Patches.Diff(0, p.ram, []uint32{3})
}

func TestAPatchFindsADivergedPage(t *testing.T) {
	_, p, ram := protectedRig(t)
	same(t, p, ram)
	ram.Page(3)[100] ^= 1
	p.send(5, 2, 0, p.patch)
	for asked := false; !asked; {
		switch m := expect[checkpoint.Message](p).(type) {
		case *checkpoint.Ack:
			t.Fatalf("epoch %d is acknowledged", m.Epoch)
		case *checkpoint.PagesLost:
			if asked = true; !slices.Equal(m.Pages, []uint32{3}) || !m.Differs {
				t.Fatalf("%+v", m)
			}
		}
	}
	p.enc.Forget(3)
	p.send(6, 2, 0, func(ep *checkpoint.Epoch) {
		ep.Pages, ep.Data = []uint32{3, 6}, slices.Concat(p.ram.Page(3), p.ram.Page(6))
	})
	p.acked(6)
	same(t, p, ram)
}

// readAhead is a connection that still delivers buffered data after it is closed, as TLS does.
type readAhead struct {
	net.Conn
	buffered *bytes.Buffer
}

func (c readAhead) Read(p []byte) (int, error) {
	if n, err := c.Conn.Read(p); err == nil {
		return n, nil
	}
	return c.buffered.Read(p)
}

// diverted is a connection that writes to a buffer instead.
type diverted readAhead

func (c diverted) Write(p []byte) (int, error) { return c.buffered.Write(p) }

// The patches that follow a dropped epoch don't match the image, although it is intact.
func TestPatchesAfterADroppedEpochLoseNoPages(t *testing.T) {
	r, buffered := newRig(t), &bytes.Buffer{}
	r.applied(1, raftstate.Solo, a1, raftstate.ProcessID{}, 0)
	r.over = func(c net.Conn) net.Conn { return readAhead{c, buffered} }
	p := r.dial(checkpoint.Hello{Term: 1})
	p.send(3, 1, 0, nil)
	p.acked(3)
	r.applied(2, raftstate.Protected, a1, b2, 3)
	p.cut.Conn = diverted{p.conn, buffered}
	p.send(4, 2, 0, p.patch)
	p.send(5, 2, 0, p.patch)

	r.over = nil
	r.dial(checkpoint.Hello{Term: 2, Resume: true}).conn.Close() // the primary changes links, and dies
	select {
	case c := <-r.h.proposals:
		if c.Kind != raftstate.Promote || c.Epoch != 3 {
			t.Errorf("%+v", c)
		}
	case how := <-r.h.ended:
		t.Errorf("the replica ended instead of taking over: %v", how)
	}
}

// A page that is known to be wrong rules out a failover, even if the epoch that showed it is never committed.
func TestNoFailoverWithADivergedPage(t *testing.T) {
	for name, run := range map[string]func(*rig, *fakePrimary){
		"a disk write refers to it": func(r *rig, p *fakePrimary) {
			p.send(5, 2, 0, func(ep *checkpoint.Epoch) {
				p.patch(ep)
				ep.Writes = []checkpoint.DiskWrite{{Data: p.ram.Page(3)}}
			})
			synctest.Wait()
			r.side.Step(replicafsm.Silent{})
		},
		"the promotion is pending": func(r *rig, p *fakePrimary) {
			r.side.Step(replicafsm.Silent{})
			p.send(5, 2, 0, p.patch)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, p, ram := protectedRig(t)
				same(t, p, ram)
				ram.Page(3)[100] ^= 1
				p.cut.Conn = ignoreErrors{p.conn}
				run(r, p)
				synctest.Wait()
				r.applied(3, raftstate.Solo, b2, raftstate.ProcessID{}, 4)
				select {
				case <-r.h.activated:
					t.Error("the guest runs")
				case <-r.h.ended:
				}
			})
		})
	}
}

// ignoreErrors is a connection whose writes succeed even if the peer closes it meanwhile.
type ignoreErrors struct{ net.Conn }

func (c ignoreErrors) Write(p []byte) (int, error) {
	_, _ = c.Conn.Write(p)
	return len(p), nil
}
