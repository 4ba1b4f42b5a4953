package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"

	"golang.org/x/sys/unix"
)

// Escape keys, which are not passed to the guest.
const (
	keyQuit   = 0x1d // Ctrl-]
	keyPrefix = 0x01 // Ctrl-A, then:
	keyExit   = 'x'
	keyMedium = 'e' // only if the guest has a drive
)

// maxPendingOutput is how many bytes of console output are buffered for a slow reader before the guest blocks.
const maxPendingOutput = 1 << 20

// terminal connects a guest's console to a terminal in raw mode, or to any two files.
type terminal struct {
	in, out *os.File
	saved   *unix.Termios // nil if in is not a terminal
	ended   chan struct{} // closed when the user quits or the output fails
	end     func()
	typed   chan []byte
	media   chan struct{} // receives requests to change the medium; nil if the guest has no drive

	mu      sync.Mutex
	changed sync.Cond
	pending []byte
	closing bool
	failed  error
	drained chan struct{}
}

// openTerminal puts a terminal into raw mode and starts reading it. drive is true if the guest has a CD-ROM drive.
// quitAction describes what the quit key does, like "powers off the guest".
func openTerminal(in, out *os.File, drive bool, quitAction string) (*terminal, error) {
	t := &terminal{in: in, out: out, ended: make(chan struct{}), typed: make(chan []byte), drained: make(chan struct{})}
	t.end = sync.OnceFunc(func() { close(t.ended) })
	t.changed.L = &t.mu
	keys := "Ctrl-] or Ctrl-A x " + quitAction
	if drive {
		t.media = make(chan struct{}, 1)
		keys += ", Ctrl-A e ejects or inserts the CD-ROM"
	}
	if saved, err := unix.IoctlGetTermios(int(in.Fd()), unix.TCGETS); err == nil {
		raw := *saved
		// Like cfmakeraw(3), but output still maps LF to CR LF: the guest's own line endings survive that, and our
		// messages look right.
		raw.Iflag &^= unix.IGNBRK | unix.BRKINT | unix.PARMRK | unix.ISTRIP | unix.INLCR | unix.IGNCR | unix.ICRNL | unix.IXON
		raw.Lflag &^= unix.ECHO | unix.ECHONL | unix.ICANON | unix.ISIG | unix.IEXTEN
		raw.Cflag = raw.Cflag&^(unix.CSIZE|unix.PARENB) | unix.CS8
		raw.Cc[unix.VMIN], raw.Cc[unix.VTIME] = 1, 0
		if err := unix.IoctlSetTermios(int(in.Fd()), unix.TCSETS, &raw); err != nil {
			return nil, fmt.Errorf("put the terminal into raw mode: %w", err)
		}
		t.saved = saved
		fmt.Fprintln(os.Stderr, "pollux: "+keys)
	}
	// A closed output pipe must not kill the process while the terminal is still in raw mode.
	signal.Ignore(unix.SIGPIPE)
	go t.read()
	go t.write()
	return t, nil
}

// Close waits until all output is written, and restores the terminal's settings.
func (t *terminal) Close() error {
	t.end()
	t.mu.Lock()
	t.closing = true
	t.changed.Broadcast()
	t.mu.Unlock()
	<-t.drained
	var err error
	if t.failed != nil {
		err = fmt.Errorf("write the guest's console output: %w", t.failed)
	}
	if t.saved != nil {
		err = errors.Join(err, unix.IoctlSetTermios(int(t.in.Fd()), unix.TCSETS, t.saved))
	}
	signal.Reset(unix.SIGPIPE)
	return err
}

// done returns a channel that is closed when the user quits or the output fails.
func (t *terminal) done() <-chan struct{} { return t.ended }

func (t *terminal) read() {
	filter := escapeFilter{raw: t.saved == nil}
	if t.media != nil {
		filter.medium = t.changeMedium
	}
	b := make([]byte, 4096)
	for {
		n, err := t.in.Read(b)
		p, quit := filter.scan(b[:n])
		if len(p) > 0 {
			select {
			case t.typed <- p:
			case <-t.ended:
				return
			}
		}
		if quit || err != nil && t.saved != nil { // the terminal hung up
			t.end()
			return
		}
		if err != nil {
			return
		}
	}
}

// changeMedium requests a change of the medium. It is dropped if a request is already pending.
func (t *terminal) changeMedium() {
	select {
	case t.media <- struct{}{}:
	default:
	}
}

// escapeFilter finds the escape keys in typed input.
type escapeFilter struct {
	raw    bool   // the input is not a terminal, so no key is special
	prefix bool   // Ctrl-A was typed
	medium func() // called to change the medium; if nil, that key goes to the guest
}

// scan returns a copy of the input for the guest, and whether the user wants to quit.
func (e *escapeFilter) scan(p []byte) (forGuest []byte, quit bool) {
	for _, c := range p {
		switch {
		case e.raw:
		case e.prefix:
			e.prefix = false
			if c == keyExit {
				return forGuest, true
			}
			if c == keyMedium && e.medium != nil {
				e.medium()
				continue
			}
			if c != keyPrefix {
				forGuest = append(forGuest, keyPrefix)
			}
		case c == keyQuit:
			return forGuest, true
		case c == keyPrefix:
			e.prefix = true
			continue
		}
		forGuest = append(forGuest, c)
	}
	return forGuest, false
}

// print queues console output. It blocks only if maxPendingOutput bytes are already queued.
func (t *terminal) print(p []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.pending) >= maxPendingOutput && t.failed == nil && !t.closing {
		t.changed.Wait()
	}
	if t.failed == nil {
		t.pending = append(t.pending, p...)
		t.changed.Broadcast()
	}
}

func (t *terminal) write() {
	defer close(t.drained)
	t.mu.Lock()
	defer t.mu.Unlock()
	for {
		for len(t.pending) == 0 && !t.closing {
			t.changed.Wait()
		}
		if len(t.pending) == 0 {
			return
		}
		p := t.pending
		t.pending = nil
		t.changed.Broadcast()
		t.mu.Unlock()
		_, err := t.out.Write(p)
		t.mu.Lock()
		if err != nil {
			t.failed, t.pending = err, nil
			t.changed.Broadcast()
			t.end()
			return
		}
	}
}

// input returns a reader that passes typed input to one VM until it is closed.
func (t *terminal) input() io.ReadCloser {
	i := &machineInput{t: t, closed: make(chan struct{})}
	i.close = sync.OnceFunc(func() { close(i.closed) })
	return i
}

type machineInput struct {
	t      *terminal
	rest   []byte
	closed chan struct{}
	close  func()
}

func (i *machineInput) Read(p []byte) (int, error) {
	if len(i.rest) == 0 {
		select {
		case i.rest = <-i.t.typed:
		case <-i.closed:
			return 0, io.EOF
		case <-i.t.ended:
			return 0, io.EOF
		}
	}
	n := copy(p, i.rest)
	i.rest = i.rest[n:]
	return n, nil
}

func (i *machineInput) Close() error {
	i.close()
	return nil
}
