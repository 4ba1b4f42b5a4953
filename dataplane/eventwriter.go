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

// An event writer (ipc.StartScribe) holds the host's event log for one process, takes events over a socket that only the two
// have, and writes them in this guest's name. It ends with its process, after the last event.

const (
	eventWriterSocket = 3
	eventWriterLine   = 2 * audit.MaxLine // bytes of a request
)

// What a process may write of. The rest is others' to say.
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
	// eventWriterResponse answers the order of that number; 0: the log is open, or can't be opened.
	eventWriterResponse struct {
		ID        uint64 `json:"id"`
		Error     string `json:"error,omitempty"`
		Uncertain bool   `json:"uncertain,omitempty"`
	}
)

// RunEventWriter is a process that writes a guest's events, which it hears from the process that has started it.
type RunEventWriter struct {
	Log         string // the event log
	Host, Guest string
	Root        string // an empty directory to mount on
	Strict      bool   // end at any system call that is not expected
}

// Run ends when the process that has started it has: what that has to say of its end still gets written.
func (s RunEventWriter) Run() error {
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM, syscall.SIGPIPE)
	socket := os.NewFile(eventWriterSocket, "events")
	if socket == nil {
		return errors.New("this command is started by a data-plane process")
	}
	return serveEvents(socket, s.Log, s.Host, s.Guest, func() error { return confineEventWriter(s.Log, s.Root, s.Strict) })
}

// confineEventWriter confines an event writer: it hears a process that may be the guest's. It stays root, whose the log is.
func confineEventWriter(path, root string, strict bool) error {
	_, err := confine.Apply(confine.Options{
		Root: root, Without: "it has no mounts of its own", WithoutUser: "the event log is root's", Kill: strict,
		Dirs: []confine.Dir{{Path: filepath.Dir(path), Writable: true}},
	})
	return err
}

// serveEvents is an event writer's life.
func serveEvents(socket io.ReadWriter, path, host, guest string, shutIn func() error) error {
	say := json.NewEncoder(socket)
	log, err := audit.Open(path, host)
	if err == nil {
		defer log.Close()
		err = shutIn()
	}
	if err != nil {
		return errors.Join(err, say.Encode(eventWriterResponse{Error: err.Error()}))
	}
	if err := say.Encode(eventWriterResponse{}); err != nil {
		return fmt.Errorf("answer the data-plane process: %w", err)
	}
	in := bufio.NewScanner(socket)
	in.Buffer(make([]byte, 0, 4096), eventWriterLine)
	for in.Scan() {
		var o eventWriterRequest
		d := json.NewDecoder(bytes.NewReader(in.Bytes()))
		d.UseNumber() // an epoch's number stays what it is
		if err := d.Decode(&o); err != nil {
			return fmt.Errorf("invalid request: %w", err)
		}
		w := eventWriterResponse{ID: o.ID}
		if err := write(log, o.Event, guest); err != nil {
			w.Error, w.Uncertain = err.Error(), errors.Is(err, audit.ErrUncertain)
		}
		// A process that does not listen any more is ending; what it has said before is still written.
		_ = say.Encode(w)
	}
	return in.Err()
}

// write appends what the process says, in this guest's name whatever it says.
func write(log *audit.Log, e audit.Event, guest string) error {
	if !slices.Contains(allowedKinds, e.Kind) {
		return fmt.Errorf("an event of the kind %q is not a data-plane process's to write", e.Kind)
	}
	e.Guest, e.Actor, e.Time = guest, actor, time.Time{}
	ctx, cancel := context.WithTimeout(context.Background(), logTimeout)
	defer cancel()
	return log.Record(ctx, e)
}

// errEventWriter says that the event writer is gone.
var errEventWriter = errors.New("the process that writes the event log is gone, and its daemon has sent no other")

type eventWriterConn interface {
	io.ReadWriteCloser
	SetWriteDeadline(time.Time) error
}

// eventWriter is the process's end.
type eventWriter struct {
	socket  eventWriterConn
	sending sync.Mutex

	mu      sync.Mutex
	next    uint64
	waiting map[uint64]chan error
	gone    error
}

// startEventWriter starts one and returns when the log is open.
func startEventWriter(cfg ipc.ProcessConfig) (*eventWriter, error) {
	cmd, socket, err := ipc.StartEventWriter([]string{"/proc/self/exe"}, cfg, os.Stderr)
	if err != nil {
		return nil, err
	}
	// It is not waited for: whoever inherits it when this process ends does that.
	if err := cmd.Process.Release(); err != nil {
		socket.Close()
		return nil, fmt.Errorf("start the process that writes the event log: %w", err)
	}
	return converse(socket)
}

// converse begins the conversation with an event writer.
func converse(socket eventWriterConn) (*eventWriter, error) {
	s := &eventWriter{socket: socket, waiting: map[uint64]chan error{}}
	words := json.NewDecoder(bufio.NewReader(socket))
	var w eventWriterResponse
	if err := words.Decode(&w); err != nil {
		socket.Close()
		return nil, fmt.Errorf("%w: %w", errEventWriter, err)
	}
	if w.Error != "" {
		socket.Close()
		return nil, errors.New(w.Error)
	}
	go s.listen(words)
	return s, nil
}

func (s *eventWriter) listen(words *json.Decoder) {
	for {
		var w eventWriterResponse
		if err := words.Decode(&w); err != nil {
			s.end(errEventWriter)
			return
		}
		s.mu.Lock()
		answer := s.waiting[w.ID]
		delete(s.waiting, w.ID)
		s.mu.Unlock()
		if answer != nil {
			answer <- w.err()
		}
	}
}

func (w eventWriterResponse) err() error {
	switch {
	case w.Error == "":
		return nil
	case w.Uncertain:
		return fmt.Errorf("%w (%s)", audit.ErrUncertain, w.Error)
	}
	return errors.New(w.Error)
}

// end gives everybody who waits the reason why there will be no answer.
func (s *eventWriter) end(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone == nil {
		s.gone = why
	}
	for id, answer := range s.waiting {
		delete(s.waiting, id)
		answer <- fmt.Errorf("%w: %w", audit.ErrUncertain, s.gone)
	}
}

// Append returns nil only after the event is durable, as audit.Log's does.
func (s *eventWriter) Append(ctx context.Context, e audit.Event) error {
	answer := make(chan error, 1)
	id, err := s.send(ctx, e, answer)
	if err != nil {
		return err
	}
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		s.mu.Lock()
		delete(s.waiting, id)
		s.mu.Unlock()
		return fmt.Errorf("write to the event log: %w: %w", audit.ErrUncertain, ctx.Err())
	}
}

func (s *eventWriter) send(ctx context.Context, e audit.Event, answer chan error) (id uint64, err error) {
	// Not with mu held: the event writer may be waiting for its answers to be taken, before it reads on.
	s.sending.Lock()
	defer s.sending.Unlock()
	s.mu.Lock()
	if err := s.gone; err != nil {
		s.mu.Unlock()
		return 0, err
	}
	s.next++
	id = s.next
	s.waiting[id] = answer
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
	// An event writer whose disk hangs reads no more after a while, and nobody may wait longer than he wants to.
	deadline, _ := ctx.Deadline()
	n, err := 0, s.socket.SetWriteDeadline(deadline)
	if err == nil {
		n, err = s.socket.Write(append(b, '\n'))
	}
	switch {
	case err == nil:
		return id, nil
	case n > 0: // half an event: what follows would make no sense
		s.end(errEventWriter)
		return 0, fmt.Errorf("%w: %w", audit.ErrUncertain, errEventWriter)
	case !errors.Is(err, os.ErrDeadlineExceeded):
		s.end(errEventWriter)
		return 0, errEventWriter
	}
	return 0, fmt.Errorf("send the event to be written: %w", err)
}

// Close ends the conversation; what was appended is durable already.
func (s *eventWriter) Close() error {
	s.end(audit.ErrClosed)
	return s.socket.Close()
}

func (s *eventWriter) isGone() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gone != nil
}

// eventWriters are the event log of a process that is shut in: its event writer, and after that one's death the next.
type eventWriters struct {
	mu      sync.Mutex
	now     *eventWriter
	next    chan struct{} // closed once another has taken its place
	closing chan struct{} // closed when nobody waits for another any more
}

func newEventWriters(first *eventWriter) *eventWriters {
	return &eventWriters{now: first, next: make(chan struct{}), closing: make(chan struct{})}
}

func (s *eventWriters) current() (*eventWriter, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.now, s.next
}

// Append is the event writer's. It waits for no other: the daemon's messages, which bring one, may be waiting for the caller.
func (s *eventWriters) Append(ctx context.Context, e audit.Event) error {
	now, _ := s.current()
	return now.Append(ctx, e)
}

func (s *eventWriters) gone() bool {
	now, _ := s.current()
	return now.isGone()
}

// another waits until an event writer has taken the place of the one that is gone; false: none will, or none has within the limit.
func (s *eventWriters) another(limit <-chan time.Time) bool {
	for {
		now, next := s.current()
		if !now.isGone() {
			return true
		}
		select {
		case <-next:
		case <-s.closing:
			return false
		case <-limit:
			return false
		}
	}
}

// replace goes on with the event writer at the other end of socket, where there is need of one.
func (s *eventWriters) replace(socket eventWriterConn) error {
	next, err := converse(socket)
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
	if !s.now.isGone() {
		return next.Close()
	}
	old := s.now
	s.now = next
	close(s.next)
	s.next = make(chan struct{})
	return old.Close() // one that only hangs must not write the half of an event later
}

// hurry ends the wait for another event writer.
func (s *eventWriters) hurry() { close(s.closing) }

func (s *eventWriters) Close() error {
	now, _ := s.current()
	return now.Close()
}
