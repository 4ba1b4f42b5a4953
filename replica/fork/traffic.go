package fork

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
)

// The guest's traffic since the snapshot is read like a volume, in pieces. Each piece is a length (u32) and that many
// bytes. Concatenated, the bytes form records, each a recordHeader and its data.
const (
	trafficVolume = math.MaxInt32
	trafficPiece  = 32 << 10
	countBytes    = 4
	// TrafficBytes is how much unread traffic an origin buffers for its fork.
	TrafficBytes = 32 << 20
	// trafficPause is how long a fork waits after it has read everything.
	trafficPause = 5 * time.Millisecond
)

var errBehind = errors.New("the fork has not kept up with the guest's traffic")

// FrameKind is the type of a TrafficRecord.
type FrameKind uint8

const (
	Received FrameKind = iota // the guest's NIC has received the frame
	Sent                      // the guest has sent it, in an epoch that the replica has
	EpochEnd                  // no frame: an epoch has ended
	cut                       // nothing follows, and the data gives the reason
)

// TrafficRecord is a frame of the running guest. Records come in the order in which the replica received them, so a
// sent frame follows all frames that caused it, and precedes all that answer it.
type TrafficRecord struct {
	FrameKind FrameKind
	NIC       uint8
	At        time.Duration // since the snapshot, on the replica's clock
	Data      []byte
}

type recordHeader struct {
	FrameKind FrameKind
	NIC       uint8
	At        time.Duration
	Bytes     uint32
}

// Traffic buffers what the running guest receives and sends, for a fork. Adding to it never waits for the fork. A nil
// Traffic discards everything.
type Traffic struct {
	zero time.Duration // time of the snapshot, on the replica's clock

	mu        sync.Mutex
	pieces    [][]byte // oldest first, each with space for its length
	truncated bool
	head      []byte
}

// Follow buffers the guest's traffic for the fork. It must be called before the Origin is shared.
func (o *Origin) Follow() { o.traffic = &Traffic{} }

// WantsTraffic reports whether the fork wants the guest's traffic, now or from its snapshot on.
func (o *Origin) WantsTraffic() bool {
	if o == nil || o.traffic == nil || o.Dropped() {
		return false
	}
	o.traffic.mu.Lock()
	defer o.traffic.mu.Unlock()
	return !o.traffic.truncated
}

// Traffic returns the buffer for the guest's frames from the snapshot on, or nil if they are not wanted now.
func (o *Origin) Traffic() *Traffic {
	if o == nil || !o.Begun() || o.Dropped() {
		return nil
	}
	return o.traffic
}

// Add buffers frames that reached the replica at now, on its clock. Sent frames must be all those of one epoch. If the
// buffer is full, the traffic is cut.
func (t *Traffic) Add(way FrameKind, frames []checkpoint.Frame, now time.Duration) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range frames {
		t.put(TrafficRecord{way, f.NIC, now - t.zero, f.Data})
	}
	if way == Sent {
		t.put(TrafficRecord{FrameKind: EpochEnd, At: now - t.zero})
	}
}

// Cut records that frames are missing from here on. The fork still gets the earlier ones.
func (t *Traffic) Cut(why error) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.put(TrafficRecord{FrameKind: cut, Data: []byte(why.Error())})
}

func (t *Traffic) put(p TrafficRecord) {
	if t.truncated {
		return
	}
	if len(t.pieces)*trafficPiece+len(p.Data) > TrafficBytes {
		p = TrafficRecord{FrameKind: cut, Data: []byte(errBehind.Error())}
	}
	t.truncated = p.FrameKind == cut
	le := binary.LittleEndian // binary.Append would take longer than everything else
	t.head = le.AppendUint32(le.AppendUint64(append(t.head[:0], byte(p.FrameKind), p.NIC), uint64(p.At)), uint32(len(p.Data)))
	t.write(t.head)
	t.write(p.Data)
}

func (t *Traffic) write(p []byte) {
	for len(p) > 0 {
		if n := len(t.pieces); n == 0 || len(t.pieces[n-1]) == trafficPiece {
			t.pieces = append(t.pieces, make([]byte, countBytes, trafficPiece))
		}
		last := &t.pieces[len(t.pieces)-1]
		n := min(len(p), trafficPiece-len(*last))
		*last, p = append(*last, p[:n]...), p[n:]
	}
}

// take returns the oldest piece, or an empty one in buf.
func (t *Traffic) take(buf []byte) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.pieces) == 0 {
		clear(buf)
		return buf
	}
	p := t.pieces[0]
	t.pieces[0], t.pieces = nil, t.pieces[1:]
	binary.LittleEndian.PutUint32(p, uint32(len(p)-countBytes))
	return p[:trafficPiece]
}

// TrafficRecords returns a function that reads the guest's traffic from an origin that follows it. Each call waits for
// the next record, whose data is valid until the following call. An error gives the reason why there are no more.
func (f *Fork) TrafficRecords() func() (TrafficRecord, error) {
	from, buf := bufio.NewReader(&trafficReader{f: f, buf: make([]byte, trafficPiece)}), make([]byte, checkpoint.MaxFrameBytes)
	return func() (TrafficRecord, error) {
		var h recordHeader
		if err := binary.Read(from, binary.LittleEndian, &h); err != nil {
			return TrafficRecord{}, err
		}
		if h.FrameKind > cut || int(h.Bytes) > len(buf) {
			return TrafficRecord{}, errInvalidMessage
		}
		p := TrafficRecord{h.FrameKind, h.NIC, h.At, buf[:h.Bytes]}
		_, err := io.ReadFull(from, p.Data)
		if err == nil && p.FrameKind == cut {
			err = errors.New(string(p.Data))
		}
		return p, err
	}
}

// trafficReader concatenates the pieces.
type trafficReader struct {
	f         *Fork
	buf, rest []byte
}

func (r *trafficReader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		if err := r.f.read(trafficVolume, r.buf, 0); err != nil {
			return 0, err
		}
		switch n := binary.LittleEndian.Uint32(r.buf); {
		case n > trafficPiece-countBytes:
			return 0, errInvalidMessage
		case n == 0:
			time.Sleep(trafficPause)
		default:
			r.rest = r.buf[countBytes:][:n]
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
