// Package probes checks whether the application in a guest's fork responds, from inside the fork's network namespace.
package probes

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// retryDelay is the time between two tries of a probe.
	retryDelay = 250 * time.Millisecond
	// maxHeaderBytes limits the header of an HTTP response, and maxOutputBytes what is kept of a command's output.
	maxHeaderBytes = 64 << 10
	maxOutputBytes = 400
)

// errNoResponse is the result of a probe that was never answered.
var errNoResponse = errors.New("no response")

// Target is a fork as probes reach it.
type Target struct {
	Guest    string
	Network  *os.File // its namespace
	Address  netip.Addr
	Commands map[string][]string // of the host's configuration
}

// CommandError is the failure of a command. Its output is not part of the error's text, because it may hold a password
// or a guest's data.
type CommandError struct {
	error
	Stderr string
}

// Await tries a probe until it succeeds. If ctx ends first, it returns the error of the last try that ran to
// completion.
func (t Target) Await(ctx context.Context, p drill.Probe) error {
	for last := errNoResponse; ; {
		err := t.try(ctx, p)
		if err == nil {
			return nil
		}
		if end, limited := ctx.Deadline(); ctx.Err() == nil && (!limited || time.Now().Before(end)) { // a dial may notice the deadline first
			last = err
		}
		select {
		case <-ctx.Done():
			return last
		case <-time.After(retryDelay):
		}
	}
}

func (t Target) try(ctx context.Context, p drill.Probe) error {
	if p.Command != "" {
		return t.inNamespace(func() error { return t.run(ctx, t.Commands[p.Command]) })
	}
	var conn net.Conn
	err := t.inNamespace(func() (err error) {
		// With a literal address the socket is created on this thread.
		conn, err = new(net.Dialer).DialContext(ctx, "tcp4", netip.AddrPortFrom(t.Address, p.Port).String())
		return err
	})
	if errors.Is(err, unix.EHOSTUNREACH) {
		return fmt.Errorf("the address %v does not respond on that NIC", t.Address)
	}
	if err != nil {
		return err
	}
	defer conn.Close()
	if p.URL == nil {
		return nil
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	return get(conn, p)
}

// get requests a page. The URL's host is only sent in the Host header, and redirects are not followed.
func get(conn net.Conn, p drill.Probe) error {
	q := &http.Request{Method: http.MethodGet, URL: p.URL, Header: http.Header{"User-Agent": {"pollux-drill"}}, Close: true}
	if err := q.Write(conn); err != nil {
		return err
	}
	for from := bufio.NewReader(io.LimitReader(conn, maxHeaderBytes)); ; {
		response, err := http.ReadResponse(from, q) //nolint:bodyclose // to close it would read it; the connection is closed
		switch {
		case err != nil:
			return errors.New("the response is not HTTP, or is truncated")
		case response.StatusCode >= http.StatusBadRequest:
			return fmt.Errorf("the server returned status %d", response.StatusCode)
		case response.StatusCode >= http.StatusOK:
			return nil
		}
	}
}

// run runs a command as the first process of a PID namespace, so that all its children end with it. It is killed when
// the daemon exits.
func (t Target) run(ctx context.Context, argv []string) error {
	if len(argv) == 0 {
		return errors.New("the host's configuration has no such command")
	}
	var stderr tail
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "POLLUX_GUEST=" + t.Guest, "POLLUX_ADDRESS=" + t.Address.String()}
	cmd.Dir, cmd.Stderr, cmd.WaitDelay = "/", &stderr, time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID, Pdeathsig: unix.SIGKILL}
	if err := cmd.Run(); err != nil {
		return CommandError{err, textfmt.Short(strings.Join(strings.Fields(string(stderr)), " "), maxOutputBytes)}
	}
	return nil
}

// tail keeps the last bytes that are written to it.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	all := append(*t, p...)
	*t = append((*t)[:0], all[max(len(all)-maxOutputBytes, 0):]...)
	return len(p), nil
}

// inNamespace calls fn on a thread that is temporarily in the fork's network namespace.
func (t Target) inNamespace(fn func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		home, err := netns.Get()
		if err == nil {
			defer home.Close()
			err = netns.Set(netns.NsHandle(t.Network.Fd()))
		}
		if err != nil {
			runtime.UnlockOSThread()
			done <- fmt.Errorf("enter the fork's network: %w", err)
			return
		}
		err = fn()
		if netns.Set(home) == nil { // otherwise the thread ends with its goroutine
			runtime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}
