package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/vmm"
)

// writeISO writes what begins like the image of a CD, of so many blocks.
func writeISO(t *testing.T, path string, blocks int) {
	t.Helper()
	b := make([]byte, blocks*2048)
	copy(b[32769:], "CD001")
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

type fakeDrive struct{ size int64 }

func (d *fakeDrive) SetMedium(_ int, m *vmm.Medium) error { d.size = m.Size(); return nil }

// The key takes a medium out, and puts in what the path names by then. What can't be put in is named, and the drive stays empty.
func TestMediumOfVMRun(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.iso")
	c := &cdrom{path: path}
	if _, err := c.insert(); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("a file that is not there: %v", err)
	}
	writeISO(t, path, 20)
	if _, err := c.insert(); err != nil {
		t.Fatal(err)
	}
	d := &fakeDrive{size: 20 * 2048}
	for _, step := range []struct {
		file     int // blocks; 0: no CD
		size     int64
		wantText string
	}{{20, 0, "empty"}, {0, 0, "not a CD"}, {30, 30 * 2048, "in the drive"}, {30, 0, "empty"}} {
		if step.file == 0 {
			if err := os.WriteFile(path, make([]byte, 1<<20), 0o600); err != nil {
				t.Fatal(err)
			}
		} else {
			writeISO(t, path, step.file)
		}
		if wantText := c.toggle(d); d.size != step.size || !strings.Contains(wantText, step.wantText) {
			t.Errorf("%+v: %d bytes, %q", step, d.size, wantText)
		}
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}
