package dataplane

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/dataplane/confine"
)

// An event writer (ipc.StartEventWriter) is a helper process that holds the host's event log for one data plane. It
// receives events over a private socket and logs them under the guest's name. It exits with its data plane, after
// writing the last event.

const (
	eventWriterSocket    = 3
	maxEventRequestBytes = 2 * audit.MaxLine // maximum size of a request, in bytes
)

// allowedKinds lists the event kinds that a data-plane process may log.
var allowedKinds = []audit.Kind{
	audit.GuestStart, audit.GuestStop, audit.GuestReset, audit.GuestKept, audit.GuestDump, audit.GuestBackup, audit.GuestExport, audit.Protect, audit.GoSolo, audit.RoleChange,
	audit.Takeover, audit.Switchover, audit.Surrender, audit.Fault, audit.Heal, audit.DiskMark, audit.Operator,
	audit.GuestSuspend, audit.GuestDevice, audit.GuestCrash,
	audit.Evidence,
}

type (
	eventWriterRequest struct {
		ID    uint64      `json:"id"`
		Event audit.Event `json:"event"`
	}
	// eventWriterResponse answers the request with the same ID. ID 0 reports the result of opening the log.
	eventWriterResponse struct {
		ID        uint64 `json:"id"`
		Error     string `json:"error,omitempty"`
		Uncertain bool   `json:"uncertain,omitempty"`
	}
)

// RunEventWriter is the command of an event writer, which logs the events that a guest's data plane sends it.
type RunEventWriter struct {
	Log         string // the event log
	Host, Guest string
	Root        string // an empty directory to mount on
	Strict      bool   // exit on any unexpected system call
}

// Run returns only when the data plane has exited, so that the events about that exit are still written.
func (s RunEventWriter) Run() error {
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM, syscall.SIGPIPE)
	socket := os.NewFile(eventWriterSocket, "events")
	if socket == nil {
		return errors.New("this command is started by a data-plane process")
	}
	return serveEvents(socket, s.Log, s.Host, s.Guest, func() error { return confineEventWriter(s.Log, s.Root, s.Strict) })
}

// confineEventWriter confines an event writer, because its input comes from a process that the guest may have
// compromised. It stays root, which owns the log.
func confineEventWriter(path, root string, strict bool) error {
	_, err := confine.Apply(confine.Options{
		Root: root, Without: "it has no mounts of its own", WithoutUser: "the event log is root's", Kill: strict,
		Dirs: []confine.Dir{{Path: filepath.Dir(path), Writable: true}},
	})
	return err
}

// serveEvents is an event writer's main loop.
func serveEvents(socket io.ReadWriter, path, host, guest string, sandbox func() error) error {
	enc := json.NewEncoder(socket)
	log, err := audit.Open(path, host)
	if err == nil {
		defer log.Close()
		err = sandbox()
	}
	if err != nil {
		return errors.Join(err, enc.Encode(eventWriterResponse{Error: err.Error()}))
	}
	if err := enc.Encode(eventWriterResponse{}); err != nil {
		return fmt.Errorf("answer the data-plane process: %w", err)
	}
	in := bufio.NewScanner(socket)
	in.Buffer(make([]byte, 0, 4096), maxEventRequestBytes)
	for in.Scan() {
		var req eventWriterRequest
		d := json.NewDecoder(bytes.NewReader(in.Bytes()))
		d.UseNumber() // keep epoch numbers exact
		if err := d.Decode(&req); err != nil {
			return fmt.Errorf("invalid request: %w", err)
		}
		resp := eventWriterResponse{ID: req.ID}
		if err := writeEvent(log, req.Event, guest); err != nil {
			resp.Error, resp.Uncertain = err.Error(), errors.Is(err, audit.ErrUncertain)
		}
		// A data plane that no longer reads is exiting. The events that it has sent are still written.
		_ = enc.Encode(resp)
	}
	return in.Err()
}

// writeEvent appends an event. It overrides the guest, actor and time that the data plane has claimed.
func writeEvent(log *audit.Log, e audit.Event, guest string) error {
	if !slices.Contains(allowedKinds, e.Kind) {
		return fmt.Errorf("an event of the kind %q is not a data-plane process's to write", e.Kind)
	}
	e.Guest, e.Actor, e.Time = guest, actor, time.Time{}
	ctx, cancel := context.WithTimeout(context.Background(), logTimeout)
	defer cancel()
	return log.Record(ctx, e)
}

// errEventWriter means that the event writer is gone.
var errEventWriter = errors.New("the process that writes the event log is gone, and its daemon has sent no other")

type eventWriterConn interface {
	io.ReadWriteCloser
	SetWriteDeadline(time.Time) error
}

// eventWriter is the data plane's client of an event writer.
type eventWriter struct {
	socket  eventWriterConn
	sending sync.Mutex

	mu      sync.Mutex
	next    uint64
	waiting map[uint64]chan error
	gone    error
}

// startEventWriter starts an event writer and waits until it has opened the log.
func startEventWriter(cfg ipc.ProcessConfig) (*eventWriter, error) {
	cmd, socket, err := ipc.StartEventWriter([]string{"/proc/self/exe"}, cfg, os.Stderr)
	if err != nil {
		return nil, err
	}
	// It outlives this process, and is reaped by the process that inherits it.
	if err := cmd.Process.Release(); err != nil {
		socket.Close()
		return nil, fmt.Errorf("start the process that writes the event log: %w", err)
	}
	return connectEventWriter(socket)
}

// connectEventWriter waits for an event writer's first response, and returns a client for it.
func connectEventWriter(socket eventWriterConn) (*eventWriter, error) {
	s := &eventWriter{socket: socket, waiting: map[uint64]chan error{}}
	dec := json.NewDecoder(bufio.NewReader(socket))
	var resp eventWriterResponse
	if err := dec.Decode(&resp); err != nil {
		socket.Close()
		return nil, fmt.Errorf("%w: %w", errEventWriter, err)
	}
	if resp.Error != "" {
		socket.Close()
		return nil, errors.New(resp.Error)
	}
	go s.readResponses(dec)
	return s, nil
}

func (s *eventWriter) readResponses(dec *json.Decoder) {
	for {
		var resp eventWriterResponse
		if err := dec.Decode(&resp); err != nil {
			s.end(errEventWriter)
			return
		}
		s.mu.Lock()
		result := s.waiting[resp.ID]
		delete(s.waiting, resp.ID)
		s.mu.Unlock()
		if result != nil {
			result <- resp.err()
		}
	}
}

func (resp eventWriterResponse) err() error {
	switch {
	case resp.Error == "":
		return nil
	case resp.Uncertain:
		return fmt.Errorf("%w (%s)", audit.ErrUncertain, resp.Error)
	}
	return errors.New(resp.Error)
}

// end marks the event writer as gone and fails all pending requests.
func (s *eventWriter) end(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone == nil {
		s.gone = why
	}
	for id, result := range s.waiting {
		delete(s.waiting, id)
		result <- fmt.Errorf("%w: %w", audit.ErrUncertain, s.gone)
	}
}

// Append returns nil only after the event is durable, as audit.Log's does.
func (s *eventWriter) Append(ctx context.Context, e audit.Event) error {
	result := make(chan error, 1)
	id, err := s.send(ctx, e, result)
	if err != nil {
		return err
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		s.mu.Lock()
		delete(s.waiting, id)
		s.mu.Unlock()
		return fmt.Errorf("write to the event log: %w: %w", audit.ErrUncertain, ctx.Err())
	}
}

func (s *eventWriter) send(ctx context.Context, e audit.Event, result chan error) (id uint64, err error) {
	// Don't write with mu held: the event writer may not read on until its responses have been consumed.
	s.sending.Lock()
	defer s.sending.Unlock()
	s.mu.Lock()
	if err := s.gone; err != nil {
		s.mu.Unlock()
		return 0, err
	}
	s.next++
	id = s.next
	s.waiting[id] = result
	s.mu.Unlock()
	defer func() {
		if err != nil {
			s.mu.Lock()
			delete(s.waiting, id)
			s.mu.Unlock()
		}
	}()
	b, err := json.Marshal(eventWriterRequest{ID: id, Event: e})
	if err != nil {
		return 0, fmt.Errorf("encode the event: %w", err)
	}
	if len(b) > audit.MaxLine {
		return 0, fmt.Errorf("the event takes %d bytes, a line holds at most %d: shorten its detail", len(b), audit.MaxLine)
	}
	// An event writer whose disk hangs eventually stops reading, and the caller must not wait beyond its deadline.
	deadline, _ := ctx.Deadline()
	n, err := 0, s.socket.SetWriteDeadline(deadline)
	if err == nil {
		n, err = s.socket.Write(append(b, '\n'))
	}
	switch {
	case err == nil:
		return id, nil
	case n > 0: // a partial write has corrupted the stream
		s.end(errEventWriter)
		return 0, fmt.Errorf("%w: %w", audit.ErrUncertain, errEventWriter)
	case !errors.Is(err, os.ErrDeadlineExceeded):
		s.end(errEventWriter)
		return 0, errEventWriter
	}
	return 0, fmt.Errorf("send the event to be written: %w", err)
}

// Close closes the connection. Appended events are already durable.
func (s *eventWriter) Close() error {
	s.end(audit.ErrClosed)
	return s.socket.Close()
}

func (s *eventWriter) isGone() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gone != nil
}

// eventWriters is the event log of a confined process: the current event writer, which is replaced if it dies.
type eventWriters struct {
	mu      sync.Mutex
	active  *eventWriter
	next    chan struct{} // closed when active is replaced
	closing chan struct{} // closed to stop waiting for a replacement
}

func newEventWriters(first *eventWriter) *eventWriters {
	return &eventWriters{active: first, next: make(chan struct{}), closing: make(chan struct{})}
}

func (s *eventWriters) current() (*eventWriter, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.active, s.next
}

// Append writes through the current event writer. It does not wait for a replacement, because the daemon's message that
// brings one may be waiting for the caller.
func (s *eventWriters) Append(ctx context.Context, e audit.Event) error {
	active, _ := s.current()
	return active.Append(ctx, e)
}

func (s *eventWriters) gone() bool {
	active, _ := s.current()
	return active.isGone()
}

// awaitReplacement waits until there is a live event writer. It returns false if timeout fires or the log is closing.
func (s *eventWriters) awaitReplacement(timeout <-chan time.Time) bool {
	for {
		active, next := s.current()
		if !active.isGone() {
			return true
		}
		select {
		case <-next:
		case <-s.closing:
			return false
		case <-timeout:
			return false
		}
	}
}

// replace switches to the event writer at the other end of socket if the current one is gone, and otherwise closes it.
func (s *eventWriters) replace(socket eventWriterConn) error {
	next, err := connectEventWriter(socket)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.closing:
		return next.Close()
	default:
	}
	if !s.active.isGone() {
		return next.Close()
	}
	old := s.active
	s.active = next
	close(s.next)
	s.next = make(chan struct{})
	return old.Close() // if it merely hangs, it must not write a partial event later
}

// stopWaiting aborts all waits for a replacement.
func (s *eventWriters) stopWaiting() { close(s.closing) }

func (s *eventWriters) Close() error {
	active, _ := s.current()
	return active.Close()
}
