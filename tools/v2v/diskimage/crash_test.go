package diskimage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// An import that a loss of power ends leaves no disk or a whole one, and the next one goes on with the right
// half, also where another image was on its way there between.
func TestAnImportSurvivesEveryCrash(t *testing.T) {
	const pieces, piece = 4, 4096
	folder := os.Getenv("POLLUX_TEST_IMAGES") // of the process that this one records
	var disks [2][]byte
	for i := range disks {
		for n := range pieces {
			disks[i] = append(disks[i], bytes.Repeat([]byte{byte(10*i + n + 1)}, piece)...)
		}
	}
	if folder == "" {
		folder = t.TempDir()
		t.Setenv("POLLUX_TEST_IMAGES", folder)
		for i, b := range disks {
			if err := os.WriteFile(filepath.Join(folder, fmt.Sprint(i)), b, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	run := func(ctx context.Context, dir string, i int, onProgress func(done, total int64)) error {
		_, err := Import(ctx, filepath.Join(folder, fmt.Sprint(i)), filepath.Join(dir, "disk0.raw"), Options{piece: piece, Progress: onProgress})
		return err
	}
	tape := shim.Record(t, func(dir string, note func(string)) error {
		for _, i := range []int{0, 1, 0} {
			ctx, cancel := context.WithCancel(context.Background())
			err := run(ctx, dir, i, func(done, total int64) {
				if done > total/2 {
					cancel()
				}
			})
			cancel()
			if !errors.Is(err, context.Canceled) {
				return fmt.Errorf("an import that was ended: %w", err)
			}
		}
		if err := run(context.Background(), dir, 0, nil); err != nil {
			return err
		}
		note("done")
		return nil
	})
	shim.EveryCrash(t, tape, func(dir string, notes []string) error {
		got, err := os.ReadFile(filepath.Join(dir, "disk0.raw"))
		switch {
		case errors.Is(err, fs.ErrNotExist) && !slices.Contains(notes, "done"):
			if err := run(t.Context(), dir, 0, nil); err != nil {
				return err
			}
			if got, err = os.ReadFile(filepath.Join(dir, "disk0.raw")); err != nil {
				return err
			}
		case err != nil:
			return err
		}
		if !bytes.Equal(got, disks[0]) {
			return fmt.Errorf("the disk has %d bytes, and differs", len(got))
		}
		return nil
	})
}
