package durable_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

func TestOverwritesOnAFullBtrfs(t *testing.T) {
	dir := loopdev.Mount(t, "btrfs", 256<<20)
	small, large := filepath.Join(dir, "small"), filepath.Join(dir, "large")
	old := bytes.Repeat([]byte("old "), 1<<18)
	if err := errors.Join(durable.Rewrite(small, []byte("first"), 0o600), os.WriteFile(large, old, 0o600)); err != nil {
		t.Fatal(err)
	}
	f, err := durable.OpenInPlace(large)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if got, err := os.ReadFile(large); err != nil || !bytes.Equal(got, old) {
		t.Fatalf("the content has changed: %v", err)
	}
	loopdev.Fill(t, dir)
	for i := range 6 {
		want := fmt.Appendf(nil, "%*d", 50+100*(i%3), i)
		err := durable.Rewrite(small, want, 0o600)
		if got, _ := os.ReadFile(small); err != nil || !bytes.Equal(bytes.TrimRight(got, " "), want) {
			t.Fatalf("rewrite %d: %v", i, err)
		}
		_, err = f.WriteAt(old, 0)
		if err = errors.Join(err, f.Sync()); err != nil {
			t.Fatalf("overwrite %d: %v", i, err)
		}
	}
}
