package reflink

import (
	"bytes"
	"crypto/rand"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func create(t *testing.T, dir string) *os.File {
	f := must(os.CreateTemp(dir, ""))
	t.Cleanup(func() { f.Close() })
	return f
}

func write(f *os.File, offset int64, n int) {
	data := make([]byte, n)
	rand.Read(data)
	must(f.WriteAt(data, offset))
}

func TestClone(t *testing.T) {
	for _, kind := range []string{"xfs", "btrfs"} {
		dir := loopdev.Mount(t, kind, 512<<20)
		t.Run(kind+"/fragmented, dirty and unaligned", func(t *testing.T) {
			src, dst, pieces := create(t, dir), create(t, dir), 0
			if kind == "btrfs" {
				check(unix.IoctlSetPointerInt(int(src.Fd()), unix.FS_IOC_SETFLAGS, durable.NoCOWFlag))
			}
			check(src.Truncate(200*Align + 512))
			for i := range int64(201) {
				write(src, i*Align, 512)
			}
			check(Check(src, dir))
			check(File(t.Context(), dst, src, 201*Align, func(int64) { pieces++ }))
			want := append(must(os.ReadFile(src.Name())), make([]byte, Align-512)...)
			if write(src, 0, Align); !bytes.Equal(must(os.ReadFile(dst.Name())), want) || pieces < 200/pieceExtents {
				t.Errorf("the clone differs, or %d pieces are too few", pieces)
			}
		})
		t.Run(kind+"/64 TiB", func(t *testing.T) {
			const size = 64 << 40
			src, dst, pieces := create(t, dir), create(t, dir), 0
			write(src, size-4*Align, 4*Align)
			write(src, 0, 4*Align)
			check(src.Sync())
			check(File(t.Context(), dst, src, size, func(int64) { pieces++ }))
			if shared := must(SharedBytes(src, size)); shared != 8*Align || pieces > 8 {
				t.Errorf("%d bytes are shared after %d pieces", shared, pieces)
			}
			diff := func() (all []int64) {
				check(src.Sync())
				check(dst.Sync())
				check(Diff(src, dst, size, func(offset, end int64) error { all = append(all, offset, end); return nil }))
				return all
			}
			write(src, 1<<40+512, 512)
			check(unix.Fallocate(int(src.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, Align, Align))
			if got := diff(); !slices.Equal(got, []int64{Align, 2 * Align, 1 << 40, 1<<40 + Align}) {
				t.Errorf("differences: %v", got)
			}
			must(new(Cloner).Piece(dst, src, Align, Align)) // empty, not "up to the end"
			must(new(Cloner).Piece(dst, src, Align, 2*Align))
			if got := diff(); !slices.Equal(got, []int64{1 << 40, 1<<40 + Align}) {
				t.Errorf("after cloning the hole: %v", got)
			}
		})
	}
}

func TestCheck(t *testing.T) {
	old := loopdev.Mount(t, "xfs", 512<<20, "-m", "reflink=0")
	device := must(os.Open(loopdev.New(t, 1<<20, 512)))
	defer device.Close()
	for want, err := range map[string]error{
		"without reflink":  Check(create(t, old), old),
		"same file system": Check(create(t, t.TempDir()), old),
		"XFS or Btrfs":     Check(create(t, old), "/proc"),
		"block device":     Check(device, old),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestReleaseSparesReadersAndLinks(t *testing.T) {
	f := create(t, t.TempDir())
	must(f.WriteString("chart"))
	Release(f)
	reader, writer := must(os.Open(f.Name())), must(os.OpenFile(f.Name(), os.O_RDWR, 0))
	defer reader.Close()
	check(os.Remove(f.Name()))
	if Release(writer); string(must(io.ReadAll(reader))) != "chart" {
		t.Error("the data is gone")
	}
}
