package fsproxy

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/storage/hostfile"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func set(t *testing.T, limit *time.Duration, to time.Duration) {
	old := *limit
	t.Cleanup(func() { *limit = old })
	*limit = to
}

// transcript runs good and bad operations, and returns their results.
func transcript(path string, dir Dir) (lines []string) {
	note := func(v any, err error) {
		var errno unix.Errno
		errors.As(err, &errno)
		lines = append(lines, fmt.Sprint(v, err == nil, err == io.EOF, errno, errors.Is(err, fs.ErrClosed), errors.As(err, new(*fs.PathError))))
	}
	const name = "Befund ü\xff\n"
	os.Symlink("..", path+"/out")
	note(dir.OpenRoot("out"))
	note(dir.Open("missing"))
	note(nil, dir.MkdirAll("a/b", 0o700))
	note(nil, dir.Mkdir("a", 0o700))
	note(nil, dir.Remove("a"))
	f := must(dir.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600))
	second := must(dir.Open(name))
	note(nil, Flock(f, unix.LOCK_EX))
	note(nil, Flock(second, unix.LOCK_EX|unix.LOCK_NB))
	note(second.Write([]byte("x")))
	note(nil, second.Close())
	note(nil, second.Close())
	data, back := make([]byte, 2*maxData+5), make([]byte, 3*maxData)
	rand.Read(data)
	note(f.WriteAt(data, 7))
	note(nil, new(Flusher).Wrote(f, len(data)))
	note(f.ReadAt(back, 7))
	note(bytes.HasPrefix(back, data), f.Truncate(3))
	note(f.Write([]byte("ab")))
	note(f.Seek(100, unix.SEEK_DATA))
	note(f.Seek(1, io.SeekStart))
	note(nil, dir.Chtimes(name, time.Unix(1, 0), time.Unix(2, 3)))
	note(nil, dir.Rename(name, "a/f"))
	note(nil, dir.Rename(name, "a/f"))
	info := must(dir.Lstat("a/f"))
	note([]any{info.ModTime(), info.Size(), info.Mode(), SameFile(info, must(f.Stat()))}, SyncDir(dir, "a"))
	fs.WalkDir(dir.FS(), ".", func(_ string, e fs.DirEntry, err error) error { note(e.Type(), err); return nil })
	note(fs.Glob(dir.FS(), "a/*"))
	note(nil, dir.RemoveAll("a"))
	note(nil, dir.Close())
	note(io.ReadAll(f))
	note(nil, f.Close())
	note(nil, f.Sync())
	return lines
}

func TestRemoteBehavesLikeLocal(t *testing.T) {
	a, b := t.TempDir(), t.TempDir()
	want, got := transcript(a, must(OpenLocal(a))), transcript(b, must(Open(t.Context(), hostfile.Targets{}, b)))
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if _, err := Open(t.Context(), hostfile.Targets{Dirs: []string{a}}, b); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("a forbidden directory: %v", err)
	}
}

func TestBatchedBlocks(t *testing.T) {
	const block, blocks = 65552, 40
	path, want := t.TempDir(), make([]byte, blocks*block)
	rand.Read(want)
	dir := must(Open(t.Context(), hostfile.Targets{}, path))
	defer dir.Close()
	f := must(dir.OpenFile("f", os.O_RDWR|os.O_CREATE, 0o600))
	for data := range slices.Chunk(want, block) {
		must(f.Write(data))
	}
	for _, at := range []int64{39 * block, 5, 5 + block, 6} {
		rand.Read(want[at:][:block])
		must(f.WriteAt(want[at:][:block], at))
	}
	must(0, f.Close())
	r, got := must(dir.Open("f")), make([]byte, block)
	defer r.Close()
	for i := range int64(blocks) { // two interleaved readers
		at := (i/2 + i%2*blocks/2) * block
		if must(r.ReadAt(got, at)); !bytes.Equal(got, want[at:][:block]) {
			t.Fatalf("the block at %d differs", at)
		}
	}
	if n, err := r.ReadAt(got, blocks*block); n != 0 || err != io.EOF {
		t.Errorf("at the end: %d, %v", n, err)
	}
	f = must(dir.OpenFile("f", os.O_RDWR, 0))
	f.WriteAt(got, -1)
	if must(f.Stat()); f.Sync() == nil || f.Close() == nil {
		t.Error("the error of a collected write was lost")
	}
}

// Opening a FIFO blocks like a hung server.
func TestHungSession(t *testing.T) {
	for name, limit := range map[string]*time.Duration{"timeout": &timeout, "cancelled": &gracePeriod} {
		t.Run(name, func(t *testing.T) {
			path := t.TempDir()
			must(0, unix.Mkfifo(path+"/fifo", 0o600))
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			dir := must(Open(ctx, hostfile.Targets{}, path))
			for _, name := range []string{"partial", "renamed"} {
				RemoveIfAbandoned(must(dir.OpenFile(name, os.O_CREATE, 0o600)))
			}
			must(0, errors.Join(dir.Rename("renamed", "whole"), os.WriteFile(path+"/renamed", nil, 0o600)))
			t.Run("hang", func(t *testing.T) {
				set(t, &recoveryWait, 0)
				if set(t, limit, 300*time.Millisecond); name == "cancelled" {
					cancel()
				}
				_, hung := dir.Open("fifo")
				_, retry := Open(t.Context(), hostfile.Targets{}, path+"/below")
				for i, err := range []error{hung, retry, dir.Err(), dir.Remove("whole")} {
					if !errors.Is(err, ErrUnavailable) {
						t.Errorf("result %d: %v", i, err)
					}
				}
			})
			must(Open(context.Background(), hostfile.Targets{}, t.TempDir())).Close()

			defer must(os.OpenFile(path+"/fifo", os.O_RDWR, 0)).Close()
			again := must(Open(context.Background(), hostfile.Targets{}, path))
			defer again.Close()
			if left := must(fs.Glob(again.FS(), "*")); !slices.Equal(left, []string{"fifo", "renamed", "whole"}) {
				t.Errorf("after the recovery: %v", left)
			}
		})
	}
}

func TestHelperIsReplaced(t *testing.T) {
	path := t.TempDir()
	dir := must(Open(t.Context(), hostfile.Targets{}, path))
	f := must(dir.OpenFile("f", os.O_CREATE, 0o600))
	for _, fd := range must(filepath.Glob("/proc/self/fd/*")) {
		if to, _ := os.Readlink(fd); strings.HasPrefix(to, path) {
			t.Errorf("this process has opened %s", to)
		}
	}
	must(0, helper.process.Kill())
	for began := time.Now(); helper.process.Signal(unix.Signal(0)) == nil; time.Sleep(time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("timed out: the helper does not exit")
		}
	}
	if _, err := f.ReadAt(make([]byte, 1), 0); !errors.Is(err, ErrUnavailable) || errors.Is(err, io.EOF) {
		t.Errorf("a read without the helper: %v", err)
	}
	must(Open(t.Context(), hostfile.Targets{}, path)).Close()
}

// BenchmarkTransfer measures cached I/O with and without the helper.
func BenchmarkTransfer(b *testing.B) {
	path := b.TempDir()
	for name, dir := range map[string]Dir{"local": must(OpenLocal(path)), "remote": must(Open(b.Context(), hostfile.Targets{}, path))} {
		defer dir.Close()
		f := must(dir.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600))
		defer f.Close()
		for _, size := range []int{64 << 10, 1 << 20} {
			data := make([]byte, size)
			for i, do := range []func([]byte, int64) (int, error){f.WriteAt, f.ReadAt} {
				b.Run(fmt.Sprint(name, []string{"/write/", "/read/"}[i], size), func(b *testing.B) {
					for b.SetBytes(int64(size)); b.Loop(); {
						must(do(data, 0))
					}
				})
			}
		}
	}
}
