package fsproxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/storage/hostfile"
)

// Variables for tests.
var (
	// timeout limits an operation. It outlasts the 90 s grace period of a restarted NFS server.
	timeout = 3 * time.Minute
	// slowTimeout limits the operations whose time grows with the size of a file.
	slowTimeout = 30 * time.Minute
	// gracePeriod limits each operation once the context has ended, so that a cancelled job can still clean up.
	gracePeriod = 2 * time.Second
	// recoveryWait is how long after a session has failed Open waits for its last operation.
	recoveryWait = 30 * time.Second
)

// session is the client's side of a connection.
type session struct {
	ctx          context.Context
	path         string
	unwatch      func() bool
	drained      chan struct{} // closed when the helper has cleaned up after a failure
	readahead    Readahead
	pendingSince atomic.Pointer[time.Time] // of the operation in progress

	mu      sync.Mutex // held during an operation
	codec   *codec
	handles int // open handles
	err     error
}

// stuck maps failed sessions that the helper has not finished to the time of their failure.
var stuck sync.Map

// Open opens a directory in the helper, if the rules allow it. ctx governs the whole session.
func Open(ctx context.Context, rules hostfile.Targets, path string) (*Remote, error) {
	path = filepath.Clean(path)
	if !awaitRecovery(ctx, path) {
		return nil, &fs.PathError{Op: "open", Path: path, Err: ErrUnavailable}
	}
	conn, err := dial()
	if err != nil {
		return nil, fmt.Errorf("%w: start %s: %v", ErrUnavailable, helperName, err.Error())
	}
	s := &session{ctx: ctx, path: path, codec: newCodec(conn), drained: make(chan struct{})}
	s.unwatch = context.AfterFunc(ctx, func() { s.setTimeout(gracePeriod) })
	r, err := s.call(request{Op: opAttach, Name: path, Rules: &rules}, nil, nil)
	if err != nil {
		return nil, err
	}
	return &Remote{handle{s, r.N, path}}, nil
}

// awaitRecovery reports whether no session is stuck in or above a directory. Otherwise retries would pile up threads.
func awaitRecovery(ctx context.Context, path string) bool {
	for key, failed := range stuck.Range {
		if s := key.(*session); strings.HasPrefix(path+"/", s.path+"/") {
			select {
			case <-s.drained:
			case <-time.After(time.Until(failed.(time.Time).Add(recoveryWait))):
				return false
			case <-ctx.Done():
				return false
			}
		}
	}
	return true
}

func (s *session) setTimeout(d time.Duration) { _ = s.codec.conn.SetDeadline(time.Now().Add(d)) }

// call runs an operation. It sends out, and receives into in.
func (s *session) call(q request, out, in []byte) (r response, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return r, s.err
	}
	if s.handles == 0 && q.Op != opAttach {
		return r, &fs.PathError{Op: string(q.Op), Path: s.path, Err: fs.ErrClosed}
	}
	s.pendingSince.Store(new(time.Now()))
	defer s.pendingSince.Store(nil)
	if err := s.roundTrip(&q, &r, out, in); err != nil {
		s.fail(err)
		return response{}, s.err
	}
	switch err = r.Err.decode(); {
	case err == nil && (q.Op == opAttach || q.Op == opOpen || q.Op == opOpenRoot):
		s.handles++
	case q.Op == opClose && !errors.Is(err, fs.ErrClosed):
		s.handles--
	}
	if s.handles == 0 {
		s.unwatch()
		s.codec.conn.Close()
	}
	return r, err
}

// Stalled returns how long the current operation has been waiting for its response.
func (s *session) Stalled() time.Duration {
	if since := s.pendingSince.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}

func (s *session) roundTrip(q *request, r *response, out, in []byte) error {
	switch q.Op {
	case opRemove, opRemoveAll, opTruncate, opSync, opClose:
		s.setTimeout(slowTimeout)
	default:
		s.setTimeout(timeout)
	}
	if s.ctx.Err() != nil { // checked afterwards, or a concurrent cancellation could be overwritten
		s.setTimeout(gracePeriod)
	}
	q.DataBytes = len(out)
	if err := s.codec.send(q, out); err != nil {
		return err
	}
	if err := s.codec.decoder.Decode(r); err != nil {
		return err
	}
	_, err := io.ReadFull(s.codec.in, in[:r.DataBytes])
	return err
}

// fail abandons the session. The cause is not wrapped, because callers would mistake io.EOF for the end of a file.
func (s *session) fail(cause error) {
	err := ErrUnavailable
	if !errors.Is(cause, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("%w: %s has exited", err, helperName)
	}
	s.err = &fs.PathError{Op: "access", Path: s.path, Err: err}
	s.unwatch()
	stuck.Store(s, time.Now())
	go func() {
		conn := s.codec.conn
		_ = conn.CloseWrite()
		for err := os.ErrDeadlineExceeded; errors.Is(err, os.ErrDeadlineExceeded); {
			s.setTimeout(time.Hour)
			_, err = io.Copy(io.Discard, conn)
		}
		conn.Close()
		stuck.Delete(s)
		close(s.drained)
	}()
}

// Err implements Dir.
func (s *session) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}
