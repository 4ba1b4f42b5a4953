package lincheck

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Workload is a set of clients that work on the same few keys and record what they observe. Each has one TCP connection
// and one request in flight.
//
// Three kinds of keys are in use at any time: registers (SET and GET), counters (INCR and GET) and texts (APPEND and
// GET). Every value and every appended piece is unique in the recording. After OperationsPerGeneration requests the
// clients move on to fresh keys, which keeps each key's history, and so the linearizability check, small. Verify reads
// the old keys again.
type Workload struct {
	// Dial opens a connection to the server.
	Dial func(context.Context) (net.Conn, error)
	// Recorder receives the operations.
	Recorder *Recorder
	// Connections is the number of concurrent clients. 0 means 6.
	Connections int
	// Think is the mean of a client's random pause between a reply and its next request. 0 means no pause.
	Think time.Duration
	// OperationsPerGeneration is the number of requests after which the keys change. 0 means 3,000.
	OperationsPerGeneration int
	// Prefix starts every key, to separate runs against the same server.
	Prefix string
	// Seed makes the choice of requests repeatable (their interleaving is not).
	Seed uint64

	count    atomic.Int64 // requests begun
	stopping atomic.Bool
	resets   atomic.Int64
	errors   atomic.Int64
	mu       sync.Mutex
	failures []string // the first few
}

// keysPerKind is the number of keys of each kind in a generation.
const keysPerKind = 2

// Resets returns the number of established connections that ended unexpectedly.
func (w *Workload) Resets() int { return int(w.resets.Load()) }

// ServerErrors returns the number of error replies.
func (w *Workload) ServerErrors() int { return int(w.errors.Load()) }

// Failures describes the first resets and error replies.
func (w *Workload) Failures() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return append([]string(nil), w.failures...)
}

// Stop makes each client finish its current request and exit. Run then returns.
func (w *Workload) Stop() { w.stopping.Store(true) }

// Run runs the clients until Stop is called, ctx is done, or, if limit is above 0, limit requests have been made.
// Requests in flight when ctx is done are recorded as unanswered. A client whose connection breaks counts a reset and
// reconnects. Run returns an error if a client cannot make its first connection.
func (w *Workload) Run(ctx context.Context, limit int64) error {
	connections := w.connections()
	opened := make([]net.Conn, connections)
	for i := range opened {
		c, err := w.Dial(ctx)
		if err != nil {
			for _, c := range opened[:i] {
				c.Close()
			}
			return fmt.Errorf("connect test client %d: %w", i, err)
		}
		opened[i] = c
	}
	var clients sync.WaitGroup
	for i, c := range opened {
		clients.Go(func() {
			w.client(ctx, i, c, limit)
		})
	}
	clients.Wait()
	return nil
}

func (w *Workload) connections() int {
	if w.Connections == 0 {
		return 6
	}
	return w.Connections
}

func (w *Workload) perGeneration() int64 {
	if w.OperationsPerGeneration == 0 {
		return 3000
	}
	return int64(w.OperationsPerGeneration)
}

// client runs one client.
func (w *Workload) client(ctx context.Context, number int, first net.Conn, limit int64) {
	random := rand.New(rand.NewPCG(w.Seed, uint64(number)+1))
	conn := NewConn(first)
	release := closeWhenDone(ctx, first)
	defer func() { release(); conn.Close() }()
	for sequence := 0; ctx.Err() == nil && !w.stopping.Load(); sequence++ {
		n := w.count.Add(1)
		if limit > 0 && n > limit {
			return
		}
		o := w.choose(random, number, sequence, n/w.perGeneration())
		if !w.do(ctx, conn, &o) {
			release()
			conn.Close()
			c, err := w.redial(ctx)
			if err != nil {
				return
			}
			conn, release = NewConn(c), closeWhenDone(ctx, c)
			continue
		}
		if w.Think > 0 {
			pause(ctx, time.Duration(random.Int64N(int64(2*w.Think))))
		}
	}
}

// do makes one request and records it. It returns false if the connection is broken.
func (w *Workload) do(ctx context.Context, conn *Conn, o *Operation) bool {
	o.Call = w.Recorder.Now()
	reply, err := conn.Do(o.command()...)
	o.Return = w.Recorder.Now()
	if err != nil {
		o.Return, o.Failure = Never, err.Error()
		w.Recorder.Add(*o)
		if ctx.Err() == nil {
			w.resets.Add(1)
			w.addFailure("connection of client %d lost at %v: %s", o.Client, w.Recorder.Now().Round(time.Millisecond), describeLoss(err))
		}
		return false
	}
	if !o.setReply(reply) {
		w.errors.Add(1)
		w.addFailure("%s %s returned %s", o.Kind, o.Key, o.Failure)
	}
	w.Recorder.Add(*o)
	return true
}

func (w *Workload) addFailure(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.failures) < 20 {
		w.failures = append(w.failures, fmt.Sprintf(format, args...))
	}
}

func describeLoss(err error) string {
	switch {
	case errors.Is(err, syscall.ECONNRESET):
		return "reset by the peer"
	case errors.Is(err, syscall.ETIMEDOUT):
		return "timed out"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "closed by the peer"
	}
	return err.Error()
}

// redial replaces a lost connection, and retries until ctx is done.
func (w *Workload) redial(ctx context.Context) (net.Conn, error) {
	for {
		c, err := w.Dial(ctx)
		if err == nil {
			return c, nil
		}
		pause(ctx, 20*time.Millisecond)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
}

// closeWhenDone closes c when ctx is done, to unblock its users. The returned function cancels that.
func closeWhenDone(ctx context.Context, c net.Conn) func() {
	stop := context.AfterFunc(ctx, func() { c.Close() })
	return func() { stop() }
}

func pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// choose picks a client's next request.
func (w *Workload) choose(random *rand.Rand, client, sequence int, generation int64) Operation {
	o := Operation{Client: client, Kind: Get}
	key := func(kind string) string {
		return fmt.Sprintf("%s:%d:%s%d", w.Prefix, generation, kind, random.IntN(keysPerKind))
	}
	switch p := random.IntN(100); {
	case p < 25:
		o.Kind, o.Key = Set, key("register")
		o.Value = fmt.Sprintf("v-%d-%d", client, sequence)
	case p < 50:
		o.Key = key("register")
	case p < 65:
		o.Kind, o.Key = Incr, key("counter")
	case p < 75:
		o.Key = key("counter")
	case p < 90:
		o.Kind, o.Key = Append, key("text")
		o.Value = piece(client, sequence)
	default:
		o.Key = key("text")
	}
	return o
}

// piece returns the argument of an APPEND: twelve bytes, unique by client and sequence.
func piece(client, sequence int) string {
	return fmt.Sprintf("%03x.%07x;", client&0xfff, sequence&0xfffffff)
}

func (o *Operation) command() []string {
	switch o.Kind {
	case Set, Append:
		return []string{o.Kind.String(), o.Key, o.Value}
	}
	return []string{o.Kind.String(), o.Key}
}

// setReply stores a reply in o. If the reply does not fit the request, it leaves the outcome unknown and returns false.
func (o *Operation) setReply(r Reply) bool {
	switch {
	case o.Kind == Get && r.Type == Bulk:
		o.Text, o.Absent = r.Text, r.Nil
		return true
	case o.Kind == Set && r.Type == SimpleString && r.Text == "OK":
		return true
	case (o.Kind == Incr || o.Kind == Append) && r.Type == Integer:
		o.Number = r.Number
		return true
	case r.Type == ErrorReply:
		o.Failure = fmt.Sprintf("the error %q", r.Text)
	default:
		o.Failure = fmt.Sprintf("a reply of type %q (%q)", byte(r.Type), r.Text)
	}
	o.Return = Never
	return false
}

// Verify reads every key of the recording once more, and records the replies. Without that, a lost write that was never
// read goes undetected.
func (w *Workload) Verify(ctx context.Context) error {
	keys := make(map[string]bool)
	var order []string
	for _, o := range w.Recorder.Operations() {
		if !keys[o.Key] {
			keys[o.Key] = true
			order = append(order, o.Key)
		}
	}
	c, err := w.Dial(ctx)
	if err != nil {
		return fmt.Errorf("connect to verify: %w", err)
	}
	conn := NewConn(c)
	defer conn.Close()
	defer closeWhenDone(ctx, c)()
	for _, key := range order {
		o := Operation{Client: w.connections(), Kind: Get, Key: key}
		if !w.do(ctx, conn, &o) {
			return fmt.Errorf("verify %s: %s", key, o.Failure)
		}
	}
	return nil
}
