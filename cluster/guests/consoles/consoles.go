// Package consoles gives access to the serial consoles and screens of guests, for output and input, on whichever host
// they run.
//
// Console output is stored in a file on the host that runs the guest. Other members forward requests to that host.
package consoles

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// maxOpenFiles limits concurrent reads, because each blocks a thread if the disk hangs.
	maxOpenFiles = 4
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config      *config.Config
	Host        string // this one
	Node        *consensus.Node
	Supervisors *supervisor.Host
	Peers       *peers.Client
	Log         *operations.Log
	Signatures  *operations.Signatures
}

// Consoles gives access to the consoles of all guests.
type Consoles struct {
	p    Deps
	free chan struct{}

	sessions inputSessions
}

// New returns a Consoles.
func New(p Deps) *Consoles {
	return &Consoles{p: p, free: make(chan struct{}, maxOpenFiles), sessions: inputSessions{last: map[[2]string]time.Time{}}}
}

// readRequest asks another daemon for a guest's console output.
type readRequest struct {
	Guest string `json:"guest"`
	Bytes int    `json:"bytes"`
	// After is the cursor from an earlier response; only later output is returned. WaitMS is how long to wait for it.
	After    string `json:"after,omitempty"`
	WaitMS   int64  `json:"wait_ms,omitempty"`
	Operator string `json:"operator,omitempty"`
}

var readCall = operations.Call[readRequest]{Name: "console"}

// Text is the newest part of a guest's console output.
type Text struct {
	Host string `json:"host"` // that stores it
	Text string `json:"text"`
	// Next is the cursor at the end of the text, for requesting later output.
	Next string `json:"next,omitempty"`
}

// Read returns the newest bytes of a guest's console. For a guest that is not running, they come from the host where it
// ran last. If after is a cursor from an earlier response, Read returns only later output, and waits for some.
func (c *Consoles) Read(ctx context.Context, guest string, bytes int, after string, wait time.Duration, operator string) (Text, error) {
	a, err := c.p.Node.Find(guest)
	if err != nil {
		return Text{}, err
	}
	host := a.Primary.Host
	if !a.Runs() {
		host = a.CurrentDisk.Host
	}
	if host == c.p.Host {
		return c.readLocal(ctx, readRequest{Guest: guest, Bytes: bytes, After: after, WaitMS: wait.Milliseconds()})
	}
	if _, ok := c.p.Node.Member(host); !ok {
		return Text{}, errdefs.NoMember(host)
	}
	q := readRequest{Guest: guest, Bytes: bytes, After: after, WaitMS: wait.Milliseconds(), Operator: operator}
	var t Text
	if err := readCall.Send(ctx, c.p.Signatures, c.p.Peers.Ask, host, q, &t); err != nil {
		return t, fmt.Errorf("read the console on %s: %w", host, err)
	}
	return t, nil
}

// Answer reads a console on this host for another member.
func (c *Consoles) Answer(ctx context.Context, from pki.Peer, body []byte) (any, error) {
	q, _, err := readCall.Receive(c.p.Signatures, from, body)
	if err != nil {
		return nil, err
	}
	if _, err := c.p.Node.Find(q.Guest); err != nil { // the name becomes part of a path
		return nil, err
	}
	return c.readLocal(ctx, q)
}

func (c *Consoles) readLocal(ctx context.Context, q readRequest) (Text, error) {
	if q.After != "" {
		return c.follow(ctx, q)
	}
	path := disks.ConsoleLog(c.p.Config.GuestDir(q.Guest))
	return c.read(ctx, func() (Text, error) {
		text, next, err := tail(path, clampBytes(q.Bytes))
		return Text{c.p.Host, text, cursor(c.p.Host, next)}, err
	})
}

func clampBytes(bytes int) int64 { return int64(min(max(bytes, 1), ipc.MaxConsoleBytes)) }

// read runs a read of a local console file. The disk may hang, so it returns as soon as ctx ends.
func (c *Consoles) read(ctx context.Context, how func() (Text, error)) (Text, error) {
	select {
	case c.free <- struct{}{}:
	case <-ctx.Done():
		return Text{}, fmt.Errorf("read the console: %w", ctx.Err())
	}
	type result struct {
		text Text
		err  error
	}
	done := make(chan result, 1)
	go func() {
		defer func() { <-c.free }()
		text, err := how()
		done <- result{text, err}
	}()
	select {
	case r := <-done:
		return r.text, r.err
	case <-ctx.Done():
		return Text{}, fmt.Errorf("read the console: %w", ctx.Err())
	}
}

// tail returns the newest part of a console log and its rotated predecessor, and the file offset at which the text
// ends. The files may be in a directory of the guest's process, which could have replaced them with something else.
func tail(path string, limit int64) (text string, next int64, err error) {
	newest, next, err := readEnd(path, limit)
	if err != nil {
		return "", 0, err
	}
	if missing := limit - int64(len(newest)); missing > 0 {
		earlier, _, err := readEnd(path+".1", missing)
		if err != nil {
			return "", 0, err
		}
		newest = append(earlier, newest...)
	}
	if int64(len(newest)) == limit { // it begins within a line
		if _, whole, more := bytes.Cut(newest, []byte("\n")); more {
			newest = whole
		}
	}
	whole := textfmt.WholeRunes(newest)
	return validUTF8(whole), next - int64(len(newest)-len(whole)), nil
}

// validUTF8 converts console output to a string that JSON can carry.
func validUTF8(b []byte) string { return strings.ToValidUTF8(string(b), "\uFFFD") }

// readEnd returns up to limit bytes from the end of a file, and the file's size. A missing file counts as empty.
func readEnd(path string, limit int64) ([]byte, int64, error) {
	f, size, err := openRegular(path)
	if f == nil {
		return nil, 0, err
	}
	defer f.Close()
	b, err := readSection(f, max(0, size-limit), size)
	return b, size, err
}

// openRegular opens a regular file and returns its size. The file is nil if it does not exist.
func openRegular(path string) (*os.File, int64, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, fmt.Errorf("read the console: %w", err)
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		f.Close()
		return nil, 0, errors.Join(fmt.Errorf("read the console: %s is not a regular file", path), err)
	}
	return f, info.Size(), nil
}

// readSection reads a file between two offsets.
func readSection(f *os.File, from, to int64) ([]byte, error) {
	b, err := io.ReadAll(io.NewSectionReader(f, from, max(0, to-from)))
	if err != nil {
		return nil, fmt.Errorf("read the console: %w", err)
	}
	return b, nil
}
