package campaign

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/tools/lincheck"
)

// window holds the clients of one incident. It begins and ends when nothing else happens: no request is in flight at
// its boundaries and no other window uses its keys, so its history can be checked on its own and then discarded.
type window struct {
	recorder *lincheck.Recorder
	workload *lincheck.Workload
	clients  int
	done     chan error
	stop     context.CancelFunc
}

// checkTime bounds the search for a linearization. A window's histories are short, so the search is quick.
const checkTime = 5 * time.Minute

// openWindow has the clients begin, and returns when each has had a reply.
func openWindow(ctx context.Context, l *lines, number int, o Options) (*window, error) {
	running, stop := context.WithCancel(ctx)
	w := &window{recorder: lincheck.NewRecorder(), clients: o.clients(), done: make(chan error, 1), stop: stop}
	w.workload = &lincheck.Workload{
		Dial: l.get, Recorder: w.recorder, Connections: w.clients, Think: o.think(),
		Prefix: fmt.Sprintf("window%d", number), Seed: o.Seed + uint64(number),
	}
	go func() {
		defer close(w.done) // a second wait for the end does not block
		w.done <- w.workload.Run(running, 0)
	}()
	if err := w.served(ctx, 0, o.waitTimeout()); err != nil {
		stop()
		return nil, errors.Join(fmt.Errorf("the clients begin: %w", err), <-w.done)
	}
	return w, nil
}

// served waits until every client has got a reply to a request that it sent from now on, or since the given time.
func (w *window) served(ctx context.Context, since, timeout time.Duration) error {
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := w.recorder.AwaitReplies(waiting, since, w.clients); err != nil {
		return fmt.Errorf("not every client has got a reply within %v: %w", timeout, err)
	}
	return nil
}

// windowResult is what a window's clients saw.
type windowResult struct {
	lincheck.Report
	resets   int // connections that their client did not close
	errors   int // error replies
	findings []string
	values   map[string]string // every key's last value
}

// close lets the clients finish, reads every key once more, and checks the history.
func (w *window) close(ctx context.Context, timeout time.Duration) (*windowResult, error) {
	defer w.stop()
	w.workload.Stop()
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	select {
	case err := <-w.done:
		if err != nil {
			return nil, err
		}
	case <-waiting.Done():
		return nil, fmt.Errorf("a request is still without its reply: %w", context.Cause(waiting))
	}
	before := w.recorder.Len()
	if err := w.workload.Verify(waiting); err != nil {
		return nil, fmt.Errorf("read every key again: %w", err)
	}
	operations := w.recorder.Operations()
	j := &windowResult{Report: lincheck.Check(operations, checkTime), resets: w.workload.Resets(), errors: w.workload.ServerErrors(), values: make(map[string]string)}
	for _, o := range operations[before:] {
		j.values[o.Key] = valueOf(o.Text, o.Absent)
	}
	j.findings = append(j.Findings, w.workload.Failures()...)
	return j, nil
}
