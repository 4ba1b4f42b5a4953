// Package vnc serves a guest's screen to VNC viewers (RFB, RFC 6143; the extensions are in the community's rfbproto
// document).
//
// It runs on the viewer's side and polls a display.Source, so a connection survives a failover. It has no
// authentication: anyone who can connect can send input.
package vnc

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"image"
	"io"
	"net"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/display"
)

const (
	maxViewers = 8
	// ioTimeout is how long a viewer may take for the handshake, and to accept an update.
	ioTimeout  = 30 * time.Second
	pollWait   = 5 * time.Second        // of one long poll
	retryDelay = 250 * time.Millisecond // after a failed poll
	// dimAfter is how long the guest may be unavailable before its last frame is dimmed.
	dimAfter = 2 * time.Second
)

// Server serves one guest's screen.
type Server struct {
	Source display.Source
	Name   string       // the title of a viewer's window
	Notify func(string) // gets messages for the user; called concurrently
}

// Serve accepts viewers until ctx is done. It closes l.
func (s Server) Serve(ctx context.Context, l net.Listener) error {
	var viewers sync.WaitGroup
	defer viewers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer l.Close()
	context.AfterFunc(ctx, func() { l.Close() })
	slots := make(chan struct{}, maxViewers)
	for {
		c, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("wait for a viewer: %w", err)
		}
		select {
		case slots <- struct{}{}:
			viewers.Go(func() {
				defer func() { <-slots }()
				if err := s.serve(ctx, c); err != nil && !errors.Is(err, io.EOF) && ctx.Err() == nil {
					s.Notify(fmt.Sprintf("a viewer's connection has ended: %v", err))
				}
			})
		default:
			c.Close()
			s.Notify(fmt.Sprintf("a viewer was rejected: %d are connected", maxViewers))
		}
	}
}

// session is one viewer's connection.
type session struct {
	Server
	conn  net.Conn
	in    *bufio.Reader
	queue *display.InputQueue
	input inputState    // owned by the reading goroutine
	wake  chan struct{} // capacity 1: there may be something to send

	mu       sync.Mutex // guards all below
	image    *image.RGBA
	capsLock bool
	ring     bool // a bell is pending
	updates
}

func (s Server) serve(ctx context.Context, conn net.Conn) error {
	open, end := context.WithCancelCause(ctx)
	defer end(nil)
	context.AfterFunc(open, func() { conn.Close() })
	v := &session{Server: s, conn: conn, in: bufio.NewReader(conn), queue: display.NewInputQueue(s.Source), wake: make(chan struct{}, 1)}
	v.image = image.NewRGBA(image.Rect(0, 0, 640, 480)) // in case the guest is not running yet
	first, cancel := context.WithTimeout(open, pollWait)
	after, _ := v.poll(first, "") // follow retries, and reports errors
	cancel()
	if err := v.handshake(); err != nil {
		return err
	}
	var all sync.WaitGroup
	all.Go(func() { v.follow(open, after) })
	all.Go(func() { end(v.send(open)) })
	all.Go(func() { v.queue.Run(ctx, open.Done(), v.lost) })
	end(v.receive())
	all.Wait()
	return context.Cause(open)
}

// handshake negotiates version and security, and describes the screen (RFC 6143, 7.1 and 7.3).
func (v *session) handshake() error {
	const none = 1
	_ = v.conn.SetDeadline(time.Now().Add(ioTimeout))
	defer func() { _ = v.conn.SetDeadline(time.Time{}) }()
	version, err := v.exchange([]byte("RFB 003.008\n"), 12)
	if err != nil {
		return err
	}
	if string(version[:8]) != "RFB 003." {
		return fmt.Errorf("it is not a VNC viewer: it sent %q", version)
	}
	next := []byte{0, 0, 0, none} // in version 3.3 the server decides
	if minor := string(version[8:11]); minor == "007" || minor == "008" {
		chosen, err := v.exchange([]byte{1, none}, 1)
		if err != nil {
			return err
		}
		if chosen[0] != none {
			return fmt.Errorf("it requests security type %d: allow it to connect without authentication", chosen[0])
		}
		if next = nil; minor == "008" {
			next = []byte{0, 0, 0, 0}
		}
	}
	if _, err := v.exchange(next, 1); err != nil { // the shared flag is ignored: sessions are always shared
		return err
	}
	v.size, v.format = v.image.Rect, native
	b := binary.BigEndian.AppendUint16(nil, uint16(v.size.Dx()))
	b = binary.BigEndian.AppendUint16(b, uint16(v.size.Dy()))
	b = binary.BigEndian.AppendUint32(native.append(b), uint32(len(v.Name)))
	_, err = v.exchange(append(b, v.Name...), 0)
	return err
}

// exchange writes msg, and reads n bytes.
func (v *session) exchange(msg []byte, n int) ([]byte, error) {
	if len(msg) > 0 {
		if _, err := v.conn.Write(msg); err != nil {
			return nil, err
		}
	}
	b := make([]byte, n)
	_, err := io.ReadFull(v.in, b)
	return b, err
}

// change calls f with mu held, and wakes the sender.
func (v *session) change(f func()) {
	v.mu.Lock()
	f()
	v.mu.Unlock()
	select {
	case v.wake <- struct{}{}:
	default:
	}
}

// poll updates the frame, and returns its cursor.
func (v *session) poll(ctx context.Context, after string) (next string, err error) {
	p, err := v.Source.Poll(ctx, after, pollWait)
	if err != nil {
		return "", err
	}
	v.change(func() {
		frame, changed, e := p.Draw(v.image)
		if err = e; err == nil {
			v.image, v.capsLock, next = frame, p.CapsLock, p.Next
			v.markDirty(changed...)
		}
	})
	return next, err
}

// follow keeps the frame up to date. It dims it while the guest is unavailable, so that it is not mistaken for a live
// one.
func (v *session) follow(ctx context.Context, after string) {
	var failed time.Time
	for notified := false; ctx.Err() == nil; {
		var err error
		if after, err = v.poll(ctx, after); err == nil {
			if notified {
				v.Notify("the screen is available again")
			}
			failed, notified = time.Time{}, false
			continue
		}
		if failed.IsZero() {
			failed = time.Now()
		}
		if !notified && time.Since(failed) >= dimAfter && ctx.Err() == nil {
			notified = true
			v.change(v.dim)
			v.Notify(fmt.Sprintf("the screen is temporarily unavailable: %v", err))
		}
		select {
		case <-time.After(retryDelay):
		case <-ctx.Done():
		}
	}
}

func (v *session) dim() {
	for i := range v.image.Pix {
		v.image.Pix[i] /= 3
	}
	v.markDirty(v.image.Rect)
}

// lost reports input that may not have arrived.
func (v *session) lost(err error) {
	v.change(func() { v.ring = true })
	v.Notify(fmt.Sprintf("what you typed last may not have arrived: %v", err))
}

// send writes the updates that the viewer has requested, as they become available.
func (v *session) send(ctx context.Context) error {
	const bell = 2
	for {
		select {
		case <-v.wake:
		case <-ctx.Done():
			return nil
		}
		v.mu.Lock()
		b := v.update(v.image)
		if v.ring {
			b, v.ring = append(b, bell), false
		}
		v.mu.Unlock()
		if len(b) == 0 {
			continue
		}
		_ = v.conn.SetWriteDeadline(time.Now().Add(ioTimeout))
		if _, err := v.conn.Write(b); err != nil {
			return err
		}
	}
}
