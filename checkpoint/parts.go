package checkpoint

import (
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/vmm/platform"
)

const (
	// headroom is reserved before Encoder.body in its buffer, so that headers can be prepended without copying the
	// body.
	headroom = 8
	// partBufferBytes is large enough for any part. A part exceeds maxPartBytes only by the headers of its last entry.
	partBufferBytes = maxPartBytes + maxPartBytes/8
)

// newBody gives the Encoder an empty body in a new buffer.
func (e *Encoder) newBody() {
	e.buffer = platform.NewChunk(partBufferBytes)
	e.body = e.buffer[headroom:headroom]
}

// part sends a part whose payload is head and body, and adds it to the digest.
func (e *Encoder) part(w *Writer, k frameKind, head, body []byte) error {
	e.digest(k, head, body)
	return w.part(k, head, body)
}

func (e *Encoder) digest(k frameKind, head, body []byte) {
	_, _ = e.hash.Write([]byte{byte(k)})
	_, _ = e.hash.Write(head)
	_, _ = e.hash.Write(body)
}

// blob sends head followed by e.body as a blob, unless e.body is empty. It leaves e.body empty.
func (e *Encoder) blob(w *Writer, k frameKind, p *packer, head []byte) error {
	body := e.body
	switch e.body = e.buffer[headroom:headroom]; {
	case len(body) == 0:
		return nil
	case e.isBulk(body):
		head = blobHeader(head, codingPlain, len(body)) // the whole payload is compressed instead
		return e.sendBuffer(w, k, head, len(body), p)
	}
	head, body = p.pack(head, body)
	return e.part(w, k, head, body)
}

// isBulk reports whether body is sent on a lane or deduplicated. Neither is possible if it has outgrown its buffer.
func (e *Encoder) isBulk(body []byte) bool {
	return (e.striping.appliesTo(len(body)) || e.matcher.appliesTo(len(body))) && &body[0] == &e.buffer[headroom]
}

// sendBuffer sends e.buffer, which holds a bulk body of the given length.
func (e *Encoder) sendBuffer(w *Writer, k frameKind, head []byte, bytes int, p *packer) error {
	f := newLaneFrame(k, e.buffer, head, bytes, p.mode)
	if e.striping.appliesTo(bytes) {
		e.newBody()
		return e.sendOnLane(w, f)
	}
	e.digestSum(&f)
	e.matcher.deduplicate(&f)
	head, body := p.pack(e.payload[:0], f.payload)
	return w.partWith(f.checksum(), f.kind, head, body)
}

// digestSum adds a frame to the epoch's digest, if it is a part of the epoch.
func (e *Encoder) digestSum(f *LaneFrame) {
	if f.kind.isEpochPart() {
		e.digest(f.kind, f.sum[:], nil)
	}
}

func newLaneFrame(k frameKind, buffer, head []byte, bytes int, compress Compression) LaneFrame {
	payload := buffer[headroom-len(head) : headroom+bytes]
	copy(payload, head)
	return LaneFrame{kind: k, buffer: buffer, payload: payload, compress: compress, sum: xxh3.Hash128(payload).Bytes()}
}

func (e *Encoder) sendOnLane(w *Writer, f LaneFrame) error {
	inEpoch := f.kind.isEpochPart()
	if e.digestSum(&f); e.matcher.appliesTo(len(f.payload)) {
		e.matcher.deduplicate(&f)
	}
	start := time.Now()
	e.striping.queue(f)
	e.laneBytes, e.laneWait = e.laneBytes+uint64(len(f.payload)), e.laneWait+time.Since(start)
	// One flush per round is enough: a full lane only ever waits for placeholders of earlier rounds. The end of the
	// epoch flushes the rest.
	if inEpoch && e.striping.next != 0 {
		return w.part(kindOnLane, []byte{byte(e.striping.next)}, nil)
	}
	return w.send(kindOnLane, []byte{byte(e.striping.next)}, nil)
}

// Forward sends a Received message, on a lane if it is large. Unless flush is set, it may wait for the epoch that follows.
func (e *Encoder) Forward(w *Writer, frames []Frame, flush bool) error {
	body, err := appendFrames(e.body[:0], frames)
	if err != nil {
		return err
	}
	if e.matcher.observe(frames); e.isBulk(body) {
		err = e.sendBuffer(w, kindReceived, nil, len(body), &packer{mode: CompressNever})
	} else {
		err = w.part(kindReceived, nil, body)
	}
	if err != nil || !flush {
		return err
	}
	return w.sendBuffered()
}
