package initialsync

import (
	"bytes"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/memory"
)

// machine has memory, and watches whatever it is asked to.
type machine struct{ ram *memory.RAM }

func (m *machine) RAM() *memory.RAM           { return m.ram }
func (m *machine) Watch(int) error            { return nil }
func (m *machine) CopyDisk(int, int64, int64) {}

func newTest(t *testing.T, pages int, disks ...Disk) (*Sync, *memory.RAM) {
	ram, err := memory.New(uint64(pages) * memory.PageSize)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ram.Close() })
	f := New(Config{Machine: &machine{ram}, Disks: disks, Pages: 2 * pages, Now: func() time.Duration { return time.Hour }})
	f.watched = pages
	return f, ram
}

// resident returns how many pages of RAM are resident on the host.
func resident(t *testing.T, ram *memory.RAM) (n int) {
	for from := 0; ; {
		start, end, err := ram.Populated(from, ram.Pages())
		if err != nil {
			t.Fatal(err)
		}
		if start == ram.Pages() {
			return n
		}
		n, from = n+end-start, end
	}
}

// TestHoles: memory that the guest never touched is copied as zero pages, and is not touched by that.
func TestHoles(t *testing.T) {
	f, ram := newTest(t, 2048)
	for _, page := range []uint64{3, 4, 1000, 2047} {
		ram.Write(page*memory.PageSize, []byte("in use"))
	}
	ram.Write(500*memory.PageSize, make([]byte, 8)) // memory that holds zeros
	for {
		did, err := f.copyPages()
		if err != nil {
			t.Fatal(err)
		}
		if !did {
			break
		}
	}
	list := f.Take().List
	if len(list) != 2048 {
		t.Fatalf("%d pages copied", len(list))
	}
	for _, page := range list {
		if want := ram.Page(int(page.Index))[:6]; page.Index == 3 && !bytes.Equal(page.Data[:6], want) {
			t.Errorf("page %d is copied as %q", page.Index, page.Data[:6])
		}
	}
	if n := resident(t, ram); n > 6 { // the test itself has read one more
		t.Errorf("the host keeps %d pages for the guest, which uses 4", n)
	}
}

// TestListsAscend: pages that a failed capture gives back come in a list of their own, since those that were
// copied meanwhile lie behind them.
func TestListsAscend(t *testing.T) {
	f, ram := newTest(t, 16*chunkPages)
	for page := range uint64(16 * chunkPages) {
		ram.Write(page*memory.PageSize, []byte("in use"))
	}
	copyOnce := func() bool {
		did, err := f.copyPages()
		if err != nil {
			t.Fatal(err)
		}
		return did
	}
	copyOnce()
	first := f.Take()
	copyOnce()
	f.Requeue(first)
	seen := map[uint32]bool{}
	for range 4 {
		for copyOnce() {
		}
		if !f.Due() {
			t.Fatal("the list's epoch would never be requested")
		}
		b := f.Take()
		list := b.List
		for i, page := range list {
			if i > 0 && page.Index <= list[i-1].Index {
				t.Fatalf("page %d after %d", page.Index, list[i-1].Index)
			}
			seen[page.Index] = true
		}
		f.Recycle(b)
		if f.pages.left == 0 {
			break
		}
	}
	if len(seen) != 16*chunkPages {
		t.Errorf("%d of %d pages travelled", len(seen), 16*chunkPages)
	}
}

// The guest writes to a page that was a hole when the copier last checked. The machine does not record that before it
// watches the page, so the copy has to include it.
func TestHolesAreCheckedAgain(t *testing.T) {
	f, ram := newTest(t, 256)
	f.watched = chunkPages
	ram.Write(0, []byte("in use"))
	copyOnce := func() {
		if did, err := f.copyPages(); !did || err != nil {
			t.Fatal(did, err)
		}
	}
	copyOnce()
	copy(ram.Page(chunkPages), "written by the guest")
	f.watched = 2 * chunkPages
	copyOnce()
	list := f.Take().List
	if len(list) != 2*chunkPages {
		t.Fatalf("%d pages copied", len(list))
	}
	if got := list[chunkPages].Data; !bytes.Equal(got, ram.Page(chunkPages)) {
		t.Errorf("the copy of a page that was written holds %q", got[:20])
	}
}
