package backupstore

import (
	"bytes"
	"crypto/rand"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/storage/encryption"
)

// Whatever the receiver has, however little a request carries and wherever it is cut off, the image comes out as it is. Only what differs is sent.
func TestRecipesMakeTheSameImage(t *testing.T) {
	disk := make([]byte, (MaxDeltaClusters+20)*ClusterBytes+512)
	rand.Read(disk)
	clear(disk[7*ClusterBytes:][:ClusterBytes])
	p := post{T: t, from: t.TempDir()}
	backup(t, p.from, []string{"g-disk0"}, [][]byte{disk}, func(s *Set) { // so that the file's order is not the disk's
		rand.Read(disk[7*ClusterBytes:][:ClusterBytes])
		if err := s.WriteAt(0, disk[7*ClusterBytes:][:ClusterBytes], 7*ClusterBytes); err != nil {
			t.Fatal(err)
		}
	})
	parcel, err := NewManifest(p.open(p.from), "g", 1, encryption.Keys{})
	if err != nil {
		t.Fatal(err)
	}
	image, err := os.ReadFile(filepath.Join(p.from, "g-disk0.1.qcow2"))
	if err != nil {
		t.Fatal(err)
	}
	tables := len(image) - int(clusters(int64(len(disk))))*ClusterBytes
	other := slices.Clone(disk)
	other[0]++
	other[(MaxDeltaClusters+1)*ClusterBytes]++
	for name, c := range map[string]struct {
		seeds             [][]byte
		capacity, differs int
		cut               bool
	}{
		"the same":       {seeds: [][]byte{disk}, capacity: 1 << 20},
		"a thin line":    {seeds: [][]byte{other}, capacity: 20000, differs: 2},
		"a broken line":  {seeds: [][]byte{other}, capacity: 100000, differs: 2, cut: true},
		"a smaller disk": {seeds: [][]byte{disk[:MaxDeltaClusters*ClusterBytes+5]}, capacity: 1 << 20, differs: 21},
		"two of them":    {seeds: [][]byte{other, disk[:ClusterBytes]}, capacity: 1 << 20, differs: 1},
		"none":           {capacity: 1 << 20, differs: MaxDeltaClusters + 21},
	} {
		var seeds []io.ReaderAt
		for _, s := range c.seeds {
			seeds = append(seeds, bytes.NewReader(s))
		}
		var encoder *DeltaEncoder
		var got []byte
		sent := 0
		for len(got) < len(image) {
			if encoder == nil {
				if encoder, err = NewDeltaEncoder(p.open(p.from), parcel, parcel.Images[0], int64(len(got)), encryption.Keys{}); err != nil {
					t.Fatal(err)
				}
			}
			r, err := encoder.Next(c.capacity)
			if err != nil || len(r.Data) > c.capacity {
				t.Fatalf("%s: %d bytes, %v", name, len(r.Data), err)
			}
			wire, lost := r.Encode(), 0
			if c.cut {
				lost = len(r.Data) / 3
			}
			received, err := DecodeDelta(wire[:len(wire)-lost])
			if err != nil {
				t.Fatal(err)
			}
			data, lacks := received.Apply(int64(len(got)), seeds)
			if got, sent = append(got, data...), sent+len(received.Data); lost > 0 {
				encoder = nil
			} else if err := encoder.Advance(r, int64(len(data)), lacks); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		}
		if want := tables + c.differs*ClusterBytes; !bytes.Equal(got, image) || sent != want {
			t.Errorf("%s: the same image: %v; %d bytes were sent, want %d", name, bytes.Equal(got, image), sent, want)
		}
	}
}

func TestRecipesAndAnswersThatMakeNoSense(t *testing.T) {
	one := Delta{Clusters: make([]DeltaCluster, 1)}
	for _, b := range [][]byte{nil, {0}, {0, 0}, one.Encode()[:deltaClusterBytes], Delta{Clusters: make([]DeltaCluster, MaxDeltaClusters+1)}.Encode()} {
		if _, err := DecodeDelta(b); err == nil {
			t.Errorf("%d bytes pass for a recipe", len(b))
		}
	}
	if data, _ := (Delta{Clusters: []DeltaCluster{{Sent: true}}, Data: []byte("x")}).Apply(-5, nil); len(data) > 0 {
		t.Error("bytes were made for a place before the image")
	}
	for _, a := range []struct {
		made  int64
		lacks []bool
	}{{0, nil}, {0, []bool{false}}, {-1, []bool{true}}, {2 * ClusterBytes, []bool{true}}, {1 << 62, []bool{true}}} {
		if c := (DeltaEncoder{bytes: 4 * ClusterBytes}); c.Advance(one, a.made, a.lacks) == nil {
			t.Errorf("%+v passes for an answer", a)
		}
	}
}
