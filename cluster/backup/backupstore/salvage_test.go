package backupstore

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/storage/encryption"
)

func restored(ctx context.Context, s Source) ([]byte, error) {
	disk, last := make([]byte, s.Size()), int64(-1)
	return disk, Walk(ctx, s, func(data []byte, off int64) error {
		if off <= last {
			return errors.New("out of order")
		}
		last = off
		copy(disk[off:], data)
		return nil
	}, func(int64) {})
}

func lostClusters(first, bytes int64) hostinfo.LostRange {
	return hostinfo.LostRange{Offset: first * ClusterBytes, Bytes: bytes, LostBytes: bytes}
}

// The first image has clusters 0 to 9 and a short one; the second replaces cluster 3 and zeroes cluster 4.
func TestSalvage(t *testing.T) {
	const size = 10*ClusterBytes + 512
	for name, c := range map[string]struct {
		image    int
		clusters []int64 // of its file
		lost     []hostinfo.LostRange
	}{
		"replaced data": {1, []int64{4, 5}, nil},
		"old data":      {1, []int64{1, 2, 11}, []hostinfo.LostRange{lostClusters(0, 2*ClusterBytes), lostClusters(10, 512)}},
		"new data":      {2, []int64{1}, []hostinfo.LostRange{lostClusters(3, ClusterBytes)}},
		"old table":     {1, []int64{12}, []hostinfo.LostRange{lostClusters(0, 3*ClusterBytes), lostClusters(5, 5*ClusterBytes+512)}},
		"new table":     {2, []int64{2}, []hostinfo.LostRange{lostClusters(0, size)}},
	} {
		for _, keys := range []encryption.Keys{{}, rotated(encryption.Keys{})} {
			p, disk, random := post{T: t, from: t.TempDir()}, make([]byte, size), rand.NewChaCha8([32]byte{})
			path := func(n int) string { return filepath.Join(p.from, fileName(imageName("ehr-disk0", n), keys)) }
			random.Read(disk)
			_, err := p.backUpWith(disk, keys)
			p.ok(err)
			random.Read(disk[3*ClusterBytes:][:ClusterBytes])
			clear(disk[4*ClusterBytes:][:ClusterBytes])
			_, err = p.backUpWith(disk, keys)
			p.ok(err)
			for _, n := range c.clusters {
				flip(t, path(c.image), n*ClusterBytes+ClusterBytes/2)
			}
			chain, err := Open(path(2), keys)
			p.ok(err)
			defer chain.Close()
			if _, err := restored(t.Context(), chain); errors.Is(err, ErrDamaged) != (c.lost != nil) {
				t.Errorf("%s: an ordinary restore returns %v", name, err)
			}
			total := int64(0)
			for _, r := range c.lost {
				clear(disk[r.Offset:r.End()])
				total += r.Bytes
			}
			s := &Salvage{Source: chain}
			for range 2 {
				if got, err := restored(t.Context(), s); err != nil || !bytes.Equal(got, disk) || !slices.Equal(s.Lost(10), c.lost) {
					t.Fatalf("%s, encrypted %v: %v; same data: %v; lost %v", name, keys.Enabled(), err, bytes.Equal(got, disk), s.Lost(10))
				}
			}
			if short := s.Lost(1); len(c.lost) > 1 && !slices.Equal(short, []hostinfo.LostRange{{Bytes: size, LostBytes: total}}) {
				t.Errorf("%s: merged into %v", name, short)
			}
		}
	}
}

// scriptedDisk is all data.
type scriptedDisk func() error

func (scriptedDisk) Size() int64                             { return 4 * walkBytes }
func (scriptedDisk) NextData(at int64) (int64, error)        { return at, nil }
func (d scriptedDisk) DataUntil(int64) (int64, error)        { return d.Size(), nil }
func (d scriptedDisk) ReadAt(p []byte, _ int64) (int, error) { return len(p), d() }

func TestSalvageFailsWithoutItsServer(t *testing.T) {
	if _, err := restored(t.Context(), &Salvage{Source: scriptedDisk(func() error { return unix.ESTALE })}); !errors.Is(err, unix.ESTALE) {
		t.Fatal(err)
	}
}

func TestWalkReadsInParallel(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	var reads atomic.Int32
	second := make(chan struct{})
	_, err := restored(t.Context(), scriptedDisk(func() error {
		if reads.Add(1) == 2 {
			close(second)
		}
		select {
		case <-second:
			return nil
		case <-time.After(time.Minute):
			return errors.New("timed out waiting for a second read")
		}
	}))
	if err != nil {
		t.Fatal(err)
	}
}
