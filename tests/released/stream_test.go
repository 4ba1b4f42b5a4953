package released

import (
	"bytes"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// streamMessages has every message of wire format 1. Released fixtures hold these values and those of streamEpochs, so they can't change.
func streamMessages() []checkpoint.Message {
	a, b := raftstate.ProcessID{Host: "a", Incarnation: 11}, raftstate.ProcessID{Host: "b", Incarnation: 12}
	digest, blocks := checkpoint.Digest{1, 2, 15: 3}, checkpoint.BlockRange{Offset: 8192, Bytes: 512}
	hello := checkpoint.Hello{Version: 1, Guest: "ehr", Term: 7, Primary: a, Replica: b, Stream: 13, RAMPages: 8, DiskSizes: []uint64{1 << 20, 1 << 33}, Resume: true, Boot: digest}
	frames := []checkpoint.Frame{{Epoch: 2, NIC: 1, Data: bytes.Repeat([]byte("frame"), 20)}}
	return []checkpoint.Message{
		&hello,
		&checkpoint.Welcome{Version: 1, Stream: 13, ProcessID: b, LastEpoch: 2, LastDigest: digest, HasLostPages: true, Refused: "busy"},
		&checkpoint.Ack{Epoch: 2, Digest: digest},
		&checkpoint.Durable{Epoch: 2},
		&checkpoint.Heartbeat{Term: 7, Sequence: 14},
		&checkpoint.HigherTerm{Term: 8},
		&checkpoint.Probe{Primary: a, Replica: b, Sequence: 15, Padding: 100},
		&checkpoint.Preseed{Hello: hello},
		&checkpoint.DiskData{DiskWrite: checkpoint.DiskWrite{Disk: 1, Offset: 512, Data: []byte("ahead")}},
		&checkpoint.DiskBase{Base: checkpoint.BaseID{9}, Epoch: 2},
		&checkpoint.DiskChanges{Base: checkpoint.BaseID{9}, RegionBytes: 4 << 20, Disks: [][]uint64{{1}, {5, 6}}},
		&checkpoint.DiskDigests{Disk: 1, ChunkBytes: 1 << 16, First: 3, Zeros: 4, Digests: []checkpoint.Digest{digest}, Last: true},
		&checkpoint.BlockSums{Epoch: 2, Disk: 1, Ranges: []checkpoint.BlockSum{checkpoint.SumBlocks(8192, bytes.Repeat([]byte{1}, 512))}},
		&checkpoint.BlocksLost{Disk: 1, Differs: true, Ranges: []checkpoint.BlockRange{blocks}},
		&checkpoint.BlocksWanted{ID: 16, Epoch: 2, Disk: 1, Offset: 8192, Bytes: 512},
		&checkpoint.BlocksCopy{ID: 16, Epoch: 2, Data: []byte("blocks")},
		&checkpoint.PageSums{Epoch: 2, Pages: []uint32{3}, Sums: []uint64{checkpoint.ZeroPageSum}},
		&checkpoint.PagesLost{Pages: []uint32{3, 5}, Differs: true},
		&checkpoint.PagesWanted{Epoch: 2, Pages: []uint32{3, 5}},
		&checkpoint.PageCopy{Page: 3, Epoch: 2, Data: bytes.Repeat([]byte{3}, checkpoint.PageSize)},
		&checkpoint.Received{Frames: frames},
		&checkpoint.Run{Epoch: 2, Age: time.Millisecond},
		&checkpoint.RunOutput{Frames: frames},
		&checkpoint.Halted{Common: 2, Failed: true, Why: "diverged"},
		&checkpoint.Goodbye{Reason: "done"},
	}
}

// streamEpochs have raw, compressed, zero, unchanged and delta pages, and a disk write that repeats a page.
func streamEpochs() []checkpoint.Epoch {
	text, noise := bytes.Repeat([]byte("page"), checkpoint.PageSize/4), make([]byte, checkpoint.PageSize)
	rand.NewChaCha8([32]byte{}).Read(noise)
	edited := slices.Concat(noise[:100], []byte("edit"), noise[104:])
	return []checkpoint.Epoch{{
		Number: 1, Term: 7, Flags: checkpoint.FlagSyncing, State: noise[:512],
		Background: []checkpoint.Page{{Index: 7, Data: text}}, Pages: []uint32{0, 1, 4}, Data: slices.Concat(text, noise, text),
		Writes: []checkpoint.DiskWrite{{Offset: 4096, Data: noise}, {Disk: 1, Offset: 1 << 32, Zeros: 8192, Unmap: true}},
		Frames: []checkpoint.Frame{{Epoch: 1, Data: text[:80]}},
	}, {
		Number: 2, Term: 7, Flags: checkpoint.FlagFinal, State: edited[:512],
		Pages: []uint32{0, 1}, Data: slices.Concat(text, edited), Zero: []uint32{4},
		Writes: []checkpoint.DiskWrite{{Offset: 512, Data: text[1:513]}},
		Frames: []checkpoint.Frame{{Epoch: 2, NIC: 1, Data: noise[:80]}},
	}}
}

func writeStream(t *testing.T, path string) {
	var out bytes.Buffer
	w, encoder := checkpoint.NewWriter(&out), checkpoint.NewEncoder(checkpoint.EncoderConfig{CachePages: 64})
	for _, epoch := range streamEpochs() {
		stats, err := encoder.Encode(w, &epoch)
		noError(t, err)
		t.Logf("epoch %d: %+v", epoch.Number, stats)
	}
	for _, m := range streamMessages() {
		noError(t, w.Write(m))
	}
	saveFile(t, path, out.Bytes())
}

type streamRAM [8][checkpoint.PageSize]byte

func (m *streamRAM) Pages() int        { return len(m) }
func (m *streamRAM) Page(i int) []byte { return m[i][:] }

func (m *streamRAM) apply(e checkpoint.Epoch) {
	for _, p := range e.Background {
		copy(m[p.Index][:], p.Data)
	}
	for i, page := range e.Pages {
		copy(m[page][:], e.Data[i*checkpoint.PageSize:])
	}
	for _, page := range e.Zero {
		clear(m[page][:])
	}
}

// During a rolling upgrade a new replica reads the stream of an old primary.
func TestFixtureStream(t *testing.T) {
	eachFixture(t, func(t *testing.T, tarball string) {
		dir := t.TempDir()
		unpack(t, tarball, dir)
		var ram, wantRAM streamRAM
		r := checkpoint.NewReader(bytes.NewReader(read(t, dir+"/stream")), &ram, checkpoint.DefaultLimits())
		defer r.Close()
		for _, want := range streamEpochs() {
			m, err := r.Next()
			got, ok := m.(*checkpoint.Staged)
			if !ok {
				t.Fatalf("got %T, want epoch %d: %v", m, want.Number, err)
			}
			got.Apply(&ram)
			got.Release()
			if wantRAM.apply(want); ram != wantRAM {
				t.Errorf("memory differs after epoch %d", want.Number)
			}
			if got.Number != want.Number || got.Term != want.Term || got.Flags != want.Flags || !bytes.Equal(got.State, want.State) ||
				!reflect.DeepEqual(got.Writes, want.Writes) || !reflect.DeepEqual(got.Frames, want.Frames) {
				t.Errorf("epoch %d differs: %+v", want.Number, got)
			}
		}
		for _, want := range streamMessages() {
			if got, err := r.Next(); err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("got %#v, want %#v: %v", got, want, err)
			}
		}
		if _, err := r.Next(); err != io.EOF {
			t.Errorf("at the end of the stream: %v", err)
		}
	})
}
