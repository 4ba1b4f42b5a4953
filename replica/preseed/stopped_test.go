package preseed

import (
	"bytes"
	"errors"
	"os"
	"runtime"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/storage/space"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

const stoppedSize = 20 * chunk

func (h *host) isMarked(state diskstate.State) bool {
	m, err := diskstate.Read(h.cfg.Disks[0].Path)
	return err == nil && m.State == state && (state != diskstate.Current || m.Term == 3)
}

// writeOutside is another program that writes to the disk file.
func (h *host) writeOutside() {
	f, err := os.OpenFile(h.cfg.Disks[0].Path, os.O_WRONLY, 0)
	h.must(err)
	_, err = f.WriteAt([]byte("outside"), 0)
	h.must(errors.Join(err, f.Close(), os.Chtimes(f.Name(), time.Time{}, time.Now().Add(time.Second))))
}

func copyStopped(a, b *host, between func() error) error {
	x := connectIn(a, b, 3)
	defer x.end()
	x.between = between
	return x.CopyStopped(3)
}

func TestCopyOfAStoppedGuest(t *testing.T) {
	a, b := newHost(t, stoppedSize), newHost(t, stoppedSize)
	a.write(0, 0, bytes.Repeat([]byte("data"), 3*chunk))
	a.restart()
	broken := errors.New("the link is down")
	if err := copyStopped(a, b, func() error { return broken }); !errors.Is(err, broken) || !b.isMarked(diskstate.Inconsistent) || b.Unchanged() {
		t.Fatalf("an interrupted copy counts: %v", err)
	}
	a.must(copyStopped(a, b, nil))
	a.restart()
	b.restart()
	equal(a, b)
	if n := trusted(a, b); n != stoppedSize || !a.isMarked(diskstate.Current) || !b.isMarked(diskstate.Current) || !a.Unchanged() || !b.Unchanged() {
		t.Errorf("%d bytes are trusted; unchanged: %t, %t", n, a.Unchanged(), b.Unchanged())
	}
}

// No record covers a write from outside, whenever it comes.
func TestWriteFromOutsideToAStoppedGuest(t *testing.T) {
	a, b := newHost(t, stoppedSize), newHost(t, stoppedSize)
	a.write(0, 0, bytes.Repeat([]byte("data"), 3*chunk))
	a.restart()
	if err := copyStopped(a, b, func() error { a.writeOutside(); return nil }); !errors.Is(err, store.ErrModified) || trusted(a, b) != 0 {
		t.Fatalf("during the copy: %v", err)
	}
	a.restart()
	a.must(copyStopped(a, b, nil))
	equal(a, b)
	a.writeOutside()
	if a.restart(); a.Unchanged() || trusted(a, b) != 0 {
		t.Error("a write between the copy and the exit of its process is not noticed")
	}
}

func TestCopyLeavesTheReserve(t *testing.T) {
	const size = 64 << 20
	dir := loopdev.Tmpfs(t, size)
	a, b := newHost(t, size), newHostIn(t, dir, size)
	a.write(0, 0, bytes.Repeat([]byte("data"), size/4))
	a.restart()
	x := connectIn(a, b, 3)
	err := errors.Join(x.CopyStopped(3), x.end())
	if left, _ := space.Of(dir); !errors.Is(err, store.ErrNoSpace) || left.FreeBytes < space.Reserve(size)*9/10 {
		t.Errorf("%d bytes are free: %v", left.FreeBytes, err)
	}
}

// replaceOutside is another program that moves the disk file away, and puts an older one in its place.
func (h *host) replaceOutside() {
	path := h.cfg.Disks[0].Path
	h.must(errors.Join(os.Rename(path, path+".old"), os.WriteFile(path, bytes.Repeat([]byte{7}, stoppedSize), 0o600), os.Chtimes(path, time.Time{}, time.Unix(1, 0))))
}

// awaitFileClock returns when the coarse clock that dates files has passed the time of the call.
func awaitFileClock(t *testing.T) {
	var now unix.Timespec
	for called := time.Now().UnixNano(); now.Nano() <= called; runtime.Gosched() {
		if err := unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &now); err != nil {
			t.Error(err)
			return
		}
	}
}

func TestChangeFromOutsideVoidsTheCopy(t *testing.T) {
	for name, change := range map[string]func(source, target *host){
		"the source is replaced": func(a, _ *host) { a.replaceOutside() },
		"the target is replaced": func(_, b *host) { b.replaceOutside() },
		"the target is written":  func(_, b *host) { b.writeOutside() },
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newHost(t, stoppedSize), newHost(t, stoppedSize)
			a.restart() // with nothing to send, the change can't coincide with one of the target's writes
			x := connectIn(a, b, 3)
			x.between = sync.OnceValue(func() error {
				awaitFileClock(t)
				change(a, b)
				return nil
			})
			if err := errors.Join(x.CopyStopped(3), x.end()); !errors.Is(err, store.ErrModified) || !b.isMarked(diskstate.Inconsistent) {
				t.Fatalf("the copy counts: %v", err)
			}
			a.restart()
			b.restart()
			a.must(copyStopped(a, b, nil))
			equal(a, b)
		})
	}
}
