package linkspeed

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"
)

// A request is an opcode and a byte count n, as a little-endian u32.
const (
	opEcho     = 'e' // n bytes follow, and are echoed
	opUpload   = 't' // n bytes follow, and are acknowledged with one byte
	opDownload = 'g' // the server sends n bytes
	opEnd      = 'x' // the measurement is complete

	requestBytes = 5
	// maxBurstBytes limits n in any request, and maxEchoBytes in an echo, which is buffered.
	maxBurstBytes = 64 << 20
	maxEchoBytes  = 256 << 10
	// idleTimeout is how long the server waits for a request and its data.
	idleTimeout = 10 * time.Second
	chunk       = 128 << 10
)

// Serve handles requests until the client ends the connection. over is true if the client completed its measurement.
// The caller must have authenticated the client.
func Serve(conn net.Conn) (over bool, err error) {
	r := bufio.NewReaderSize(conn, chunk)
	zeros := make([]byte, chunk)
	for {
		if err := conn.SetDeadline(time.Now().Add(idleTimeout)); err != nil {
			return false, err
		}
		var request [requestBytes]byte
		if _, err := io.ReadFull(r, request[:]); err != nil {
			if err == io.EOF {
				err = nil
			}
			return false, err
		}
		n := binary.LittleEndian.Uint32(request[1:])
		if n > maxBurstBytes || request[0] == opEcho && n > maxEchoBytes {
			return false, fmt.Errorf("a request %q for %d bytes exceeds the limit", request[0], n)
		}
		var err error
		switch request[0] {
		case opEcho:
			b := make([]byte, n)
			if _, err = io.ReadFull(r, b); err == nil {
				_, err = conn.Write(b)
			}
		case opUpload:
			if _, err = io.CopyN(io.Discard, r, int64(n)); err == nil {
				_, err = conn.Write(zeros[:1])
			}
		case opDownload:
			err = send(conn, zeros, int(n))
		case opEnd:
			return true, nil
		default:
			err = fmt.Errorf("unknown request %q", request[0])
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
