package dataplane

import (
	"context"
	"errors"
	"maps"
	"os"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// logTimeout is how long a change waits for the event log before it is refused.
const logTimeout = 5 * time.Second

// faultDelay postpones logging a fault, so that handling it comes first.
const faultDelay = 5 * time.Millisecond

// actor is the Actor of every event.
const actor = "dataplane"

// eventLog is the host's event log, or a proxy for it.
type eventLog interface {
	Append(ctx context.Context, e audit.Event) error
	Close() error
}

// directLog is an event log that the process has opened directly.
type directLog struct{ *audit.Log }

// Append writes the event as an event writer does.
func (l directLog) Append(ctx context.Context, e audit.Event) error { return l.Record(ctx, e) }

// events writes to the host's event log. Log writes durably before a change. Note writes asynchronously, for changes
// that must not wait or that a Raft entry records.
type events struct {
	log          eventLog
	eventWriters *eventWriters // same as log if the process is confined, otherwise nil
	zap          *zap.Logger
	guest        string
	term         func() raftstate.Term
	queue        chan audit.Event
	closing      chan struct{}
	done         chan struct{}

	mu     sync.RWMutex
	closed bool
}

func newEvents(cfg ipc.ProcessConfig, log *zap.Logger, term func() raftstate.Term) (*events, error) {
	e := &events{zap: log, guest: cfg.Guest, term: term, queue: make(chan audit.Event, 1024), closing: make(chan struct{}), done: make(chan struct{})}
	if err := e.open(cfg); err != nil {
		return nil, err
	}
	go e.write()
	return e, nil
}

// open opens the log. A confined process delegates that to an event writer, which is out of the guest's reach.
func (e *events) open(cfg ipc.ProcessConfig) (err error) {
	if cfg.Confine.Off() {
		log, err := audit.Open(cfg.EventLog, cfg.ProcessID.Host)
		e.log = directLog{log}
		return err
	}
	s, err := startEventWriter(cfg)
	if err != nil {
		return err
	}
	e.eventWriters = newEventWriters(s)
	e.log = e.eventWriters
	return nil
}

func (e *events) event(kind audit.Kind, detail map[string]any) audit.Event {
	return audit.Event{Time: time.Now(), Kind: kind, Guest: e.guest, Term: uint64(e.term()), Actor: actor, Detail: detail}
}

// Log returns once the event is durable. If it fails, the caller must not make the change.
func (e *events) Log(kind audit.Kind, detail map[string]any) error {
	return e.append(e.event(kind, detail))
}

// Note queues the event without blocking. After Close, events (such as a signal during exit) go only to the process's
// log.
func (e *events) Note(kind audit.Kind, detail map[string]any) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.closed {
		e.zap.Info("after the last event", zap.String("kind", string(kind)), zap.Any("detail", detail))
		return
	}
	select {
	case e.queue <- e.event(kind, detail):
	default:
		e.zap.Error("the event log is stuck; this is only here", zap.String("kind", string(kind)), zap.Any("detail", detail))
	}
}

func (e *events) write() {
	defer close(e.done)
	for ev := range e.queue {
		if ev.Kind == audit.Fault {
			select {
			case <-time.After(faultDelay - time.Since(ev.Time)):
			case <-e.closing:
			}
		}
		err := e.append(ev)
		for errors.Is(err, errEventWriter) && e.eventWriters.awaitReplacement(nil) {
			err = e.retry(ev, err)
		}
		if err != nil {
			e.zap.Error("the event log can't be written; this is only here", zap.String("kind", string(ev.Kind)), zap.Any("detail", ev.Detail), zap.Error(err))
		}
	}
}

// LogCommand is like Log, but waits for the daemon to replace a dead event writer. The goroutine that receives the
// daemon's messages must not call it.
func (e *events) LogCommand(kind audit.Kind, detail map[string]any) error {
	ev := e.event(kind, detail)
	err := e.append(ev)
	if errors.Is(err, errEventWriter) && e.eventWriters.awaitReplacement(time.After(logTimeout)) {
		err = e.retry(ev, err)
	}
	return err
}

// retry retries an event whose write failed with why.
func (e *events) retry(ev audit.Event, why error) error {
	if errors.Is(why, audit.ErrUncertain) {
		detail := map[string]any{"repeated": true} // it may already be in the log
		maps.Copy(detail, ev.Detail)
		ev.Detail = detail
	}
	return e.append(ev)
}

func (e *events) append(ev audit.Event) error {
	ctx, cancel := context.WithTimeout(context.Background(), logTimeout)
	defer cancel()
	return e.log.Append(ctx, ev)
}

// writerGone reports whether the event writer is gone, so that no event is written until the daemon replaces it.
func (e *events) writerGone() bool { return e.eventWriters != nil && e.eventWriters.gone() }

// useEventWriter switches to an event writer that the daemon has started.
func (e *events) useEventWriter(socket *os.File) {
	if e.eventWriters == nil || socket == nil {
		e.zap.Warn("unusable event log writer")
		return
	}
	if err := e.eventWriters.replace(socket); err != nil {
		e.zap.Error("another process for the event log", zap.Error(err))
	}
}

// Close writes the queued events and closes the log.
func (e *events) Close() {
	e.mu.Lock()
	e.closed = true
	close(e.queue)
	close(e.closing)
	e.mu.Unlock()
	if e.eventWriters != nil {
		e.eventWriters.stopWaiting()
	}
	<-e.done
	if err := e.log.Close(); err != nil {
		e.zap.Error("close the event log", zap.Error(err))
	}
}
