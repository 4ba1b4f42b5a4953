package store

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

// onDevice puts a block device in the place of a guest's disk.
func onDevice(t *testing.T, cfg Config, device string) {
	t.Helper()
	_ = os.Remove(cfg.Disks[0].Path)
	if err := os.Symlink(device, cfg.Disks[0].Path); err != nil {
		t.Fatal(err)
	}
}

func refuse(t *testing.T, cfg Config, why string) {
	t.Helper()
	s, err := Open(context.Background(), cfg)
	if err == nil {
		s.Close()
	}
	if err == nil || !strings.Contains(err.Error(), why) {
		t.Errorf("the disk is opened (%v), want %q", err, why)
	}
}

// A copy on a block device is synced, taken over and found again like one in a file. Its record of written regions is
// valid as long as nothing else has written to the device.
func TestLifeOfACopyOnADevice(t *testing.T) {
	cfg := config(t.TempDir())
	device := loopdev.New(t, 4<<20, 4096) // larger than the disk, with larger sectors
	onDevice(t, cfg, device)
	s := open(t, cfg)
	if err := s.BeginResync(5); err != nil {
		t.Fatal(err)
	}
	commit(t, s, 1, true, 0, "one")
	commit(t, s, 2, false, diskBytes-3, "two")
	commit(t, s, 3, false, 4096-1, "three")
	id := checkpoint.BaseID{7}
	if !s.TakeBase(id) {
		t.Fatal("no base")
	}
	if err := takeOver(s, 6, 3); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Disks()[0].WriteAt([]byte("own"), 512); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if m := state(t, cfg); m.State != diskstate.Current || m.Term != 6 || m.Device == "" {
		t.Errorf("marker of a copy on a device: %+v", m)
	}

	s = open(t, cfg)
	if s.Base() != id {
		t.Errorf("the record is lost although nothing has written to the device: %s", s.Record().Since(id).Why)
	}
	for at, want := range map[int64]string{0: "one", diskBytes - 3: "two", 4096 - 1: "three", 512: "own"} {
		got := make([]byte, len(want))
		if _, err := s.Disks()[0].ReadAt(got, at); err != nil || string(got) != want {
			t.Errorf("at %d: %q, %v", at, got, err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	f, err := os.OpenFile(device, os.O_RDWR|os.O_SYNC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte("somebody else"), 1<<20); err != nil {
		t.Fatal(err)
	}
	if s = open(t, cfg); s.Base() == id {
		t.Error("the record is still trusted after a foreign write to the device")
	}
}

// A copy is opened only where it was, and only by one. Whatever else has its name keeps what it holds.
func TestDevicesThatAreRefused(t *testing.T) {
	cfg := config(t.TempDir())
	first, second := loopdev.New(t, 2<<20, 512), loopdev.New(t, 2<<20, 512)
	precious := bytes.Repeat([]byte("precious"), 512)
	if err := os.WriteFile(second, precious, 0); err != nil {
		t.Fatal(err)
	}
	onDevice(t, cfg, first)
	s := open(t, cfg)
	if err := takeOver(s, 5, 0); err != nil {
		t.Fatal(err)
	}
	if err := s.BeginResync(6); err != nil { // its replacement would be overwritten
		t.Fatal(err)
	}
	if _, err := os.OpenFile(first, os.O_RDWR|unix.O_EXCL, 0); !errors.Is(err, unix.EBUSY) {
		t.Errorf("while a guest uses it, the host can use the device for something else: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	onDevice(t, cfg, second)
	refuse(t, cfg, "is on another device")
	if err := os.Remove(cfg.Disks[0].Path); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(cfg.Disks[0].Path, make([]byte, diskBytes), 0o600); err != nil {
		t.Fatal(err)
	}
	refuse(t, cfg, "is not a block device")
	onDevice(t, cfg, "/dev/pollux-is-not-there")
	refuse(t, cfg, "which does not exist")

	onDevice(t, cfg, first)
	large := cfg
	large.Disks = []DiskConfig{{Path: cfg.Disks[0].Path, Size: 2<<20 + 512}}
	refuse(t, large, "has 2097152 bytes")
	if err := os.WriteFile(cfg.Disks[0].Path+".mark", []byte("?"), 0o600); err != nil {
		t.Fatal(err)
	}
	refuse(t, cfg, "remove the marker")

	if err := os.Remove(cfg.Disks[0].Path + ".mark"); err != nil {
		t.Fatal(err)
	}
	holder, err := os.OpenFile(first, os.O_RDONLY|unix.O_EXCL, 0)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := Open(ctx, cfg); !errors.Is(err, ErrBusy) {
		t.Errorf("a device that is opened exclusively elsewhere: %v", err)
	}
	go holder.Close()
	open(t, cfg) // waits for its predecessor's exit

	got := make([]byte, len(precious))
	f, err := os.Open(second)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.ReadAt(got, 0); err != nil || !bytes.Equal(got, precious) {
		t.Errorf("the other device was written to (%v)", err)
	}
}

// What is made zero is zero to the byte, whatever the device's sectors are and whether it can do it itself.
func TestZeroesOnADevice(t *testing.T) {
	for _, sector := range []uint32{512, 4096} {
		for _, able := range []bool{true, false} {
			cfg := config(t.TempDir())
			onDevice(t, cfg, loopdev.New(t, 2<<20, sector))
			d := open(t, cfg).Disks()[0]
			if !d.zeroes.Load() {
				t.Skip("needs a kernel whose loop devices can make a range zero")
			}
			d.zeroes.Store(able)
			want := bytes.Repeat([]byte{7}, diskBytes)
			if _, err := d.WriteAt(want, 0); err != nil {
				t.Fatal(err)
			}
			for _, z := range []struct {
				at, n int64
				unmap bool
			}{{0, 512, true}, {4096 - 512, 4096 + 1024, true}, {64 << 10, 64 << 10, false}, {diskBytes - 8192 - 512, 8192 + 512, true}} {
				w := checkpoint.DiskWrite{Offset: z.at, Zeros: z.n, Unmap: z.unmap}
				written, err := zero(d, &w, never)
				if err != nil {
					t.Fatal(err)
				}
				if able && z.n >= 8192 && written > 0 {
					t.Errorf("%d bytes were written to make %d zero", written, z.n)
				}
				clear(want[z.at : z.at+z.n])
			}
			got := make([]byte, diskBytes)
			if _, err := d.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
				t.Errorf("sectors of %d, able %v: other bytes are zero than should be (%v)", sector, able, err)
			}
		}
	}
}
