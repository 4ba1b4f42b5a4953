package preseed

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

func TestMain(m *testing.M) {
	shim.KeepInMemory()
	m.Run()
}

const (
	chunk  = store.ChunkBytes
	region = 2 * chunk
)

// host has a copy of a guest's disks.
type host struct {
	*store.Store
	t   *testing.T
	cfg store.Config
}

func newHost(t *testing.T, sizes ...int64) *host {
	t.Helper()
	return newHostIn(t, t.TempDir(), sizes...)
}

func newHostIn(t *testing.T, dir string, sizes ...int64) *host {
	t.Helper()
	h := &host{t: t, cfg: store.Config{Guest: "g", Journal: filepath.Join(dir, "journal"), RegionBytes: region}}
	for i, size := range sizes {
		h.cfg.Disks = append(h.cfg.Disks, store.DiskConfig{Path: filepath.Join(dir, fmt.Sprintf("disk%d.raw", i)), Size: size})
	}
	h.restart()
	t.Cleanup(func() { h.Close() })
	return h
}

func (h *host) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// restart has another process hold the disks.
func (h *host) restart() {
	h.t.Helper()
	if h.Store != nil {
		h.must(h.Close())
	}
	s, err := store.Open(h.t.Context(), h.cfg)
	h.must(err)
	h.Store = s
}

func (h *host) write(disk int, at int64, data []byte) {
	h.t.Helper()
	_, err := h.Disks()[disk].WriteAt(data, at)
	h.must(err)
}

// scribble is a guest that writes or discards something somewhere.
func (h *host) scribble(r *rand.Rand) {
	d := h.Disks()[r.IntN(len(h.Disks()))]
	at := r.Int64N(d.Size())
	n := 1 + r.Int64N(min(3*chunk, d.Size()-at))
	if r.IntN(3) == 0 {
		h.must(d.Zero(at, n, true))
		return
	}
	_, err := d.WriteAt(bytes.Repeat([]byte{byte(1 + r.IntN(255))}, int(n)), at)
	h.must(err)
}

func (h *host) grow(disk int, by int64) {
	h.cfg.Disks[disk].Size += by
	sizes := h.Sizes()
	sizes[disk] += uint64(by)
	_, err := h.Grow(sizes)
	h.must(err)
}

func (h *host) content(disk int) []byte {
	b, err := os.ReadFile(h.cfg.Disks[disk].Path)
	h.must(err)
	return b
}

// copying is a connection from a primary to a third host.
type copying struct {
	*Sender
	sent    int64
	between func() error // what happens between two pieces of work; nil: nothing
	// end closes it, and returns why the third host has ended.
	end func() error
}

func connect(a, c *host) *copying { return connectIn(a, c, 0) }

// connectIn is connect for a guest that is stopped in a term, unless that is 0.
func connectIn(a, c *host, stoppedIn raftstate.Term) *copying {
	a.t.Helper()
	near, far := net.Pipe()
	ended := make(chan error, 1)
	go func() {
		defer far.Close()
		r, w := checkpoint.NewReader(far, nil, checkpoint.DefaultLimits()), checkpoint.NewWriter(far)
		m, err := readMessage[*checkpoint.Preseed](r)
		var to *store.Preseed
		if err == nil && stoppedIn != 0 {
			to, err = c.ReceiveStoppedCopy(m.Term)
		} else if err == nil {
			to, err = c.BeginPreseed(m.Term)
		}
		if err == nil {
			err = w.Write(&checkpoint.Welcome{})
		}
		if err == nil {
			err = Receive(c.Store, to, stoppedIn, r, w, func() { far.Close() })
		}
		ended <- err
	}()
	x := &copying{end: func() error { near.Close(); return <-ended }}
	var err error
	x.Sender, err = Open(a.Store, near, checkpoint.Hello{Guest: "g", Term: 3}, func(_, sent int64) error {
		if x.sent += sent; x.between != nil {
			return x.between()
		}
		return nil
	})
	a.must(err)
	return x
}

// trusted is how many bytes a synchronization would not compare. It fails the test if one of them differs.
func trusted(a, c *host) (n int64) {
	a.t.Helper()
	due := map[uint8]int64{}
	a.must(c.Digests(a.Record().Since(c.Base()), func(m *checkpoint.DiskDigests) error {
		here, there := a.content(int(m.Disk)), c.content(int(m.Disk))
		from, to := due[m.Disk], min(int64(m.First)*chunk, int64(len(here)))
		due[m.Disk] = (int64(m.First+m.Zeros) + int64(len(m.Digests))) * chunk
		if n += to - from; !bytes.Equal(here[from:to], there[from:to]) {
			return fmt.Errorf("disk %d is trusted from byte %d to %d, and differs there", m.Disk, from, to)
		}
		return nil
	}))
	return n
}

func equal(a, c *host) {
	a.t.Helper()
	for i := range a.cfg.Disks {
		if !bytes.Equal(a.content(i), c.content(i)) {
			a.t.Fatalf("disk %d differs", i)
		}
	}
}

// Pre-seeded data is not compared again, except for what was written since. Holes stay holes, and the copy can't be
// started from.
func TestOnlyWhatWasWrittenSinceIsLeft(t *testing.T) {
	const size = 200*chunk + 512
	a, c := newHost(t, size), newHost(t, size)
	a.write(0, 0, bytes.Repeat([]byte("data"), 5*chunk))
	a.write(0, size-512, bytes.Repeat([]byte{1}, 512))
	x := connect(a, c)
	defer x.end()
	round := func(sends, leaves int64) {
		t.Helper()
		x.sent = 0
		if left, err := x.Round(); err != nil || left != leaves || x.sent != sends {
			t.Fatalf("%d bytes were sent, and %d are left: %v", x.sent, left, err)
		}
	}
	// A chunk that has been sent already is written while the round goes on.
	x.between = func() error {
		if x.sent > 0 {
			a.write(0, 7, []byte("later"))
			x.between = nil
		}
		return nil
	}
	round(20*chunk+512, region)
	if n := trusted(a, c); n != size-region {
		t.Errorf("%d of %d bytes are trusted", n, size)
	}
	round(chunk, 0)
	equal(a, c)
	if n := trusted(a, c); n != size {
		t.Errorf("%d of %d bytes are trusted", n, size)
	}
	if info, err := os.Stat(c.cfg.Disks[0].Path); err != nil || info.Sys().(*syscall.Stat_t).Blocks*512 > size/2 {
		t.Errorf("the copy is not sparse: %+v, %v", info, err)
	}
	if m, err := diskstate.Read(c.cfg.Disks[0].Path); err != nil || m.State != diskstate.Inconsistent || m.MayStart(diskstate.Outdated) == nil {
		t.Errorf("the copy is %+v, %v", m, err)
	}
}

// Whatever happens to the two hosts, and whenever: no byte is trusted that differs, and a round without writes leaves none that differs.
func TestNothingThatDiffersIsTrusted(t *testing.T) {
	errBroken, some := errors.New("the connection breaks"), 0
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 1))
			a, c := newHost(t, 9*chunk+512, 4*chunk), newHost(t, 9*chunk+512, 4*chunk)
			for range 4 {
				a.scribble(r)
				c.scribble(r) // an old copy
			}
			for range 10 {
				x := connect(a, c)
				x.between = func() error {
					switch r.IntN(40) {
					case 0:
						return errBroken
					case 1, 2, 3:
						a.scribble(r)
					}
					return nil
				}
				for range 1 + r.IntN(3) {
					if _, err := x.Round(); errors.Is(err, errBroken) {
						break
					} else {
						a.must(err)
					}
				}
				x.end()
				switch r.IntN(8) {
				case 0:
					a.restart()
				case 1:
					c.restart()
				case 2:
					a.grow(1, 3*chunk)
					c.grow(1, 3*chunk)
				case 3: // a synchronization that broke off
					c.must(c.BeginResync(4))
					c.scribble(r)
					c.restart()
				case 4: // the primary and its replica begin their records anew
					base := checkpoint.BaseID{1, byte(r.Uint32()), byte(r.Uint32())}
					a.Record().Begin(base)
					a.must(a.Record().Commit(base))
				}
				a.scribble(r)
				if trusted(a, c) > 0 {
					some++
				}
			}
			x := connect(a, c)
			defer x.end()
			_, err := x.Round()
			a.must(err)
			equal(a, c)
		})
	}
	if some < 40 {
		t.Errorf("something was trusted only %d times of 120", some)
	}
}

// A disk that goes, and another of the same size in its place, have nothing in common.
func TestAnotherDiskInThePlaceOfOne(t *testing.T) {
	a, c := newHost(t, region, region), newHost(t, region, region)
	a.write(1, 0, []byte("of the first one"))
	x := connect(a, c)
	defer x.end()
	_, err := x.Round()
	a.must(err)
	a.must(a.Detach())
	a.must(os.Remove(a.cfg.Disks[1].Path))
	f, err := os.OpenFile(a.cfg.Disks[1].Path, os.O_RDWR|os.O_CREATE, 0o600)
	a.must(err)
	_, err = a.Attach(f, region, 7)
	a.must(err)
	if n := trusted(a, c); n != 0 {
		t.Errorf("%d bytes are trusted", n)
	}
}

// What a disk holds after a flush that has failed may be older than what was read from it.
func TestADiskThatHasFailed(t *testing.T) {
	a, c := newHost(t, region), newHost(t, region)
	x := connect(a, c)
	defer x.end()
	_, err := x.Round()
	a.must(errors.Join(err, a.Disks()[0].Inject(ipc.DiskFault{Kind: ipc.DiskUnwritable, Seconds: 60})))
	if a.Disks()[0].Sync() == nil || trusted(a, c) != 0 {
		t.Error("the copy is still trusted")
	}
}

// A third host without space reports that at once, and has no base for what it lacks.
func TestNoSpace(t *testing.T) {
	a, c := newHost(t, region), newHost(t, region)
	a.write(0, 0, []byte("data"))
	c.must(c.Disks()[0].Inject(ipc.DiskFault{Kind: ipc.DiskFull, Seconds: 60}))
	x := connect(a, c)
	_, err := x.Round()
	if there := x.end(); err == nil || !errors.Is(there, store.ErrNoSpace) || c.Err() != nil || trusted(a, c) != 0 {
		t.Errorf("here %v, there %v, and its store %v", err, there, c.Err())
	}
}

func TestADiskThatGrowsDuringARound(t *testing.T) {
	a, c := newHost(t, region), newHost(t, region)
	x := connect(a, c)
	defer x.end()
	x.between = func() error {
		a.grow(0, region)
		x.between = nil
		return nil
	}
	if _, err := x.Round(); !errors.Is(err, ErrChanged) {
		t.Errorf("the round ends with %v", err)
	}
}

func TestAnotherReadOnlyImageIsNotOverwritten(t *testing.T) {
	a, c := newHost(t, region, region), newHost(t, region, region)
	a.write(1, chunk, []byte("this image"))
	for _, h := range []*host{a, c} {
		h.cfg.Disks[1].ReadOnly = true
		h.restart()
	}
	x := connect(a, c)
	defer x.end()
	if _, err := x.Round(); err == nil || !strings.Contains(err.Error(), "put the same image on both hosts") || x.sent > 0 {
		t.Errorf("%d bytes were sent: %v", x.sent, err)
	}
}

// A third host that leaves out digests, or has others than were asked for, is given no base.
func TestDigestsHaveToCoverWhatWasWritten(t *testing.T) {
	for name, m := range map[string]checkpoint.DiskDigests{
		"left out":      {ChunkBytes: chunk, First: 1, Zeros: 1, Last: true},
		"too few":       {ChunkBytes: chunk, Zeros: 1, Last: true},
		"too many":      {ChunkBytes: chunk, Zeros: 3},
		"another disk":  {Disk: 1, ChunkBytes: chunk, Zeros: 2, Last: true},
		"another chunk": {ChunkBytes: 512, Zeros: 2, Last: true},
	} {
		var captured bytes.Buffer
		w := checkpoint.NewWriter(&captured)
		a := newHost(t, region)
		a.must(errors.Join(w.Write(&checkpoint.Welcome{}), w.Write(&checkpoint.DiskBase{}), w.Write(&m)))
		x, err := Open(a.Store, struct {
			io.Reader
			io.Writer
		}{&captured, io.Discard}, checkpoint.Hello{}, func(int64, int64) error { return nil })
		a.must(err)
		if _, err := x.Round(); !errors.Is(err, checkpoint.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// What is still on its way when the disks are put to another use does not reach them.
func TestALateCopyChangesNothing(t *testing.T) {
	for name, take := range map[string]func(*host) error{
		"a synchronization": func(c *host) error { return c.BeginResync(4) },
		"a start":           func(c *host) error { _, err := c.Marker(); return err },
		"a primary":         func(c *host) error { return c.Flush() },
		"a newer copy":      func(c *host) error { _, err := c.BeginPreseed(3); return err },
	} {
		c := newHost(t, region)
		late, err := c.BeginPreseed(3)
		c.must(errors.Join(err, take(c)))
		wrote, took := late.Write(checkpoint.DiskWrite{Data: []byte("late")}), late.TakeBase(checkpoint.BaseID{1})
		if !errors.Is(wrote, store.ErrClaimed) || !errors.Is(took, store.ErrClaimed) || c.content(0)[0] != 0 || !c.Base().IsZero() || c.Err() != nil {
			t.Errorf("after %s: %v, %v, %v", name, wrote, took, c.Err())
		}
	}
}

func TestReady(t *testing.T) {
	const gib = 1 << 30
	for _, c := range []struct {
		round        int
		before, left int64
		want         bool
	}{
		{1, 0, smallRemainder, true}, {1, 0, gib, false}, {2, 8 * gib, gib, false}, {2, gib, gib, true}, {3, gib, 2 * gib, true}, {maxRounds, 8 * gib, gib, true},
	} {
		if Ready(c.round, c.before, c.left) != c.want {
			t.Errorf("%+v", c)
		}
	}
}
