package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// A command prints what it is waiting for after noticeDelay without output, and again after each noticeRepeat.
const (
	noticeDelay  = 2 * time.Second
	noticeRepeat = 30 * time.Second
	// noticeVariable disables the notices if it is "off".
	noticeVariable = "POLLUX_WAIT_NOTICES"
)

// waitNotice watches a command's output, and writes a line to standard error when there is none. It never interrupts an
// unfinished line, such as a prompt or a progress bar. A nil waitNotice does nothing.
type waitNotice struct {
	mu             sync.Mutex
	stdout, stderr watchedStream
	subject        string // empty once stopped
	delay          time.Duration
	began, due     time.Time
	timer          *time.Timer
}

type watchedStream struct {
	notice  *waitNotice
	to      io.Writer
	midLine bool
}

// startNotice takes over the command's streams. It returns nil if there is no subject.
func startNotice(cmd *cobra.Command, subject string) *waitNotice {
	if subject == "" {
		return nil
	}
	n := &waitNotice{}
	n.stdout, n.stderr = watchedStream{notice: n, to: cmd.OutOrStdout()}, watchedStream{notice: n, to: cmd.ErrOrStderr()}
	if terminalSize(n.stdout.to) == nil { // commands detect a terminal only through an *os.File
		cmd.SetOut(&n.stdout)
	}
	cmd.SetErr(&n.stderr)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.timer = time.AfterFunc(noticeDelay, n.print)
	n.restart(subject)
	return n
}

// noticeOf returns the notice that watches w, or nil.
func noticeOf(w io.Writer) *waitNotice {
	if s, ok := w.(*watchedStream); ok {
		return s.notice
	}
	return nil
}

// unwatched returns the stream behind w.
func unwatched(w io.Writer) io.Writer {
	if s, ok := w.(*watchedStream); ok {
		return s.to
	}
	return w
}

// Write holds the lock while it blocks, so that no notice appears on top of a pager.
func (s *watchedStream) Write(p []byte) (int, error) {
	s.notice.mu.Lock()
	defer s.notice.mu.Unlock()
	if len(p) > 0 {
		defer s.notice.postpone()
		s.midLine = !bytes.HasSuffix(p, []byte("\n")) && !bytes.HasSuffix(p, []byte("\r\x1b[K"))
	}
	return s.to.Write(p)
}

func (n *waitNotice) restart(subject string) {
	n.subject, n.delay, n.began = subject, noticeDelay, time.Now()
	n.postpone()
}

func (n *waitNotice) postpone() {
	n.due = time.Now().Add(n.delay)
	n.timer.Reset(n.delay)
}

func (n *waitNotice) print() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.subject == "" || n.stdout.midLine || n.stderr.midLine || time.Now().Before(n.due) {
		return
	}
	fmt.Fprintf(n.stderr.to, "pollux: waiting for %s (%v)\n", textfmt.Text(n.subject), time.Since(n.began).Round(time.Second))
	n.delay = noticeRepeat
	n.postpone()
}

// during replaces the subject until done is called.
func (n *waitNotice) during(subject string) (done func()) {
	if n == nil {
		return func() {}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	before := n.subject
	n.restart(subject)
	return func() { n.during(before) }
}

// answered records that the terminal's echo has ended the line of a prompt.
func (n *waitNotice) answered() {
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stderr.midLine = false
	n.restart(n.subject)
}

func (n *waitNotice) stop() { n.during("") }

// mergedStreams reports whether both streams go to one file or pipe, as after 2>&1.
func mergedStreams(cmd *cobra.Command) bool {
	stat := func(w io.Writer) (info os.FileInfo) {
		if f, ok := w.(*os.File); ok && !isTerminal(f) {
			info, _ = f.Stat() // nil matches no file
		}
		return info
	}
	return os.SameFile(stat(cmd.OutOrStdout()), stat(cmd.ErrOrStderr()))
}
