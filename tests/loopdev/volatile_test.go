package loopdev

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pollux-ha/pollux/storage/durable"
)

func TestCutKeepsOnlyWhatWasFlushed(t *testing.T) {
	dir := t.TempDir()
	v := MakeVolatile(t, dir, 512<<20)
	flushed, cached := filepath.Join(dir, "flushed"), filepath.Join(dir, "cached")
	if err := errors.Join(durable.WriteFile(flushed, []byte("kept"), 0o600), os.WriteFile(cached, []byte("lost"), 0o600)); err != nil {
		t.Fatal(err)
	}
	v.Cut()
	kept, err := os.ReadFile(flushed)
	if lost, _ := os.ReadFile(cached); err != nil || string(kept) != "kept" || len(lost) != 0 {
		t.Errorf("after the cut: %q and %q, %v", kept, lost, err)
	}
}
