package checkpoint

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
	"time"
)

// A frame on the wire, little endian:
//
//	magic "PXCP" u32 | kind u8 | version u8 | flags u16 = 0 | length u32 | sequence u64 |
//	crc32c of the payload u32 | crc32c of the 24 bytes before u32 | payload
//
// The sequence numbers the frames of one direction from 0, so that a replayed, missing or reordered frame is detected
// even if all checksums match.
const (
	frameMagic      = 0x50435850 // "PXCP"
	frameHeaderSize = 28
	// maxPayload bounds the payload of one frame. Encoders split their data to stay below it.
	maxPayload = 4 << 20
)

type frameKind uint8

const (
	kindHello frameKind = iota + 1
	kindWelcome
	kindAck
	kindDurable
	kindHeartbeat
	kindHigherTerm
	kindDiskDigests
	kindReceived
	kindGoodbye
	kindEpochBegin
	kindPages
	kindState
	kindWrites
	kindFrames
	kindEpochEnd
	kindPagesWanted
	kindPageCopy
	kindPagesLost
	kindPageSums
)

const (
	kindBlocksWanted frameKind = iota + 22
	kindBlocksCopy
	kindBlockSums
	kindBlocksLost
)

// isEpochPart reports whether the frame is part of an epoch rather than a message.
func (k frameKind) isEpochPart() bool { return k >= kindEpochBegin && k <= kindEpochEnd }

// isBulk reports whether frames of the kind may be sent on a lane, or deduplicated.
func (k frameKind) isBulk() bool {
	return k == kindPages || k == kindWrites || k == kindFrames || k == kindReceived
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// flushBytes is how much a Writer buffers before writing to the connection: a few TLS records.
const flushBytes = 64 << 10

// directBytes is the unit in which a Writer writes a payload without copying it. The connection sends that much in one
// system call.
const directBytes = 128 << 10

// Writer writes frames to a connection. It is safe for concurrent use, and never interleaves the bytes of two frames.
type Writer struct {
	mu       sync.Mutex
	w        io.Writer
	buf      []byte
	data     []byte // the last message's payload
	sequence uint64
	bytes    uint64
	sending  time.Duration
	err      error
}

// NewWriter returns a Writer on w. Errors from w are sticky: after the first, every call returns it.
func NewWriter(w io.Writer) *Writer {
	return &Writer{w: w, buf: make([]byte, 0, flushBytes+frameHeaderSize+4096)}
}

// Write sends a message and flushes. It creates no garbage, because terabytes pass through it in the process that runs
// the guest.
func (w *Writer) Write(m Message) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	payload, err := w.payloadOf(m)
	if err != nil {
		return err
	}
	w.frame(m.kind(), nil, payload)
	return w.flush()
}

// TryWrite is a non-blocking Write. It sends the message only if no other goroutine is writing and canAccept reports
// that the connection can accept that many bytes. If it returns false, the caller must fall back to Write, which also
// reports any error.
func (w *Writer) TryWrite(m Message, canAccept func(bytes int) bool) bool {
	if !w.mu.TryLock() {
		return false
	}
	defer w.mu.Unlock()
	payload, err := w.payloadOf(m)
	if err != nil || !canAccept(len(w.buf)+frameHeaderSize+len(payload)) {
		return false
	}
	w.frame(m.kind(), nil, payload)
	return w.flush() == nil
}

// Add is Write without the flush, for a message that is immediately followed by an epoch. They are sent together.
func (w *Writer) Add(m Message) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	payload, err := w.payloadOf(m)
	if err != nil {
		return err
	}
	w.frame(m.kind(), nil, payload)
	return w.err
}

// payloadOf encodes a message into a buffer that the next call reuses. The caller must hold w.mu.
func (w *Writer) payloadOf(m Message) ([]byte, error) {
	payload, err := appendMessage(w.data[:0], m)
	if err == nil {
		w.data = payload
	}
	return payload, err
}

// part adds a frame, and flushes only if the buffer is full.
func (w *Writer) part(k frameKind, head, body []byte) error {
	return w.partWith(payloadCRC(head, body), k, head, body)
}

func (w *Writer) partWith(checksum uint32, k frameKind, head, body []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.frameWith(checksum, k, head, body)
	if len(w.buf) >= flushBytes {
		return w.flush()
	}
	return w.err
}

// send adds a frame and flushes.
func (w *Writer) send(k frameKind, head, body []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.frame(k, head, body)
	return w.flush()
}

// sendBuffered flushes the frames that part has added.
func (w *Writer) sendBuffered() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.flush()
}

func payloadCRC(head, body []byte) uint32 {
	return crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, body)
}

// frame adds a frame whose payload is head followed by body. A large body is written directly instead of being copied.
// The caller must hold w.mu.
func (w *Writer) frame(k frameKind, head, body []byte) {
	w.frameWith(payloadCRC(head, body), k, head, body)
}

func (w *Writer) frameWith(checksum uint32, k frameKind, head, body []byte) {
	at, size := len(w.buf), len(head)+len(body)
	w.buf = binary.LittleEndian.AppendUint32(w.buf, frameMagic)
	w.buf = append(w.buf, byte(k), Version, 0, 0)
	w.buf = binary.LittleEndian.AppendUint32(w.buf, uint32(size))
	w.buf = binary.LittleEndian.AppendUint64(w.buf, w.sequence)
	w.buf = binary.LittleEndian.AppendUint32(w.buf, checksum)
	w.buf = binary.LittleEndian.AppendUint32(w.buf, crc32.Checksum(w.buf[at:], castagnoli))
	w.sequence++
	w.bytes += uint64(frameHeaderSize + size)
	rest := len(body) % directBytes
	if w.buf = append(append(w.buf, head...), body[:rest]...); rest < len(body) {
		_ = w.flush() // errors are sticky
		w.write(body[rest:])
	}
}

// flush writes the buffer to the connection. The caller must hold w.mu.
func (w *Writer) flush() error {
	w.write(w.buf)
	w.buf = w.buf[:0]
	return w.err
}

func (w *Writer) write(p []byte) {
	if w.err != nil || len(p) == 0 {
		return
	}
	start := time.Now()
	if _, err := w.w.Write(p); err != nil {
		w.err = fmt.Errorf("write to the checkpoint stream: %w", err)
	}
	w.sending += time.Since(start)
}

// totals returns the bytes framed and the time spent in Write calls so far.
func (w *Writer) totals() (uint64, time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.bytes, w.sending
}

// frameReader reads frames from a connection and validates their headers and checksums.
type frameReader struct {
	r        io.Reader
	sequence uint64
	header   [frameHeaderSize]byte
	payload  []byte
}

// next returns the next frame; its payload is valid until the next call. A deduplicated frame is verified only when it
// is expanded.
func (f *frameReader) next() (frameKind, []byte, error) {
	k, p, err := f.nextInto(func(size int) []byte {
		if cap(f.payload) < size {
			f.payload = make([]byte, max(size, 64<<10))
		}
		return f.payload[:size]
	})
	if err == nil && k != kindDeduplicated {
		err = f.verify(crc32.Checksum(p, castagnoli))
	}
	return k, p, err
}

// verify compares the checksum of the current payload with its header.
func (f *frameReader) verify(checksum uint32) error {
	if checksum != binary.LittleEndian.Uint32(f.header[20:]) {
		return fmt.Errorf("%w: frame payload checksum mismatch", ErrCorrupt)
	}
	return nil
}

// nextInto is next for a caller that provides the payload's buffer, and calls verify.
func (f *frameReader) nextInto(buffer func(size int) []byte) (frameKind, []byte, error) {
	if _, err := io.ReadFull(f.r, f.header[:]); err != nil {
		if err == io.ErrUnexpectedEOF {
			return 0, nil, fmt.Errorf("checkpoint stream ends inside a frame header: %w", err)
		}
		return 0, nil, err // io.EOF between frames is an orderly close of the connection
	}
	h := f.header[:]
	if binary.LittleEndian.Uint32(h) != frameMagic {
		return 0, nil, fmt.Errorf("%w: no frame starts here (magic %#x)", ErrCorrupt, h[:4])
	}
	if crc32.Checksum(h[:24], castagnoli) != binary.LittleEndian.Uint32(h[24:]) {
		return 0, nil, fmt.Errorf("%w: frame header checksum mismatch", ErrCorrupt)
	}
	if h[5] != Version {
		return 0, nil, fmt.Errorf("%w: the peer has version %d, this binary %d: run the same release on both hosts", ErrVersion, h[5], Version)
	}
	if h[6] != 0 || h[7] != 0 {
		return 0, nil, fmt.Errorf("%w: unknown frame flags %#x", ErrCorrupt, h[6:8])
	}
	size := binary.LittleEndian.Uint32(h[8:])
	if size > maxPayload {
		return 0, nil, fmt.Errorf("%w: frame of %d bytes, at most %d", ErrLimit, size, maxPayload)
	}
	if got := binary.LittleEndian.Uint64(h[12:]); got != f.sequence {
		return 0, nil, fmt.Errorf("%w: frame %d where %d was due", ErrSequence, got, f.sequence)
	}
	f.sequence++
	p := buffer(int(size))
	if _, err := io.ReadFull(f.r, p); err != nil {
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return 0, nil, fmt.Errorf("checkpoint stream ends inside a frame: %w", io.ErrUnexpectedEOF)
		}
		return 0, nil, err
	}
	return frameKind(h[4]), p, nil
}
