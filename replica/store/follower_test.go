package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pollux-ha/pollux/storage/cbt"
)

// memoryTarget is a copy of a disk at a destination. It fails after left writes.
type memoryTarget struct {
	data []byte
	left *int
}

func (m memoryTarget) put(do func()) error {
	if *m.left--; *m.left < 0 {
		return errors.New("the link is cut")
	}
	do()
	return nil
}

func (m memoryTarget) Truncate(int64) error { return nil }
func (m memoryTarget) Sync() error          { return nil }

func (m memoryTarget) Data(p []byte, offset int64) error {
	return m.put(func() { copy(m.data[offset:], p) })
}

func (m memoryTarget) Zeros(offset, n int64) error {
	return m.put(func() { clear(m.data[offset : offset+n]) })
}

// A guest writes numbers in order to random places on two disks. Whichever updates are cut off, or arrive without the
// sender learning of it, the destination has both disks as of one number, which is no older than its update.
func TestSequelsAreOfOnePointInTime(t *testing.T) {
	const size, updates = 32 * cbt.BlockBytes, 60
	cfg, _ := twoDisks(t, size)
	s := open(t, cfg)
	if err := takeOver(s, 5, 0); err != nil {
		t.Fatal(err)
	}
	type write struct {
		disk   int
		offset int64
	}
	var log []write // of the numbers from 1 on
	var written atomic.Int64
	var done atomic.Bool
	var mu sync.Mutex
	var writer sync.WaitGroup
	writer.Go(func() {
		for random := rand.New(rand.NewPCG(1, 2)); !done.Load(); {
			w, b := write{random.IntN(2), random.Int64N(size/(16<<10)) * (16 << 10)}, make([]byte, 512)
			mu.Lock()
			log = append(log, w)
			binary.LittleEndian.PutUint64(b, uint64(len(log)))
			mu.Unlock()
			if _, err := s.Disks()[w.disk].WriteAt(b, w.offset); err != nil {
				t.Error(err)
				return
			}
			written.Add(1)
		}
	})
	defer writer.Wait()
	defer done.Store(true)

	var f Follower
	random, base, has := rand.New(rand.NewPCG(3, 4)), "", [2][]byte{make([]byte, size), make([]byte, size)}
	for n := range updates {
		next, left, before := [2][]byte{slices.Clone(has[0]), slices.Clone(has[1])}, random.IntN(40), written.Load()
		if n%3 == 0 {
			left = 1 << 30
		}
		id := fmt.Sprint(n)
		_, err := s.Backup(t.Context(), []Target{memoryTarget{next[0], &left}, memoryTarget{next[1], &left}}, BackupOptions{Sequel: &Sequel{&f, id, base}})
		if err != nil && left >= 0 {
			t.Fatal(err)
		}
		if err != nil || n%3 != 0 && random.IntN(2) == 0 { // or the commit is lost
			continue
		}
		base, has = id, next
		found, point := map[write]uint64{}, uint64(0)
		for disk, data := range has {
			for offset := int64(0); offset < size; offset += 16 << 10 {
				if number := binary.LittleEndian.Uint64(data[offset:]); number != 0 {
					found[write{disk, offset}], point = number, max(point, number)
				}
			}
		}
		want := map[write]uint64{}
		mu.Lock()
		for i, w := range log[:point] {
			want[w] = uint64(i + 1)
		}
		mu.Unlock()
		if !maps.Equal(found, want) || point < uint64(before) {
			t.Fatalf("update %d began after write %d, and is of %d:\n%v\nwant\n%v", n, before, point, found, want)
		}
	}
}
