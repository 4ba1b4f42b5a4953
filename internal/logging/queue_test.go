package logging

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/zap"
)

// limit bounds waits for what must come about.
const limit = 60 * time.Second

// TestMain lets the test binary act as a process that logs and then exits in one of several ways.
func TestMain(m *testing.M) {
	if how := os.Getenv("LOGGING_TEST_END"); how != "" {
		logAndEnd(how)
	}
	os.Exit(m.Run())
}

func logAndEnd(how string) {
	log, err := New("info", Stderr())
	if err != nil {
		panic(err)
	}
	for i := range 100 {
		log.Info("line", zap.Int("n", i))
	}
	switch how {
	case "crash":
		var nothing *zap.Logger
		go nothing.Core() // a nil pointer, on an unguarded goroutine
		select {}
	case "end":
		_ = log.Sync()
	case "wait":
		_, _ = os.Stdin.Read(make([]byte, 1))
		log.Info("it lives")
	}
	os.Exit(0)
}

// The last lines get out, whatever the log is written to. An overloaded host may write a line late and lose it in the
// crash, but not repeatedly.
func TestLastLines(t *testing.T) {
	for _, how := range []string{"crash", "end"} {
		for _, to := range []string{"pipe", "file"} {
			t.Run(how+" "+to, func(t *testing.T) {
				var text string
				for range 10 {
					text = lastLines(t, how, to)
					if strings.Count(text, `"msg":"line"`) == 100 && strings.Contains(text, "goroutine ") == (how == "crash") {
						return
					}
				}
				t.Errorf("lines are missing, or the crash is not reported:\n%s", text)
			})
		}
	}
}

// lastLines is the log of a process that ends.
func lastLines(t *testing.T, how, to string) string {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "LOGGING_TEST_END="+how)
	var out strings.Builder // through a pipe
	cmd.Stderr = &out
	path := filepath.Join(t.TempDir(), "log")
	if to == "file" {
		f, err := os.Create(path)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		cmd.Stderr = f
	}
	if err := cmd.Run(); (err != nil) != (how == "crash") {
		t.Errorf("it ended with %v", err)
	}
	if to == "file" {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	return out.String()
}

// There is no reader, and the pipe or the journal's socket is full. A process that crashes or has finished still exits.
func TestExitWithoutAReader(t *testing.T) {
	for _, how := range []string{"crash", "end"} {
		for _, to := range []string{"pipe", "journal"} {
			t.Run(how+" "+to, func(t *testing.T) {
				r, w, err := os.Pipe()
				if to == "journal" {
					r, w, err = socketPair()
				}
				if err != nil {
					t.Fatal(err)
				}
				defer r.Close()
				fill(t, w)
				cmd := exec.Command(os.Args[0])
				cmd.Env = append(os.Environ(), "LOGGING_TEST_END="+how)
				if to == "journal" {
					cmd.Env = append(cmd.Env, "JOURNAL_STREAM=8:1")
				}
				cmd.Stderr = w
				if err := cmd.Start(); err != nil {
					t.Fatal(err)
				}
				w.Close()
				ended := make(chan struct{})
				go func() { _ = cmd.Wait(); close(ended) }()
				select {
				case <-ended:
				case <-time.After(limit):
					_ = cmd.Process.Kill()
					t.Error("it hangs")
				}
			})
		}
	}
}

func socketPair() (r, w *os.File, err error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	return os.NewFile(uintptr(fds[0]), "reader"), os.NewFile(uintptr(fds[1]), "writer"), nil
}

// The reader dies: the process lives on.
func TestAReaderThatDies(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "LOGGING_TEST_END=wait")
	cmd.Stderr = w
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	w.Close()
	if _, err := bufio.NewReader(r).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	r.Close()
	in.Close()
	if err := cmd.Wait(); err != nil {
		t.Errorf("the process went with its log's reader: %v", err)
	}
}

// fill fills a pipe or a socket.
func fill(t *testing.T, to *os.File) {
	t.Helper()
	fd := int(to.Fd())
	if err := syscall.SetNonblock(fd, true); err != nil {
		t.Fatal(err)
	}
	for _, n := range []int{4096, 1} {
		for err := error(nil); err == nil; {
			_, err = syscall.Write(fd, make([]byte, n))
		}
	}
	if err := syscall.SetNonblock(fd, false); err != nil {
		t.Fatal(err)
	}
}

// gate is a reader that can be kept from reading.
type gate struct {
	mu    sync.Mutex // held: it does not read
	text  strings.Builder
	fails error
}

func (g *gate) Write(p []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.fails != nil {
		return 0, g.fails
	}
	return g.text.Write(p)
}

// account returns how many lines are present, and how many are reported missing. Those present must be in order.
func account(t *testing.T, text string) (there, missing int) {
	t.Helper()
	last := -1
	for line := range strings.Lines(text) {
		var l struct {
			N     int
			Lines int
		}
		if err := json.Unmarshal([]byte(line), &l); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		if l.Lines > 0 {
			missing += l.Lines
			last += l.Lines
			continue
		}
		if l.N != last+1 {
			t.Fatalf("line %d follows %d", l.N, last)
		}
		last = l.N
		there++
	}
	return there, missing
}

// written waits until nothing waits any more, also on a machine that is out of breath.
func written(t *testing.T, q *Queue) {
	t.Helper()
	for end := time.Now().Add(limit); q.Sync() != nil; {
		if time.Now().After(end) {
			t.Fatal("the lines are never written")
		}
	}
}

func TestLinesWithoutAReader(t *testing.T) {
	g := &gate{}
	q := NewQueue(g)
	n := 0
	logLines := func(lines int) {
		for range lines {
			_, _ = fmt.Fprintf(q, "{\"n\":%d,\"pad\":%q}\n", n, strings.Repeat("x", 1000))
			n++
		}
	}
	logLines(10)
	if q.Lost() != 0 || q.Problem() != "" {
		t.Errorf("lost %d, %q", q.Lost(), q.Problem())
	}
	g.mu.Lock()
	logLines(3000) // a thousand fit; each of the rest would wait for the timeout, but only the first does
	if lost := q.Lost(); lost < 1000 || lost > 2500 {
		t.Errorf("%d lines of 3000 are lost", lost)
	}
	if !errors.Is(q.Sync(), errUnread) {
		t.Error("Sync reports that the lines are written")
	}
	for end := time.Now().Add(limit); !strings.Contains(q.Problem(), "it has not been read for"); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("it is never reported: %q", q.Problem())
		}
	}
	g.mu.Unlock()
	written(t, q)
	logLines(5)
	written(t, q)
	g.mu.Lock()
	defer g.mu.Unlock()
	if there, missing := account(t, g.text.String()); there+missing != n || uint64(missing) != q.Lost() {
		t.Errorf("%d lines are present and %d are reported missing, of %d; %d are lost", there, missing, n, q.Lost())
	}
}

// A full disk under the log: what could not be written is counted, too.
func TestLinesThatCantBeWritten(t *testing.T) {
	g := &gate{fails: errors.New("no space left on device")}
	q := NewQueue(g)
	for n := range 20 {
		if n == 15 {
			if !strings.Contains(q.Problem(), "no space left on device, 15 lines are lost") {
				t.Errorf("%q", q.Problem())
			}
			g.mu.Lock()
			g.fails = nil
			g.mu.Unlock()
		}
		_, _ = fmt.Fprintf(q, "{\"n\":%d}\n", n)
		written(t, q)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if there, missing := account(t, g.text.String()); there != 5 || missing != 15 || !strings.Contains(g.text.String(), "no space left") {
		t.Errorf("%d are there, %d missing:\n%s", there, missing, g.text.String())
	}
}
