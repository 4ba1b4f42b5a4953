// Package logging is the way from a process to whoever keeps its log. That one may stop reading: journald hangs on its disk, a
// terminal was halted, a pipe has a reader that died. Nobody who logs waits for it. Locks are held and elections are due while lines
// are written, in libraries as well.
//
// Lines go through a bounded queue. A line that finds no room is dropped and counted, and the log says how many are missing as soon as
// it is read again. While somebody reads, a line has been written when the call that logs it returns: what a process says right
// before it crashes is there.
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
	// queueBytes is how much waits at most: some thousand lines.
	queueBytes = 1 << 20
	// patience is how long a line waits to be written. Only the first one does that: as long as the reader does not go on, no other line
	// waits at all.
	patience = 5 * time.Millisecond
	// farewell is how long the end of a process waits for its last lines.
	farewell = time.Second
	// unreadAfter is how long a write may take before people are told, and lossStays how long they are told of lost lines.
	unreadAfter = 2 * time.Second
	lossStays   = time.Minute
)

// errUnread says that lines still wait.
var errUnread = errors.New("the log is not being read")

// Queue takes lines without making anybody wait for long. It is a zapcore.WriteSyncer.
type Queue struct {
	wake chan struct{} // capacity 1

	mu      sync.Mutex
	to      io.Writer
	waiting []byte        // lines that are not being written yet
	written chan struct{} // closed once they have been
	late    bool          // a line has waited in vain, and the queue has not been empty since
	since   time.Time     // of the write that is under way; zero: there is none
	failed  error         // the last write; nil: it has not

	lost   uint64    // lines, since the start
	lastly time.Time // when the last one was
	// Lines that are missing before and after those that wait, and not said to be.
	before, after uint64
	cause         error // why the last ones are; nil: there was no room
}

// NewQueue begins to write to an io.Writer, whose Write may take as long as it likes.
func NewQueue(to io.Writer) *Queue {
	q := &Queue{to: to, wake: make(chan struct{}, 1), written: make(chan struct{})}
	go q.run()
	return q
}

// Write takes lines. It never fails: what can't be written is counted.
func (q *Queue) Write(p []byte) (int, error) {
	q.mu.Lock()
	if len(q.waiting)+len(p) > queueBytes {
		q.after += q.lose(p, nil)
		q.mu.Unlock()
		return len(p), nil
	}
	q.waiting = append(q.waiting, p...)
	written, late := q.written, q.late
	q.mu.Unlock()
	select {
	case q.wake <- struct{}{}:
	default:
	}
	if !late && !within(written, patience) {
		q.mu.Lock()
		select {
		case <-written:
		default:
			q.late = true
		}
		q.mu.Unlock()
	}
	return len(p), nil
}

// Sync waits until all that was logged has been written, but not for long.
func (q *Queue) Sync() error {
	q.mu.Lock()
	written, idle := q.written, len(q.waiting) == 0 && q.since.IsZero()
	q.mu.Unlock()
	if !idle && !within(written, farewell) {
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

// next writes what waits; false: nothing does.
func (q *Queue) next() bool {
	q.mu.Lock()
	lines, written, missing := q.waiting, q.written, q.before
	q.waiting, q.written = nil, make(chan struct{})
	if len(lines) == 0 && (missing == 0 || q.failed != nil) { // what is missing is said with the next line, where it can't be now
		q.late = false
		q.mu.Unlock()
		close(written)
		return false
	}
	var word []byte
	if missing > 0 {
		word = gap(missing, q.cause)
	}
	q.before, q.after = q.after, 0
	q.since = time.Now()
	to := q.to
	q.mu.Unlock()

	n, err := to.Write(append(word, lines...))

	q.mu.Lock()
	q.since, q.failed = time.Time{}, err
	if err != nil {
		if n < len(word) {
			q.before += missing
		}
		if rest := lines[min(max(n-len(word), 0), len(lines)):]; len(rest) > 0 {
			q.before += q.lose(rest, err)
		}
	}
	q.mu.Unlock()
	close(written)
	return true
}

// lose counts lines that will not be written; mu is held.
func (q *Queue) lose(p []byte, why error) uint64 {
	lines := uint64(max(bytes.Count(p, []byte{'\n'}), 1))
	q.lost += lines
	q.lastly, q.cause = time.Now(), why
	return lines
}

// gap is the line that stands for those that are missing.
func gap(lines uint64, why error) []byte {
	reason := "nobody read the log"
	if why != nil {
		reason = why.Error()
	}
	text, _ := json.Marshal(reason) // a string always encodes
	return fmt.Appendf(nil, "{\"level\":\"warn\",\"ts\":%q,\"msg\":\"lines of this log are missing here\",\"lines\":%d,\"reason\":%s}\n",
		time.Now().Format(time.RFC3339Nano), lines, textfmt.JSON(string(text)))
}

// Lost is how many lines were dropped.
func (q *Queue) Lost() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.lost
}

// Trouble says, for people, that the log is not kept at the moment; "": it is.
func (q *Queue) Trouble() string {
	q.mu.Lock()
	defer q.mu.Unlock()
	lost := ""
	if q.lost > 0 {
		lost = fmt.Sprintf(", %d lines are lost", q.lost)
	}
	switch now := time.Now(); {
	case !q.since.IsZero() && now.Sub(q.since) >= unreadAfter:
		return fmt.Sprintf("it has not been read for %v%s", now.Sub(q.since).Round(time.Second), lost)
	case q.failed != nil:
		return fmt.Sprintf("it can't be written: %v%s", q.failed, lost)
	case q.lost > 0 && now.Sub(q.lastly) < lossStays:
		return "it was not read fast enough" + lost
	}
	return ""
}
