package demo

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"github.com/pollux-ha/pollux/tools/testbed"
)

// load is a redis-benchmark that runs until it is stopped: 50 clients that cycle through the kinds of request.
type load struct {
	cmd  *exec.Cmd
	log  string
	done chan struct{}

	mu      sync.Mutex
	stopped bool
	failure error
}

// startLoad starts a load in the clients' network namespace.
func startLoad(l *testbed.Lab) (*load, error) {
	host, port, err := net.SplitHostPort(guestAddress)
	if err != nil {
		return nil, err
	}
	b := &load{log: filepath.Join(l.Dir, "load.log"), done: make(chan struct{})}
	log, err := os.OpenFile(b.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("start the load: %w", err)
	}
	defer log.Close()
	// -l loops forever; -r spreads the keys.
	b.cmd = exec.Command("redis-benchmark", "-h", host, "-p", port, "-t", "set,get,incr", "-n", "20000", "-c", "50", "-r", "1000", "-q", "-l")
	b.cmd.Stdout, b.cmd.Stderr = log, log
	if err := l.StartClient(b.cmd); err != nil {
		return nil, fmt.Errorf("start the load: %w", err)
	}
	go func() {
		_ = b.cmd.Wait() // the outcome is in ProcessState
		b.mu.Lock()
		if !b.stopped {
			b.failure = fmt.Errorf("redis-benchmark exited unexpectedly (%s): %s", b.cmd.ProcessState, b.logTail())
		}
		b.mu.Unlock()
		close(b.done)
	}()
	return b, nil
}

// logTail returns the end of redis-benchmark's output.
func (b *load) logTail() string {
	out, err := os.ReadFile(b.log)
	if err != nil {
		return err.Error()
	}
	out = bytes.TrimSpace(bytes.ReplaceAll(out, []byte("\r"), []byte("\n")))
	lines := strings.Split(string(out), "\n")
	return strings.Join(lines[max(0, len(lines)-3):], " | ")
}

// failed returns an error if the load has exited on its own.
func (b *load) failed() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.failure
}

// stop stops the load and returns any earlier failure.
func (b *load) stop() error {
	b.mu.Lock()
	b.stopped = true
	b.mu.Unlock()
	_ = b.cmd.Process.Kill() // it may have exited already
	<-b.done
	return b.failed()
}
