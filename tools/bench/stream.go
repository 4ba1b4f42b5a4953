package bench

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/pki"
)

// stream is a checkpoint stream to a replica in the same process, over TCP and TLS as in production.
type stream struct {
	conn    net.Conn
	encoder *checkpoint.Encoder
	writer  *checkpoint.Writer
	reader  *checkpoint.Reader
	sent    *atomic.Uint64 // bytes written to TCP

	replica image
	done    chan struct{} // closed when the replica has exited and endErr is set
	endErr  error
}

// image is the replica's memory.
type image []byte

func (m image) Pages() int { return len(m) / checkpoint.PageSize }
func (m image) Page(i int) []byte {
	return m[i*checkpoint.PageSize : (i+1)*checkpoint.PageSize]
}

// countingConn counts the bytes written to a connection.
type countingConn struct {
	net.Conn
	sent atomic.Uint64
}

func (c *countingConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.sent.Add(uint64(n))
	return n, err
}

// newStream opens a stream to a replica with the given number of pages.
func newStream(ctx context.Context, pages int) (_ *stream, err error) {
	identity, err := throwawayIdentity()
	if err != nil {
		return nil, err
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", identity.ServerConfig(pki.ALPNStream))
	if err != nil {
		return nil, fmt.Errorf("listen for the stream: %w", err)
	}
	s := &stream{replica: make(image, pages*checkpoint.PageSize), done: make(chan struct{})}
	go func() {
		conn, err := l.Accept()
		l.Close() // closing earlier would reset a connection that is not yet accepted
		if err == nil {
			err = s.serve(conn)
		}
		s.endErr = err
		close(s.done)
	}()
	var d net.Dialer
	tcp, err := d.DialContext(ctx, "tcp", l.Addr().String())
	if err != nil {
		l.Close()
		return nil, fmt.Errorf("open the stream: %w", err)
	}
	c := &countingConn{Conn: tcp}
	s.conn, s.sent = tls.Client(c, identity.ClientConfig(streamPeer, pki.ALPNStream)), &c.sent
	if deadline, ok := ctx.Deadline(); ok {
		if err := s.conn.SetDeadline(deadline); err != nil {
			return nil, fmt.Errorf("set the stream timeout: %w", err)
		}
	}
	s.encoder = checkpoint.NewEncoder(checkpoint.EncoderConfig{CachePages: checkpoint.DefaultCachePages})
	s.writer = checkpoint.NewWriter(s.conn)
	s.reader = checkpoint.NewReader(s.conn, nil, checkpoint.DefaultLimits())
	return s, nil
}

const streamPeer = "bench"

// throwawayIdentity creates the certificate of a temporary single-host cluster.
func throwawayIdentity() (*pki.Identity, error) {
	dir, err := os.MkdirTemp("", "pollux-bench-")
	if err != nil {
		return nil, fmt.Errorf("create a certificate directory: %w", err)
	}
	defer os.RemoveAll(dir)
	if _, _, err := pki.Found(dir, streamPeer); err != nil {
		return nil, err
	}
	return pki.Load(dir)
}

// serve acts as the replica: it acknowledges each epoch once it is complete, and then applies it.
func (s *stream) serve(conn net.Conn) error {
	defer conn.Close()
	reader, writer := checkpoint.NewReader(conn, s.replica, checkpoint.DefaultLimits()), checkpoint.NewWriter(conn)
	for {
		m, err := reader.Next()
		if err != nil {
			return err
		}
		switch m := m.(type) {
		case *checkpoint.Goodbye:
			return nil
		case *checkpoint.Staged:
			if err := writer.Write(&checkpoint.Ack{Epoch: m.Number, Digest: m.Digest}); err != nil {
				return err
			}
			m.Apply(s.replica)
			m.Release()
		default:
			return fmt.Errorf("the replica got a %T", m)
		}
	}
}

// sendResult is the result of sending one epoch.
type sendResult struct {
	wireBytes uint64 // all bytes written to TCP
	stats     checkpoint.Stats
	ack       time.Duration // from the last byte sent until the acknowledgement arrived
}

// send sends an epoch and waits for its acknowledgement.
func (s *stream) send(e *checkpoint.Epoch) (sendResult, error) {
	before := s.sent.Load()
	stats, err := s.encoder.Encode(s.writer, e)
	if err != nil {
		return sendResult{}, errors.Join(err, s.replicaErr())
	}
	sent := time.Now()
	m, err := s.reader.Next()
	if err != nil {
		return sendResult{}, errors.Join(fmt.Errorf("wait for the acknowledgement: %w", err), s.replicaErr())
	}
	a, ok := m.(*checkpoint.Ack)
	if !ok || a.Epoch != e.Number || a.Digest != stats.Digest {
		return sendResult{}, fmt.Errorf("the reply to epoch %d is %T %+v", e.Number, m, m)
	}
	return sendResult{wireBytes: s.sent.Load() - before, stats: stats, ack: time.Since(sent)}, nil
}

// replicaErr returns the replica's error if it has exited, and nil otherwise.
func (s *stream) replicaErr() error {
	select {
	case <-s.done:
		return s.endErr
	default:
		return nil
	}
}

// close sends Goodbye and returns once the replica has applied everything.
func (s *stream) close() error {
	err := s.writer.Write(&checkpoint.Goodbye{Reason: "measured"})
	<-s.done
	return errors.Join(err, s.endErr, s.conn.Close())
}
