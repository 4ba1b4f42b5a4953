package linkspeed

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"
)

// An order is a letter and a number of bytes, as a little-endian u32.
const (
	orderEcho = 'e' // as many bytes follow, and come back
	orderTake = 't' // as many bytes follow; one comes back when all are there
	orderGive = 'g' // as many bytes come back
	orderEnd  = 'x' // all has been measured

	orderBytes = 5
	// burstMost bounds the bytes of an order, and echoMost those that are kept for an echo.
	burstMost = 64 << 20
	echoMost  = 256 << 10
	// idleMost is how long the server waits for an order, or for the bytes that belong to it.
	idleMost = 10 * time.Second
	chunk    = 128 << 10
)

// Serve carries out orders on a connection until the other side ends it; over: it has measured all that it wanted to. Who may send
// orders the caller has seen to.
func Serve(conn net.Conn) (over bool, err error) {
	r := bufio.NewReaderSize(conn, chunk)
	zeros := make([]byte, chunk)
	for {
		if err := conn.SetDeadline(time.Now().Add(idleMost)); err != nil {
			return false, err
		}
		var order [orderBytes]byte
		if _, err := io.ReadFull(r, order[:]); err != nil {
			if err == io.EOF {
				err = nil
			}
			return false, err
		}
		n := binary.LittleEndian.Uint32(order[1:])
		if n > burstMost || order[0] == orderEcho && n > echoMost {
			return false, fmt.Errorf("a request %q for %d bytes exceeds the limit", order[0], n)
		}
		var err error
		switch order[0] {
		case orderEcho:
			b := make([]byte, n)
			if _, err = io.ReadFull(r, b); err == nil {
				_, err = conn.Write(b)
			}
		case orderTake:
			if _, err = io.CopyN(io.Discard, r, int64(n)); err == nil {
				_, err = conn.Write(zeros[:1])
			}
		case orderGive:
			err = send(conn, zeros, int(n))
		case orderEnd:
			return true, nil
		default:
			err = fmt.Errorf("unknown request %q", order[0])
		}
		if err != nil {
			return false, err
		}
	}
}

// send writes n bytes.
func send(w io.Writer, zeros []byte, n int) error {
	for n > 0 {
		k := min(n, len(zeros))
		if _, err := w.Write(zeros[:k]); err != nil {
			return err
		}
		n -= k
	}
	return nil
}
