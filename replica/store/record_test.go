package store

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/replica/writeintent"
)

// chunksOf returns the chunks for which a replica sends digests, given what the primary reports.
func chunksOf(t *testing.T, s *Store, there *checkpoint.DiskChanges) (chunks []uint64) {
	t.Helper()
	last := false
	err := s.Digests(there, func(m *checkpoint.DiskDigests) error {
		if last {
			t.Errorf("%+v after the last", m)
		}
		for i := range m.Zeros + uint64(len(m.Digests)) {
			chunks = append(chunks, m.First+i)
		}
		last = m.Last
		return nil
	})
	if err != nil || !last {
		t.Fatalf("%v, last %v", err, last)
	}
	return chunks
}

func region(n uint64) (chunks []uint64) {
	const each = writeintent.RegionBytes / ChunkBytes
	for c := n * each; c < (n+1)*each; c++ {
		chunks = append(chunks, c)
	}
	return chunks
}

// TestRejoin: two hosts' disks have a base; one writes as the primary, the other as its replica, then by itself; of what
// neither has written there are no digests.
func TestRejoin(t *testing.T) {
	a, b := config(t.TempDir()), config(t.TempDir())
	const size = 6*writeintent.RegionBytes + ChunkBytes
	a.Disks[0].Size, b.Disks[0].Size = size, size
	for _, cfg := range []Config{a, b} { // of holes there are always digests, which cost nothing
		if err := os.WriteFile(cfg.Disks[0].Path, bytes.Repeat([]byte{1}, size), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	primary, replica := open(t, a), open(t, b)
	if err := takeOver(primary, 5, 0); err != nil {
		t.Fatal(err)
	}
	if err := replica.BeginResync(5); err != nil {
		t.Fatal(err)
	}
	commit(t, replica, 1, false, 0, "")
	id := checkpoint.BaseID{7}
	if !primary.Record().Begin(id) || !replica.TakeBase(id) {
		t.Fatal("no base")
	}
	if err := primary.Record().Commit(id); err != nil {
		t.Fatal(err)
	}
	if _, err := primary.Disks()[0].WriteAt([]byte("x"), writeintent.RegionBytes); err != nil {
		t.Fatal(err)
	}
	commit(t, replica, 2, false, 3*writeintent.RegionBytes, "x")
	if err := takeOver(replica, 6, 2); err != nil {
		t.Fatal(err)
	}
	if replica.TakeBase(checkpoint.BaseID{8}) {
		t.Error("a primary takes a base up as if it were a replica")
	}
	if err := replica.Disks()[0].Zero(5*writeintent.RegionBytes, 512, true); err != nil {
		t.Skipf("needs a file system with holes: %v", err)
	}
	if err := primary.Close(); err != nil {
		t.Fatal(err)
	}
	back := open(t, a)
	if back.Base() != id {
		t.Fatal("the host that comes back has lost its record")
	}
	got := chunksOf(t, back, replica.Record().Since(back.Base()))
	if want := slices.Concat(region(1), region(3), region(5)); !slices.Equal(got, want) {
		t.Errorf("digests of chunks %v, want %v", got, want)
	}
	whole := size / ChunkBytes
	for name, there := range map[string]*checkpoint.DiskChanges{
		"nothing":        nil,
		"no base":        {Why: "none"},
		"another base":   {Base: checkpoint.BaseID{9}, RegionBytes: writeintent.RegionBytes, Disks: [][]uint64{{0}}},
		"other regions":  {Base: id, RegionBytes: 1 << 20, Disks: [][]uint64{{0}}},
		"too many disks": {Base: id, RegionBytes: writeintent.RegionBytes, Disks: [][]uint64{{0}, {0}}},
	} {
		if got := chunksOf(t, back, there); len(got) != whole {
			t.Errorf("%s: %d digests of %d", name, len(got), whole)
		}
	}
}

// A base means that neither host has to compare older writes again. So it is taken once they are durable, and not if
// they can't be made durable: a loss of power would bring back the data from before them.
func TestABaseIsOfDurableDisks(t *testing.T) {
	id := checkpoint.BaseID{7}
	for name, take := range map[string]func(*Store) bool{
		"as a replica": func(s *Store) bool {
			if err := s.BeginResync(5); err != nil {
				t.Fatal(err)
			}
			commit(t, s, 1, false, 0, "")
			commit(t, s, 2, false, 0, "written")
			if _, err := s.Marker(); err != nil { // waits for the worker
				t.Fatal(err)
			}
			unwritable(t, s)
			return s.TakeBase(id)
		},
		"as the primary": func(s *Store) bool {
			if err := takeOver(s, 5, 0); err != nil {
				t.Fatal(err)
			}
			if _, err := s.Disks()[0].WriteAt([]byte("written"), 0); err != nil {
				t.Fatal(err)
			}
			unwritable(t, s)
			return s.Record().Begin(id) && s.Record().Commit(id) == nil
		},
	} {
		s := open(t, config(t.TempDir()))
		if take(s) || s.Base() == id {
			t.Errorf("%s it has a base, and its disk can't be made durable", name)
		}
	}
}

// unwritable has a disk fail from now on, except for what it has taken already.
func unwritable(t *testing.T, s *Store) {
	t.Helper()
	if err := s.Disks()[0].Inject(ipc.DiskFault{Kind: ipc.DiskUnwritable, Seconds: 3600}); err != nil {
		t.Fatal(err)
	}
}

// Any change to a disk while no guest uses it invalidates its record.
func TestForeignHands(t *testing.T) {
	for name, change := range map[string]func(path string) error{
		"":                  func(string) error { return nil },
		"while no guest":    func(path string) error { return os.WriteFile(path, bytes.Repeat([]byte{1}, diskBytes), 0o600) },
		"is new, or":        os.Remove,
		"marker is damaged": func(path string) error { return os.WriteFile(path+".mark", []byte("?"), 0o600) },
		"just begun":        func(path string) error { return os.Remove(filepath.Join(filepath.Dir(path), changesFile)) },
		"has been replaced": func(path string) error {
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			if err := os.WriteFile(path+".new", b, 0o600); err != nil {
				return err
			}
			return os.Rename(path+".new", path)
		},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := config(t.TempDir())
			s := open(t, cfg)
			if err := takeOver(s, 5, 0); err != nil {
				t.Fatal(err)
			}
			id := checkpoint.BaseID{7}
			s.Record().Begin(id)
			if err := s.Record().Commit(id); err != nil {
				t.Fatal(err)
			}
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			// The kernel's clock for files ticks a few hundred times a second.
			for start := time.Now(); time.Since(start) < 20*time.Millisecond; {
				time.Sleep(time.Millisecond)
			}
			if err := change(cfg.Disks[0].Path); err != nil {
				t.Fatal(err)
			}
			s = open(t, cfg)
			if m := s.Record().Since(id); m.Base.IsZero() == (name == "") || !strings.Contains(m.Why, name) {
				t.Errorf("known: %v, why: %q", !m.Base.IsZero(), m.Why)
			}
		})
	}
}

func TestInterruptedSyncResumes(t *testing.T) {
	cfg := config(t.TempDir())
	cfg.RegionBytes, cfg.Disks[0].Size = ChunkBytes, 8*ChunkBytes
	for round, c := range []struct {
		written  uint64 // on the primary, a bitmap
		compared []uint64
		reached  int64
	}{
		{0, []uint64{0, 1, 2, 3, 4, 5, 6, 7}, 5*ChunkBytes + 512},
		{1<<0 | 1<<2, []uint64{0, 2, 5, 6, 7}, ChunkBytes},
		{0, []uint64{2, 5, 6, 7}, 8 * ChunkBytes},
		{0, nil, 0},
	} {
		s := open(t, cfg)
		must(t, s.BeginResync(5))
		there := &checkpoint.DiskChanges{Base: s.Base(), RegionBytes: ChunkBytes, Disks: [][]uint64{{c.written}}}
		scope := s.Scope(there)
		if got := chunksOf(t, s, there); !slices.Equal(got, c.compared) {
			t.Errorf("round %d compares %v, want %v", round, got, c.compared)
		}
		commit(t, s, 1, true, 0, "copied")
		if !scope.TakeBase(checkpoint.BaseID{1, byte(round)}, []int64{c.reached}) {
			t.Fatal("no base")
		}
		must(t, s.BeginResync(6))
		if scope.TakeBase(checkpoint.BaseID{2}, []int64{8 * ChunkBytes}) {
			t.Error("the progress of an earlier sync was saved")
		}
		must(t, s.Close())
	}
}
