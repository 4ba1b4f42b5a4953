package checkpoint

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
)

// laneStream is a stream whose connections have no buffers.
type laneStream struct {
	enc   *Encoder
	w     *Writer
	r     *Reader
	pipes []*io.PipeReader // of the lanes
}

func newLaneStream(t *testing.T, replica Base, lanes int) *laneStream {
	in, out := io.Pipe()
	s := &laneStream{enc: NewEncoder(EncoderConfig{200}), w: NewWriter(out), r: NewReader(in, replica, DefaultLimits())}
	var all sync.WaitGroup
	t.Cleanup(func() { in.Close(); all.Wait() })
	var writers []*LaneWriter
	var readers []*LaneReader
	for range lanes {
		in, out := io.Pipe()
		t.Cleanup(func() { in.Close() })
		w, r := NewLaneWriter(NewWriter(out)), NewLaneReader(NewReader(in, nil, Limits{}))
		all.Go(func() { w.Run(t.Context().Done()) })
		all.Go(func() { r.Run(t.Context().Done()) })
		writers, readers, s.pipes = append(writers, w), append(readers, r), append(s.pipes, in)
	}
	s.enc.UseLanes(writers, PageSize)
	s.enc.ReferToPages()
	s.r.FromLane = func(i int) (LaneFrame, error) {
		if f, open := <-readers[i].Frames(); open {
			return f, nil
		}
		return LaneFrame{}, readers[i].Err()
	}
	return s
}

func (s *laneStream) transfer(t *testing.T, e *Epoch) (*Staged, Stats) {
	t.Helper()
	sent := make(chan Stats, 1)
	go func() { st, _ := s.enc.Encode(s.w, e); sent <- st }()
	m, err := s.r.Next()
	staged, ok := m.(*Staged)
	if !ok {
		t.Fatalf("epoch %d: %+v, %v", e.Number, m, err)
	}
	return staged, <-sent
}

// rewrite makes an epoch in which all pages are new.
func (g *guest) rewrite() *Epoch {
	g.epoch++
	_, _ = rand.NewChaCha8([32]byte{byte(g.epoch)}).Read(g.image)
	e := &Epoch{Number: g.epoch, State: g.state, Data: bytes.Clone(g.image)}
	for p := range g.image.Pages() {
		e.Pages = append(e.Pages, uint32(p))
	}
	return e
}

func TestImageFollowsOnLanes(t *testing.T) {
	for lanes := range MaxLanes + 1 {
		g, replica := newGuest(uint64(lanes), 600), newImage(600)
		s := newLaneStream(t, replica, lanes)
		for n := range 12 {
			var e *Epoch
			if n%4 == 1 {
				e = g.rewrite()
				e.Writes = []DiskWrite{{Data: e.Data}}
			} else {
				e = g.run()
			}
			for range 20 {
				e.Frames = append(e.Frames, Frame{Data: g.image[g.rnd.IntN(len(g.image)-MaxFrameBytes):][:g.rnd.IntN(MaxFrameBytes+1)]})
			}
			s.enc.Compress(Compression(n % 3))
			staged, st := s.transfer(t, e)
			staged.Apply(replica)
			if staged.Release(); !bytes.Equal(replica, g.image) || !sameWrites(staged.Writes, e.Writes) || !sameFrames(staged.Frames, e.Frames) {
				t.Fatalf("%d lanes: epoch %d arrived changed", lanes, e.Number)
			}
			if lanes > 0 && st.LaneBytes < st.WireBytes*9/10 {
				t.Errorf("%d lanes carried only %d of %d bytes", lanes, st.LaneBytes, st.WireBytes)
			}
		}
	}
}

// The epoch has more frames than the lanes can queue, so the sender depends on the replica seeing the placeholders.
func TestFullLanesDoNotWaitForUnsentPlaceholders(t *testing.T) {
	const pages = MaxLanes * (2*laneQueue + 4) * smallBatchPages
	for lanes := 1; lanes <= MaxLanes; lanes++ {
		staged, _ := newLaneStream(t, newImage(pages), lanes).transfer(t, newGuest(1, pages).rewrite())
		staged.Release()
	}
}

type prefaultedImage struct {
	Base
	runs [][2]int
}

func (p *prefaultedImage) Prefault(first, n int) { p.runs = append(p.runs, [2]int{first, n}) }

func TestPrefaultSkipsGapsAndZeroPages(t *testing.T) {
	s, image := Staged{Flags: FlagMemoryCopy}, &prefaultedImage{Base: newImage(16)}
	for page, kind := range "xx0xxx xx00x" {
		switch kind {
		case 'x':
			s.add(uint32(page))
		case '0':
			s.addZero(uint32(page))
		}
	}
	s.Apply(image)
	if want := [][2]int{{0, 2}, {3, 3}, {7, 2}}; !slices.Equal(image.runs, want) {
		t.Errorf("prefaulted %v, want %v", image.runs, want)
	}
}

// The sender does not hang, and the replica gets only what needs none of the missing frames.
func TestLostLaneLeavesMainConnection(t *testing.T) {
	g := newGuest(1, 2000)
	s := newLaneStream(t, newImage(2000), 1)
	s.pipes[0].Close()
	go func() {
		_, _ = s.enc.Encode(s.w, g.rewrite())
		_, _ = s.enc.Encode(s.w, &Epoch{Number: 2})
		_ = s.w.Write(&Received{Frames: []Frame{{Data: []byte{1}}}})
		_ = s.w.Write(&HigherTerm{Term: 2})
	}()
	for _, want := range []frameKind{kindLanesLost, kindHigherTerm} {
		if m, err := s.r.Next(); err != nil || m.kind() != want {
			t.Fatalf("got %T, %v; want kind %d", m, err, want)
		}
	}
}

func TestFramesReferToPages(t *testing.T) {
	g, replica := newGuest(1, 64), newImage(64)
	s := newLaneStream(t, replica, 0)
	for range 2 { // the first large frame starts the index
		e := g.rewrite()
		e.Frames = []Frame{{Data: e.Data[:MaxFrameBytes]}}
		staged, _ := s.transfer(t, e)
		staged.Apply(replica)
	}
	frames := []Frame{
		{Data: slices.Concat([]byte("headers"), g.image[4000:8*PageSize+9], g.image[20*PageSize-77:26*PageSize])},
		{Data: g.image[40*PageSize : 50*PageSize]},
	}
	if staged, st := s.transfer(t, &Epoch{Number: 3, Frames: frames}); !sameFrames(staged.Frames, frames) || st.WireBytes > PageSize {
		t.Errorf("%d frames in %d bytes", len(staged.Frames), st.WireBytes)
	}
	replica.Page(3)[5]++
	if staged, _ := s.transfer(t, &Epoch{Number: 4, Frames: frames}); !sameFrames(staged.Frames, frames[1:]) {
		t.Error("want only the frame whose pages are intact")
	}
}

// laneBytes is a lane with one frame.
func laneBytes(compress Compression) []byte {
	in, out := io.Pipe()
	stop, lane, enc := make(chan struct{}), NewLaneWriter(NewWriter(out)), NewEncoder(EncoderConfig{})
	defer close(stop)
	go lane.Run(stop)
	enc.UseLanes([]*LaneWriter{lane}, 1)
	enc.Compress(compress)
	_, _ = enc.Encode(NewWriter(io.Discard), &Epoch{Writes: []DiskWrite{{Data: bytes.Repeat([]byte("data"), 100)}}})
	b := make([]byte, PageSize)
	n, _ := in.Read(b)
	return b[:n]
}

func readLane(b []byte) (LaneFrame, error) {
	return NewLaneReader(NewReader(bytes.NewReader(b), nil, Limits{})).next()
}

func TestLaneDetectsEveryFlippedBit(t *testing.T) {
	for _, compress := range []Compression{CompressAll, CompressNever} {
		b := laneBytes(compress)
		want, err := readLane(b)
		if err != nil {
			t.Fatal(err)
		}
		for bit := range 8 * len(b) {
			b[bit/8] ^= 1 << (bit % 8)
			if got, err := readLane(b); err == nil && !bytes.Equal(got.payload, want.payload) {
				t.Fatalf("bit %d went unnoticed", bit)
			}
			b[bit/8] ^= 1 << (bit % 8)
		}
	}
}

func FuzzLane(f *testing.F) {
	f.Add(byte(kindWrites), laneBytes(CompressAll)[frameHeaderSize:])
	f.Add(byte(kindDeduplicated), append(blobHeader(nil, codingPlain, trailerBytes), make([]byte, trailerBytes)...))
	f.Add(byte(kindOnLane), []byte{MaxLanes - 1})
	f.Fuzz(func(t *testing.T, kind byte, payload []byte) {
		var wire bytes.Buffer
		_ = NewWriter(&wire).send(frameKind(kind), nil, payload)
		if got, _ := readLane(wire.Bytes()); len(got.payload) > maxPayload {
			t.Fatalf("a payload of %d bytes", len(got.payload))
		}
		r := NewReader(&wire, newImage(1), DefaultLimits())
		r.FromLane = func(i int) (LaneFrame, error) { return [MaxLanes]LaneFrame{}[i], io.EOF }
		_, _ = r.Next()
	})
}

func FuzzFramePieces(f *testing.F) {
	cache := newPageCache(1)
	cache.put(1, zeroPage[:])
	f.Add(cache.appendPieces(nil, Frame{Data: make([]byte, 2*PageSize+5)}))
	f.Fuzz(func(t *testing.T, body []byte) {
		const limit = 1 << 16
		r := NewReader(nil, newImage(2), Limits{OutputBytes: limit})
		r.epoch = &Staged{}
		err := r.heldFrames(&cursor{b: append(blobHeader(nil, codingPlain, len(body)), body...)})
		size := 0
		for _, frame := range r.epoch.Frames {
			size += len(frame.Data)
		}
		if size > limit || err != nil && !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrLimit) {
			t.Fatalf("%d bytes of frames, %v", size, err)
		}
	})
}
