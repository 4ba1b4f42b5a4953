package dataplane

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/lockstep"
)

// badDisk is a disk in memory with a bad sector, which a write puts elsewhere.
type badDisk struct {
	storage
	data     []byte
	bad      int64 // -1: none
	stubborn bool  // the sector stays bad
}

func (d *badDisk) hit(p []byte, off int64) bool {
	return d.bad >= 0 && off <= d.bad && d.bad < off+int64(len(p))
}

func (d *badDisk) ReadAt(p []byte, off int64) (int, error) {
	if d.hit(p, off) {
		return copy(p, d.data[off:d.bad]), unix.EIO
	}
	if n := copy(p, d.data[off:]); n < len(p) {
		return n, io.EOF
	}
	return len(p), nil
}

func (d *badDisk) WriteAt(p []byte, off int64) (int, error) {
	if d.hit(p, off) {
		if d.stubborn {
			return 0, unix.EIO
		}
		d.bad = -1
	}
	return copy(d.data[off:], p), nil
}

// What the guest reads from a bad sector is the replica's copy, and the sector is good afterwards.
func TestGuestDiskHeals(t *testing.T) {
	const size = 1 << 20
	peerData := bytes.Repeat([]byte("good"), size/4)
	file := &badDisk{data: bytes.Clone(peerData), bad: 300_000}
	clear(file.data[file.bad : file.bad+512])
	var events []audit.Kind
	var asked []int
	worn := ""
	none := errors.New("no replica")
	var refuse error
	d := &guestDisk{
		storage: file, log: zap.NewNop(),
		fetch: func(_ int, p []byte, off int64) error {
			asked = append(asked, len(p))
			copy(p, peerData[off:])
			return refuse
		},
		logEvent: func(k audit.Kind, _ map[string]any) { events = append(events, k) }, onWorn: func(why string) { worn = why },
	}
	got := make([]byte, 500_000)
	if n, err := d.ReadAt(got, 100_000); n != len(got) || err != nil || !bytes.Equal(got, peerData[100_000:600_000]) {
		t.Errorf("%d bytes, %v", n, err)
	}
	if file.bad != -1 || !bytes.Equal(file.data, peerData) {
		t.Error("the disk has not got it back")
	}
	if h, ok := d.suspect(); !ok || h.Errors != 1 || h.Healed != 1 || !strings.Contains(h.Reason, "input/output") {
		t.Errorf("%+v", h)
	}
	if !slices.Equal(events, []audit.Kind{audit.Fault, audit.Heal}) || !slices.Equal(asked, []int{64 << 10}) {
		t.Errorf("%v, asked for %d", events, asked)
	}

	// One that does not take it back is asked again each time, until it is too much.
	file.bad, file.stubborn = 300_000, true
	for i := range wornReads - 1 {
		if worn != "" {
			t.Errorf("given up after %d: %s", i+1, worn)
		}
		if _, err := d.ReadAt(got[:4096], 299_008); err != nil || !bytes.Equal(got[:4096], peerData[:4096]) {
			t.Fatal(err)
		}
	}
	if !strings.Contains(worn, "16 times") {
		t.Errorf("not given up: %q", worn)
	}

	// No host has it: the error goes to the guest, or is left to the process that runs it now.
	refuse = none
	if _, err := d.ReadAt(got, 0); !errors.Is(err, unix.EIO) || !errors.Is(err, none) {
		t.Errorf("read: %v", err)
	}
	refuse = lockstep.ErrNotPrimary
	if _, err := d.ReadAt(got[:512], 300_000); !errors.Is(err, lockstep.ErrNotPrimary) {
		t.Errorf("read: %v", err)
	}
	if _, err := d.ReadAt(got[:512], size-256); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("read behind the end: %v", err)
	}
}
