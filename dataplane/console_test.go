package dataplane

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

// A console log whose disk hangs blocks no caller.
func TestConsoleLogHangs(t *testing.T) {
	r, w, err := os.Pipe() // never read
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	p := &process{console: newConsoleLog(w, nil, 0, zap.NewNop())}
	done := make(chan struct{})
	go func() {
		for range 1000 {
			p.writeConsole(make([]byte, 4096))
		}
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(bound):
		t.Fatal("what leaves the guest waits for the console's log")
	}
}

// kept is what both files of a console log have.
func kept(t *testing.T, path string) (all []byte) {
	t.Helper()
	for _, name := range []string{path + consoleRotatedSuffix, path} {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if len(b) > consoleRotateBytes+consoleLimit {
			t.Errorf("%s has %d bytes", name, len(b))
		}
		all = append(all, b...)
	}
	return all
}

// writeNumbered writes numbered lines and waits until the log has taken them, as it does with a disk that is fast
// enough.
func writeNumbered(t *testing.T, c *consoleLog, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		c.write(fmt.Appendf(nil, "line %010d%s\n", i, strings.Repeat(".", 1000)))
		for end := time.Now().Add(time.Minute); i%500 == 0; {
			c.mu.Lock()
			waits := len(c.pending)
			c.mu.Unlock()
			if waits == 0 {
				break
			}
			if time.Now().After(end) {
				t.Fatal("the log is not written")
			}
		}
	}
}

// A guest that writes without end does not fill the disk, and the newest of what it wrote is there, whole and in order: also after a restart.
func TestConsoleLogHasAnEnd(t *testing.T) {
	path := filepath.Join(t.TempDir(), "console.log")
	const lines, line = 20000, 1016 // 20 MB
	for part := range 2 {
		c, err := openConsoleLog(path, zap.NewNop())
		if err != nil {
			t.Fatal(err)
		}
		writeNumbered(t, c, part*lines/2, (part+1)*lines/2)
		c.close()
	}
	all := kept(t, path)
	if len(all) < consoleRotateBytes {
		t.Fatalf("only %d bytes are left", len(all))
	}
	first := lines - len(all)/line
	for i := first; i < lines; i++ {
		at := len(all) - (lines-i)*line
		if want := fmt.Sprintf("line %010d.", i); !bytes.HasPrefix(all[at:], []byte(want)) {
			t.Fatalf("%q in place of %q", all[at:at+len(want)], want)
		}
	}
}

// A log that grew under a released version frees its space, except for the newest part.
func TestConsoleLogOfARelease(t *testing.T) {
	path := filepath.Join(t.TempDir(), "console.log")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Truncate(100 << 30); err != nil { // sparse
		t.Skip("no file system for large files: ", err)
	}
	if _, err := f.WriteAt([]byte("the last words of a panic\n"), 100<<30); err != nil {
		t.Fatal(err)
	}
	f.Close()
	c, err := openConsoleLog(path, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	c.write([]byte("the next boot\n"))
	c.close()
	if all := kept(t, path); !bytes.HasSuffix(all, []byte("the last words of a panic\nthe next boot\n")) {
		t.Errorf("it ends in %q", all[max(0, len(all)-100):])
	}
}

// If the disk is too slow, the oldest pending output is dropped, and the log notes that.
func TestConsoleLogKeepsTheNewest(t *testing.T) {
	c := &consoleLog{wake: make(chan struct{}, 1)} // no writer runs
	for i := range 5000 {
		c.write(fmt.Appendf(nil, "%08d%s", i, strings.Repeat(".", 992)))
	}
	if n := len(c.pending); n > consoleLimit || n < consoleLimit/4 || n+c.lost != 5000*1000 || !bytes.HasPrefix(c.pending[n-1000:], []byte("00004999")) {
		t.Errorf("%d bytes wait, %d are lost", n, c.lost)
	}
	c.write(make([]byte, 3*consoleLimit))
	if n := len(c.pending); n != consoleLimit || n+c.lost != 5000*1000+3*consoleLimit {
		t.Errorf("%d bytes wait, %d are lost", n, c.lost)
	}
}

// A full disk keeps the log from growing, and not from its newest part.
func TestConsoleLogOnAFullDisk(t *testing.T) {
	fd, err := unix.MemfdCreate("full", unix.MFD_ALLOW_SEALING|unix.MFD_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	full := os.NewFile(uintptr(fd), "full")
	defer full.Close()
	if _, err := unix.FcntlInt(uintptr(fd), unix.F_ADD_SEALS, unix.F_SEAL_GROW); err != nil { // nothing can be written to it
		t.Fatal(err)
	}
	f, err := os.OpenFile(filepath.Join(t.TempDir(), "console.log"), os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	old := bytes.Repeat([]byte("0123456789abcdef"), consoleRotateBytes/16)
	if _, err := f.Write(old); err != nil {
		t.Fatal(err)
	}
	c := &consoleLog{f: f, rotated: full, size: consoleRotateBytes, log: zap.NewNop()}
	err = c.put([]byte("the newest"))
	if info, _ := f.Stat(); err != nil || info.Size() != consoleLimit+10 || c.size != info.Size() {
		t.Errorf("%v: %d bytes, %d are known", err, info.Size(), c.size)
	}
}
