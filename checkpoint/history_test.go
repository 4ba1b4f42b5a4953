package checkpoint

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
)

func noise(r *rand.Rand, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte(randomBytes(r, 32))).Read(b)
	return b
}

func deduplicated(m *matcher, payload []byte) []byte {
	f := newLaneFrame(kindWrites, append(make([]byte, headroom), payload...), nil, len(payload), CompressNever)
	m.deduplicate(&f)
	return f.payload
}

// The payloads mix new, repeated and repetitive data, and wrap around both rings several times.
func TestHistoryRestoresEveryPayload(t *testing.T) {
	for seed, cachePages := range []int{0, 1 << 12, 1 << 20} {
		r, m, h := rand.New(rand.NewPCG(uint64(seed), 0)), newMatcher(cachePages), history{}
		var past []byte
		sent, total := 0, 0
		for sent < historyBytes*3/2 {
			start := len(past)
			for range 1 + r.IntN(20) {
				switch n := 1 + r.IntN(1<<r.IntN(17)); r.IntN(8) {
				case 0:
					past = append(past, bytes.Repeat(noise(r, 1+r.IntN(9)), n/8)...)
				case 1, 2, 3:
					from := len(past) - r.IntN(min(len(past), m.size*5/4)+1)
					past = append(past, past[from:min(from+n, len(past))]...)
				default:
					past = append(past, noise(r, n)...)
				}
			}
			f := LaneFrame{payload: deduplicated(&m, past[start:])}
			sent, total = sent+len(f.payload), total+len(past)-start
			if err := h.expand(&f); err != nil || !bytes.Equal(f.payload, past[start:]) {
				t.Fatalf("history of %d bytes: the payload at %d arrived changed: %v", m.size, start, err)
			}
		}
		if sent > total*9/10 {
			t.Errorf("history of %d bytes: sent %d of %d bytes", m.size, sent, total)
		}
	}
}

// upload returns frames with new data, and an epoch in which the guest has that data in its socket buffers and its page
// cache, writes it to a disk and sends it back. Nothing is aligned.
func (g *guest) upload(segments, segmentBytes int) (received []Frame, e *Epoch) {
	g.epoch++
	e = &Epoch{Number: g.epoch, State: g.state}
	data, half := noise(g.rnd, segments*segmentBytes), len(g.image)/2
	buffers := g.image[:0:half]
	for segment := range slices.Chunk(data, segmentBytes) {
		frame := append(noise(g.rnd, 66), segment...)
		received, buffers = append(received, Frame{Data: frame}), append(buffers, frame...)
		e.Frames = append(e.Frames, Frame{Data: append(noise(g.rnd, 66), segment...)})
	}
	copy(g.image[half+g.rnd.IntN(PageSize):], data)
	for p := range g.image.Pages() {
		e.Pages = append(e.Pages, uint32(p))
	}
	g.image.capture(e)
	e.Writes = []DiskWrite{{Data: data[7:]}}
	return received, e
}

func TestNetworkDataCrossesOnce(t *testing.T) {
	for segmentBytes, most := range map[int]float64{1448: 1.4, 65160: 1.05} {
		for lanes := range 3 {
			g, replica := newGuest(uint64(lanes), 96), newImage(96)
			s := newLaneStream(t, replica, lanes)
			s.enc.matcher = newMatcher(1 << 12)
			s.enc.Deduplicate()
			segments, sent := (len(g.image)/2-PageSize)/(segmentBytes+66), 0.0
			const epochs = 20
			for n := range epochs {
				received, e := g.upload(segments, segmentBytes)
				s.enc.Compress(Compression(n % 3))
				forwarded := make(chan error)
				go func() { forwarded <- s.enc.Forward(s.w, received, true) }()
				m, err := s.r.Next()
				if got, ok := m.(*Received); !ok || !sameFrames(got.Frames, received) || <-forwarded != nil {
					t.Fatalf("%d lanes: the received frames arrived as %T, %v", lanes, m, err)
				}
				staged, st := s.transfer(t, e)
				staged.Apply(replica)
				if staged.Release(); !bytes.Equal(replica, g.image) || !sameWrites(staged.Writes, e.Writes) || !sameFrames(staged.Frames, e.Frames) {
					t.Fatalf("%d lanes: epoch %d arrived changed", lanes, e.Number)
				}
				sent += 1 + float64(st.WireBytes)/float64(segments*segmentBytes)
			}
			if sent > most*epochs {
				t.Errorf("%d lanes: segments of %d bytes crossed %.2f times, want at most %v", lanes, segmentBytes, sent/epochs, most)
			}
		}
	}
}

// A damaged history ends the stream before the epoch is complete, and the next stream sends the bytes.
func TestDamagedHistoryFallsBack(t *testing.T) {
	g, replica, enc := newGuest(1, 40), newImage(40), NewEncoder(EncoderConfig{1 << 12})
	received, e := g.upload(1, 60000)
	for _, first := range []bool{true, false} {
		var wire bytes.Buffer
		w, r := NewWriter(&wire), NewReader(&wire, replica, DefaultLimits())
		enc.Reset(Digest{})
		if enc.Deduplicate(); first {
			_ = enc.Forward(w, received, true)
			if _, err := r.Next(); err != nil {
				t.Fatal(err)
			}
			r.history.ring[30000]++
		}
		_, _ = enc.Encode(w, e)
		switch m, err := r.Next(); {
		case first && !errors.Is(err, ErrCorrupt), !first && err != nil:
			t.Fatalf("first stream: %v: %T, %v", first, m, err)
		case !first:
			m.(*Staged).Apply(replica)
		}
	}
	if !bytes.Equal(replica, g.image) {
		t.Error("the replica's memory differs")
	}
}

func TestHistoryNeedsBulkFramesAndSupport(t *testing.T) {
	for _, c := range []struct {
		supported    bool
		segmentBytes int
	}{{false, 60000}, {true, minBulkFrame / 2}} {
		enc, w := NewEncoder(EncoderConfig{1 << 12}), NewWriter(io.Discard)
		enc.Deduplicate()
		if enc.Reset(Digest{}); c.supported {
			enc.Deduplicate()
		}
		received, e := newGuest(1, 40).upload(60000/c.segmentBytes, c.segmentBytes)
		_ = enc.Forward(w, received, false)
		if _, err := enc.Encode(w, e); err != nil || enc.matcher.ring != nil {
			t.Errorf("%+v: a history was allocated, or %v", c, err)
		}
	}
}

func FuzzHistory(f *testing.F) {
	m, data := newMatcher(0), noise(rand.New(rand.NewPCG(1, 1)), 300)
	f.Add(deduplicated(&m, data), deduplicated(&m, slices.Concat(data[:9], data, data[200:])))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		var h history
		for _, payload := range [][]byte{first, second} {
			frame := LaneFrame{payload: payload}
			if err := h.expand(&frame); len(frame.payload) > max(maxPayload, len(payload)) || err != nil && !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrLimit) {
				t.Fatalf("%d bytes, %v", len(frame.payload), err)
			}
		}
		m, h := newMatcher(0), history{}
		for _, payload := range [][]byte{first, second, slices.Concat(second, first)} {
			frame := LaneFrame{payload: deduplicated(&m, payload)}
			if err := h.expand(&frame); err != nil || !bytes.Equal(frame.payload, payload) {
				t.Fatalf("a payload arrived changed: %v", err)
			}
		}
	})
}
