package checkpoint

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// A lane is an additional connection of a stream. It carries large frames, so that compression, checksums and TLS run
// on several cores. The main connection has a placeholder for each of them, so it alone determines their order.

const (
	kindLane frameKind = iota + 45
	kindOnLane
	kindLanesLost
)

// MaxLanes is the maximum number of lanes per stream.
const MaxLanes = 4

// laneQueue is the number of frames that can be queued at each end of a lane.
const laneQueue = 2

// Lane is the first message on a lane. The replica echoes it.
type Lane struct {
	Stream uint64
	Index  uint8
}

// LanesLost reports that a frame did not arrive on its lane, so the replica needs a new stream. Reader.Next also
// returns it locally on the replica.
type LanesLost struct{ Reason string }

func (*Lane) kind() frameKind      { return kindLane }
func (*LanesLost) kind() frameKind { return kindLanesLost }

func parseLane(c *cursor) (Message, error) {
	m := &Lane{Stream: c.u64(), Index: c.u8()}
	if m.Index >= MaxLanes {
		return nil, fmt.Errorf("%w: lane %d of at most %d", ErrLimit, m.Index, MaxLanes)
	}
	return m, c.end("lane")
}

// LaneFrame is a frame that is queued at either end of a lane, or deduplicated.
type LaneFrame struct {
	kind     frameKind
	payload  []byte
	buffer   []byte      // from platform.NewChunk; holds payload
	compress Compression // on the primary
	sum      Digest      // XXH3-128 of payload; replaces the payload in the epoch's digest
}

// checksum replaces the CRC in the frame's header, which saves a pass over the payload.
func (f *LaneFrame) checksum() uint32 { return binary.LittleEndian.Uint32(f.sum[:]) }

// LaneWriter is the primary's end of a lane.
type LaneWriter struct {
	w      *Writer
	frames chan LaneFrame
	done   chan struct{}
}

// NewLaneWriter takes over a Writer that has sent Lane.
func NewLaneWriter(w *Writer) *LaneWriter {
	return &LaneWriter{w: w, frames: make(chan LaneFrame, laneQueue), done: make(chan struct{})}
}

// Run sends frames until a write fails or stop is closed. Later frames are dropped, which the replica reports with
// LanesLost.
func (l *LaneWriter) Run(stop <-chan struct{}) {
	defer close(l.done)
	var p packer
	var head, body []byte
	for {
		select {
		case <-stop:
			return
		case f := <-l.frames:
			p.mode = f.compress
			head, body = p.pack(head[:0], f.payload)
			l.w.frameWith(f.checksum(), f.kind, head, body) // no lock needed: this is the only writer
			err := l.w.flush()
			if platform.RecycleChunk(f.buffer); err != nil {
				return
			}
		}
	}
}

// striping spreads an Encoder's large frames over lanes.
type striping struct {
	lanes    []*LaneWriter
	minBytes int
	next     int
}

// UseLanes sends frames of at least minBytes on lanes, round-robin. Without lanes, all frames use the main connection.
func (e *Encoder) UseLanes(lanes []*LaneWriter, minBytes int) {
	e.striping.lanes, e.striping.minBytes = lanes, minBytes
}

func (s *striping) appliesTo(bytes int) bool { return len(s.lanes) > 0 && bytes >= s.minBytes }

// queue blocks until the next lane accepts the frame. The main connection must stay unlocked meanwhile, so that
// heartbeats can be sent.
func (s *striping) queue(f LaneFrame) {
	s.next = (s.next + 1) % len(s.lanes)
	select {
	case s.lanes[s.next].frames <- f:
	case <-s.lanes[s.next].done:
	}
}

// LaneReader is the replica's end of a lane.
type LaneReader struct {
	in     *frameReader
	frames chan LaneFrame
	err    error
}

// NewLaneReader takes over a Reader that has returned Lane.
func NewLaneReader(r *Reader) *LaneReader {
	return &LaneReader{in: &r.frames, frames: make(chan LaneFrame, laneQueue)}
}

// Frames returns a channel of decompressed frames. It is closed when Run returns.
func (l *LaneReader) Frames() <-chan LaneFrame { return l.frames }

// Err returns the reason why Run returned. It is valid once the channel from Frames is closed.
func (l *LaneReader) Err() error { return l.err }

// Run reads frames until a read fails or stop is closed.
func (l *LaneReader) Run(stop <-chan struct{}) {
	defer close(l.frames)
	for l.err == nil {
		var f LaneFrame
		if f, l.err = l.next(); l.err != nil {
			return
		}
		select {
		case l.frames <- f:
		case <-stop:
			l.err = io.ErrClosedPipe
		}
	}
}

func (l *LaneReader) next() (f LaneFrame, err error) {
	if f.kind, f.buffer, err = l.in.nextInto(platform.NewChunk); err != nil {
		return f, err
	}
	if !f.kind.isBulk() && f.kind != kindDeduplicated {
		return f, fmt.Errorf("%w: a frame of kind %d on a lane", ErrCorrupt, f.kind)
	}
	var unpacked []byte
	if f.payload, err = unpack(&cursor{b: f.buffer}, &unpacked, maxPayload); unpacked != nil {
		platform.RecycleChunk(f.buffer)
		f.buffer = unpacked
	}
	if err != nil || f.kind == kindDeduplicated {
		return f, err
	}
	f.sum = xxh3.Hash128(f.payload).Bytes()
	return f, l.in.verify(f.checksum())
}

// nextFrame returns the next frame of the stream, from the main connection or a lane.
//
// Only the main connection shows whether the primary is alive. It is therefore still read after a lane is lost, but
// only for frames that don't depend on earlier ones.
func (r *Reader) nextFrame() (frameKind, []byte, error) {
	platform.RecycleChunk(r.bulk.buffer)
	r.bulk = LaneFrame{}
	k, p, err := r.frames.next()
	for err == nil && r.lanesLost && !slices.Contains([]frameKind{kindHeartbeat, kindHealth, kindHigherTerm, kindGoodbye}, k) {
		k, p, err = r.frames.next()
	}
	switch r.onLane = k == kindOnLane; {
	case err != nil || !r.onLane && k != kindDeduplicated:
		return k, p, err
	case r.base == nil:
		return 0, nil, fmt.Errorf("%w: bulk data where none may arrive", ErrCorrupt)
	case !r.onLane:
		r.bulk.kind = k
		r.bulk.payload, err = unpack(&cursor{b: p}, &r.bulkUnpacked, maxPayload)
	case len(p) != 1 || p[0] >= MaxLanes || r.FromLane == nil:
		return 0, nil, fmt.Errorf("%w: a frame on an unknown lane", ErrCorrupt)
	default:
		if r.bulk, err = r.FromLane(int(p[0])); err != nil && !errors.Is(err, ErrCorrupt) {
			r.lanesLost = true
			r.Close()
			return kindLanesLost, appendString(nil, fmt.Sprintf("lane %d: %v", p[0], err)), nil
		}
	}
	if err == nil && r.bulk.kind == kindDeduplicated {
		err = r.history.expand(&r.bulk)
	}
	return r.bulk.kind, r.bulk.payload, err
}
