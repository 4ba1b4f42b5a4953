package dataplane

import (
	"context"
	"errors"
	"io"
	"math"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap/zaptest"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// newEventWriter is an event writer of guest "db" on host "a", in this process, and its log. over gets how it ended.
func newEventWriter(t *testing.T) (s *eventWriter, path string, over <-chan error) {
	t.Helper()
	ours, theirs := net.Pipe()
	path, over = serveEventWriter(t, theirs)
	s, err := connectEventWriter(ours)
	if err != nil {
		t.Fatal(err)
	}
	return s, path, over
}

func serveEventWriter(t *testing.T, socket io.ReadWriteCloser) (path string, over <-chan error) {
	path = filepath.Join(t.TempDir(), "events.jsonl")
	ended := make(chan error, 1)
	go func() {
		err := serveEvents(socket, path, "a", "db", func() error { return nil })
		socket.Close()
		ended <- err
	}()
	return path, ended
}

func appendEvent(t *testing.T, s *eventWriter, e audit.Event) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	return s.Append(ctx, e)
}

// events reads a log.
func readEvents(t *testing.T, path string) (all []audit.Event) {
	t.Helper()
	if _, err := audit.Verify(path); err != nil {
		t.Fatal(err)
	}
	for e, err := range audit.Read(path, audit.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, e)
	}
	return all
}

func TestEventWriterWritesInItsGuestsName(t *testing.T) {
	s, path, over := newEventWriter(t)
	err := appendEvent(t, s, audit.Event{
		Kind: audit.Takeover, Guest: "web", Actor: "root", Host: "b", Term: math.MaxUint64, Time: time.Unix(1, 0), Seq: 99, Prev: "x", Hash: "y",
		Detail: map[string]any{"epoch": uint64(math.MaxUint64), "reason": "<silence>"},
	})
	if err != nil {
		t.Fatal(err)
	}
	all := readEvents(t, path)
	if len(all) != 1 {
		t.Fatalf("%d events", len(all))
	}
	e := all[0]
	if e.Guest != "db" || e.Actor != actor || e.Host != "a" || e.Seq != 1 || e.Term != math.MaxUint64 || e.Time.Year() < 2000 || e.Detail["reason"] != "<silence>" {
		t.Errorf("%+v", e)
	}
	for _, kind := range []audit.Kind{audit.DaemonStart, audit.Fence, audit.Membership, audit.LogRepair, "something"} {
		if err := appendEvent(t, s, audit.Event{Kind: kind}); err == nil {
			t.Errorf("a process can write %q", kind)
		}
	}
	if err := appendEvent(t, s, audit.Event{Kind: audit.Fault, Detail: map[string]any{"reason": strings.Repeat("x", audit.MaxLine)}}); err == nil {
		t.Error("an event of any length")
	}
	if err := appendEvent(t, s, audit.Event{Kind: audit.Fault}); err != nil {
		t.Errorf("after rejections: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-over; err != nil {
		t.Errorf("the event writer ended with %v", err)
	}
	if err := appendEvent(t, s, audit.Event{Kind: audit.Fault}); !errors.Is(err, audit.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
	if n := len(readEvents(t, path)); n != 2 {
		t.Errorf("%d events, want 2", n)
	}
}

func TestEventWriterServesManyAtOnce(t *testing.T) {
	s, path, _ := newEventWriter(t)
	defer s.Close()
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() {
			if err := appendEvent(t, s, audit.Event{Kind: audit.Operator}); err != nil { // of which each has a line
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if n := len(readEvents(t, path)); n != 20 {
		t.Errorf("%d events, want 20", n)
	}
}

// What was not answered may have been written or not, and nothing is written any more.
func TestEventWriterDies(t *testing.T) {
	ours, theirs := net.Pipe()
	go func() { io.WriteString(theirs, "{\"id\":0}\n") }()
	s, err := connectEventWriter(ours)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	go func() {
		theirs.Read(make([]byte, maxEventRequestBytes))
		theirs.Close()
	}()
	if err := appendEvent(t, s, audit.Event{Kind: audit.Fault}); !errors.Is(err, audit.ErrUncertain) {
		t.Errorf("an event under way: %v, want that its outcome is not known", err)
	}
	if err := appendEvent(t, s, audit.Event{Kind: audit.Fault}); !errors.Is(err, errEventWriter) {
		t.Errorf("the next one: %v", err)
	}
}

// What is noted while there is no event writer the next one writes; what must be written before it is done fails at once.
func TestNextEventWriterWritesWhatWaits(t *testing.T) {
	dying, theirs := net.Pipe()
	dead := make(chan struct{})
	go func() {
		io.WriteString(theirs, "{\"id\":0}\n")
		theirs.Read(make([]byte, maxEventRequestBytes)) // an event that it may have written
		theirs.Close()
		close(dead)
	}()
	first, err := connectEventWriter(dying)
	if err != nil {
		t.Fatal(err)
	}
	all := newEventWriters(first)
	e := &events{log: all, eventWriters: all, zap: zaptest.NewLogger(t), guest: "db", term: func() raftstate.Term { return 1 }, queue: make(chan audit.Event, 10), closing: make(chan struct{}), done: make(chan struct{})}
	go e.write()
	e.Note(audit.Fault, map[string]any{"n": 1})
	<-dead
	if err := e.Log(audit.GuestStart, nil); !errors.Is(err, errEventWriter) || !e.writerGone() {
		t.Errorf("a start without an event writer: %v", err)
	}
	e.Note(audit.Heal, nil)
	commandDone := make(chan error)
	go func() { commandDone <- e.LogCommand(audit.Operator, nil) }() // an operator can wait for the next one

	next := func() (path string, over <-chan error) {
		ours, theirs := net.Pipe()
		path, over = serveEventWriter(t, theirs)
		if err := all.replace(ours); err != nil {
			t.Fatal(err)
		}
		return path, over
	}
	path, _ := next()
	unneeded, over := next()
	if err := <-over; err != nil {
		t.Errorf("an unneeded one ended with %v", err)
	}
	if e.writerGone() {
		t.Error("it still reports that the writer is gone")
	}
	if err := <-commandDone; err != nil {
		t.Errorf("a command: %v", err)
	}
	if err := e.Log(audit.GuestStart, nil); err != nil {
		t.Error(err)
	}
	e.Close()
	found := map[audit.Kind]map[string]any{}
	for _, e := range readEvents(t, path) {
		found[e.Kind] = e.Detail
	}
	if len(found) != 4 || found[audit.Fault]["repeated"] != true || found[audit.Heal]["repeated"] == true || len(readEvents(t, unneeded)) != 0 {
		t.Errorf("%v", found)
	}
}

// A process that ends waits for no other event writer.
func TestEndWithoutEventWriter(t *testing.T) {
	ours, theirs := net.Pipe()
	go func() {
		io.WriteString(theirs, "{\"id\":0}\n")
		theirs.Close()
	}()
	first, err := connectEventWriter(ours)
	if err != nil {
		t.Fatal(err)
	}
	all := newEventWriters(first)
	e := &events{log: all, eventWriters: all, zap: zaptest.NewLogger(t), term: func() raftstate.Term { return 1 }, queue: make(chan audit.Event, 10), closing: make(chan struct{}), done: make(chan struct{})}
	go e.write()
	e.Note(audit.Fault, nil)
	e.Close()
}

// A caller waits for an event writer whose disk hangs no longer than it wants to.
func TestEventWriterHangs(t *testing.T) {
	ours, theirs := net.Pipe()
	defer theirs.Close()
	go func() { io.WriteString(theirs, "{\"id\":0}\n") }()
	s, err := connectEventWriter(ours)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := s.Append(ctx, audit.Event{Kind: audit.Fault}); err == nil {
		t.Error("it was written")
	}
}

func TestEventWriterThatCantBegin(t *testing.T) {
	for what, open := range map[string]struct {
		path   string
		shutIn error
	}{
		"no log":         {path: "/nowhere/events.jsonl"},
		"no confinement": {path: filepath.Join(t.TempDir(), "events.jsonl"), shutIn: errors.New("half way")},
	} {
		ours, theirs := net.Pipe()
		go func() {
			_ = serveEvents(theirs, open.path, "a", "db", func() error { return open.shutIn })
			theirs.Close()
		}()
		if _, err := connectEventWriter(ours); err == nil || errors.Is(err, errEventWriter) {
			t.Errorf("%s: %v, want the reason", what, err)
		}
	}
	ours, theirs := net.Pipe()
	theirs.Close()
	if _, err := connectEventWriter(ours); !errors.Is(err, errEventWriter) {
		t.Errorf("one that is gone: %v", err)
	}
}
