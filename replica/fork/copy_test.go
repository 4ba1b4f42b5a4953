package fork

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc/forkwire"
)

func TestACopyFollowsTheMemory(t *testing.T) {
	memory := make([]byte, 9*forkwire.MaxReadBytes+unit)
	c, err := NewCopy(io.NewSectionReader(bytes.NewReader(memory), 0, int64(len(memory))))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for round, change := range []func(){
		func() { _, _ = rand.NewChaCha8([32]byte{}).Read(memory[unit:]) },
		func() {
			clear(memory[forkwire.MaxReadBytes : 2*forkwire.MaxReadBytes])
			memory[0]++
			memory[len(memory)-1]++
		},
	} {
		change()
		if err := c.Refresh(func() error { return nil }); err != nil {
			t.Fatal(err)
		}
		if got, _ := io.ReadAll(c.Reader()); !bytes.Equal(got, memory) {
			t.Errorf("round %d: the copy differs", round)
		}
	}
	if err := c.Refresh(func() error { return errGone }); !errors.Is(err, errGone) {
		t.Errorf("a copy that was given up: %v", err)
	}
}

func TestDisksThatAreForgottenAreNeitherKeptNorRead(t *testing.T) {
	s := diskOf(t, unit)
	o, f, _ := pair(t.Context(), t, sized(unit), s, 0)
	o.View.Close()
	if writePattern(t, s, 2, 0, unit); o.View.KeptBytes() > 0 || o.Dropped() {
		t.Error("a block is still kept")
	}
	if _, err := f.Memory().ReadAt(make([]byte, unit), 0); err != nil {
		t.Error(err)
	}
	if f.ReadDisk(0, make([]byte, unit), 0) == nil {
		t.Error("a block is read that may have been overwritten")
	}
}
