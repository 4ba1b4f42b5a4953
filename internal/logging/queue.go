// Package logging writes a process's log without ever blocking on its reader, which may stop: journald can hang on its
// disk, a terminal can be paused, a pipe's reader can die. Code logs while it holds locks and while elections are due,
// in libraries too.
//
// Lines go through a bounded queue. If it is full they are dropped and counted, and the count is logged once the reader
// resumes. While the reader keeps up, a line has been written when its log call returns, so the last lines before a
// crash are not lost.
package logging

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// queueBytes is the queue's capacity: a few thousand lines.
	queueBytes = 1 << 20
	// writeWait is how long Write waits for its line to be written. After one timeout, no line waits until the reader
	// has caught up.
	writeWait = 5 * time.Millisecond
	// syncTimeout is how long an exiting process waits for its last lines.
	syncTimeout = time.Second
	// stallThreshold is how long a write may take before Problem reports it, and lossReportPeriod how long Problem
	// reports lost lines.
	stallThreshold   = 2 * time.Second
	lossReportPeriod = time.Minute
)

// errUnread means that lines are still queued.
var errUnread = errors.New("the log is not being read")

// Queue is a zapcore.WriteSyncer that never blocks for long.
type Queue struct {
	wake chan struct{} // capacity 1

	mu      sync.Mutex
	to      io.Writer
	waiting []byte        // lines that are not being written yet
	written chan struct{} // closed once they have been
	stalled bool          // a wait has timed out, and the queue has not been empty since
	since   time.Time     // start of the running write; zero if there is none
	failed  error         // error of the last write

	lost     uint64    // lines, since the start
	lastLoss time.Time // when the last one was lost
	// Lines lost before and after the queued ones, and not yet reported.
	before, after uint64
	cause         error // why the last ones were lost; nil: the queue was full
}

// NewQueue returns a Queue that writes to a writer, which may block indefinitely.
func NewQueue(to io.Writer) *Queue {
	q := &Queue{to: to, wake: make(chan struct{}, 1), written: make(chan struct{})}
	go q.run()
	return q
}

// Write queues lines. It never fails: lines that can't be written are counted.
func (q *Queue) Write(p []byte) (int, error) {
	q.mu.Lock()
	if len(q.waiting)+len(p) > queueBytes {
		q.after += q.lose(p, nil)
		q.mu.Unlock()
		return len(p), nil
	}
	q.waiting = append(q.waiting, p...)
	written, late := q.written, q.stalled
	q.mu.Unlock()
	select {
	case q.wake <- struct{}{}:
	default:
	}
	if !late && !within(written, writeWait) {
		q.mu.Lock()
		select {
		case <-written:
		default:
			q.stalled = true
		}
		q.mu.Unlock()
	}
	return len(p), nil
}

// Sync waits up to syncTimeout until all queued lines have been written.
func (q *Queue) Sync() error {
	q.mu.Lock()
	written, idle := q.written, len(q.waiting) == 0 && q.since.IsZero()
	q.mu.Unlock()
	if !idle && !within(written, syncTimeout) {
		return errUnread
	}
	return nil
}

func within(done <-chan struct{}, limit time.Duration) bool {
	t := time.NewTimer(limit)
	defer t.Stop()
	select {
	case <-done:
		return true
	case <-t.C:
		return false
	}
}

func (q *Queue) run() {
	for range q.wake {
		for q.next() {
		}
	}
}

// next writes the queued lines. It returns false if there are none.
func (q *Queue) next() bool {
	q.mu.Lock()
	lines, written, missing := q.waiting, q.written, q.before
	q.waiting, q.written = nil, make(chan struct{})
	if len(lines) == 0 && (missing == 0 || q.failed != nil) { // after a failed write, the gap is reported with the next line
		q.stalled = false
		q.mu.Unlock()
		close(written)
		return false
	}
	var marker []byte
	if missing > 0 {
		marker = gapLine(missing, q.cause)
	}
	q.before, q.after = q.after, 0
	q.since = time.Now()
	to := q.to
	q.mu.Unlock()

	n, err := to.Write(append(marker, lines...))

	q.mu.Lock()
	q.since, q.failed = time.Time{}, err
	if err != nil {
		if n < len(marker) {
			q.before += missing
		}
		if rest := lines[min(max(n-len(marker), 0), len(lines)):]; len(rest) > 0 {
			q.before += q.lose(rest, err)
		}
	}
	q.mu.Unlock()
	close(written)
	return true
}

// lose counts lines that will not be written. The caller holds mu.
func (q *Queue) lose(p []byte, why error) uint64 {
	lines := uint64(max(bytes.Count(p, []byte{'\n'}), 1))
	q.lost += lines
	q.lastLoss, q.cause = time.Now(), why
	return lines
}

// gapLine returns the log line that reports lost lines.
func gapLine(lines uint64, why error) []byte {
	reason := "nobody read the log"
	if why != nil {
		reason = why.Error()
	}
	text, _ := json.Marshal(reason) // a string always encodes
	return fmt.Appendf(nil, "{\"level\":\"warn\",\"ts\":%q,\"msg\":\"lines of this log are missing here\",\"lines\":%d,\"reason\":%s}\n",
		time.Now().Format(time.RFC3339Nano), lines, textfmt.JSON(string(text)))
}

// Lost returns the number of dropped lines.
func (q *Queue) Lost() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.lost
}

// Problem describes why the log is currently incomplete, or returns "".
func (q *Queue) Problem() string {
	q.mu.Lock()
	defer q.mu.Unlock()
	lost := ""
	if q.lost > 0 {
		lost = fmt.Sprintf(", %d lines are lost", q.lost)
	}
	switch now := time.Now(); {
	case !q.since.IsZero() && now.Sub(q.since) >= stallThreshold:
		return fmt.Sprintf("it has not been read for %v%s", now.Sub(q.since).Round(time.Second), lost)
	case q.failed != nil:
		return fmt.Sprintf("it can't be written: %v%s", q.failed, lost)
	case q.lost > 0 && now.Sub(q.lastLoss) < lossReportPeriod:
		return "it was not read fast enough" + lost
	}
	return ""
}
