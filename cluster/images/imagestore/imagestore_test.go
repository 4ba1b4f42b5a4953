package imagestore

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

func files(t *testing.T, s *Store) int {
	t.Helper()
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		t.Fatal(err)
	}
	return len(entries)
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestFailedWritesLeaveNothing(t *testing.T) {
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	data := make([]byte, 3*bufferBytes)
	for name, c := range map[string]struct {
		ctx  context.Context
		r    io.Reader
		sum  string
		want error
	}{
		"short":     {t.Context(), bytes.NewReader(data[1:]), "", io.ErrUnexpectedEOF},
		"reset":     {t.Context(), io.MultiReader(bytes.NewReader(data[:bufferBytes]), iotest.ErrReader(os.ErrClosed)), "", os.ErrClosed},
		"checksum":  {t.Context(), bytes.NewReader(data), strings.Repeat("0", 64), ErrChecksum},
		"cancelled": {cancelled, bytes.NewReader(data), "", context.Canceled},
	} {
		s := New(t.TempDir(), 0)
		watched := readerFunc(func(p []byte) (int, error) {
			if files(t, s) > 0 {
				t.Errorf("%s: a crash now would leave a file", name)
			}
			return c.r.Read(p)
		})
		if _, _, err := s.Write(c.ctx, watched, int64(len(data)), c.sum); !errors.Is(err, c.want) || files(t, s) > 0 {
			t.Errorf("%s: %v, %d files", name, err, files(t, s))
		}
	}
}

func TestReservedSpaceStaysFree(t *testing.T) {
	const size = 2 * recheckBytes
	s, read := New(loopdev.Tmpfs(t, 4096+size), 4096), 0
	if s.Fits(size) != nil || s.Fits(size+1) == nil {
		t.Fatal("exactly the space beyond the reserve fits")
	}
	_, _, err := s.Write(t.Context(), readerFunc(func(p []byte) (int, error) {
		if read == 0 && s.Fits(1) == nil {
			t.Error("a second write is promised the same space")
		}
		read += len(p)
		s.reserve = 4097 // as if a guest had written meanwhile
		return len(p), nil
	}), size, "")
	if !errors.Is(err, errdefs.ErrRefused) || read != recheckBytes || files(t, s) > 0 {
		t.Errorf("%v after %d bytes", err, read)
	}
	if err := s.Fits(size - 1); err != nil {
		t.Errorf("the failed write still claims space: %v", err)
	}
}

func TestVerifyAndSweep(t *testing.T) {
	s := New(t.TempDir(), 0)
	write := func() (string, func()) {
		sum, unpin, err := s.Write(t.Context(), strings.NewReader("abc"), 3, "")
		if b, _ := os.ReadFile(s.Path(sum)); err != nil || string(b) != "abc" || sum != fmt.Sprintf("%x", sha256.Sum256(b)) {
			t.Fatalf("%s has %q: %v", sum, b, err)
		}
		return sum, unpin
	}
	sum, unpin := write()
	unpin()
	os.WriteFile(s.Path(sum), []byte("abd"), 0o600)
	_, unpin = write() // repairs the file
	for _, c := range []struct {
		before func()
		listed bool
		want   int
	}{{func() {}, false, 1}, {unpin, true, 1}, {func() {}, false, 0}} {
		c.before()
		if err := s.Sweep(sum, func() bool { return c.listed }); err != nil || files(t, s) != c.want {
			t.Errorf("listed %v: %d files, %v", c.listed, files(t, s), err)
		}
	}
}
