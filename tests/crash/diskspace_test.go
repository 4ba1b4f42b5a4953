package crash

import (
	"bytes"
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// growing returns an epoch's writes, the first of which needs space that no earlier one allocated.
func growing(e raftstate.Epoch) []checkpoint.DiskWrite {
	return []checkpoint.DiskWrite{
		{Disk: 1, Offset: 12288 + 512*int64(e%8), Data: bytes.Repeat([]byte{byte(e)}, 512)},
		{Disk: 0, Offset: 512, Data: bytes.Repeat([]byte{byte(e)}, 512)},
	}
}

// await waits until the store reaches the expected state.
func await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(limit); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting for: %s", what)
		}
	}
}

// commitUntilFull commits epochs from 4 on until the store refuses one, and returns the last that it has accepted.
func commitUntilFull(t *testing.T, s *store.Store, state *diskPair) raftstate.Epoch {
	t.Helper()
	for e := raftstate.Epoch(4); ; e++ {
		w := growing(e)
		r, err := s.Reserve(w, false)
		if errors.Is(err, store.ErrNoSpace) && errors.Is(err, syscall.ENOSPC) {
			return e - 1
		}
		if err != nil {
			t.Fatal(err)
		}
		state.do(w)
		s.Commit(r, 2, e, false)
	}
}

// A replica whose disks can't grow keeps what it has acknowledged, accepts what its journal can hold, and then lets the
// primary continue alone. It resumes by itself when there is space.
func TestReplicaWithoutSpace(t *testing.T) {
	sys, dir := shim.Mount(t)
	s, state := firstLife(t, dir, 0)
	sys.Fill(true)
	last := commitUntilFull(t, s, &state)
	if last < 5 || s.SpaceError() == nil || s.Refuses() == nil {
		t.Errorf("took epochs up to %d, short %v, refuses %v", last, s.SpaceError(), s.Refuses())
	}
	await(t, "the journal has all that was acknowledged", func() bool { return s.Durable() == last })
	if _, err := s.Reserve(nil, false); !errors.Is(err, store.ErrNoSpace) {
		t.Errorf("an epoch without writes: %v", err)
	}
	if err := s.Err(); err != nil {
		t.Errorf("a full disk counts as a broken one: %v", err)
	}
	sys.Fill(false)
	await(t, "epochs are taken again", func() bool { return s.SpaceError() == nil })
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	if got, err := readDiskPair(s); err != nil || got != state {
		t.Errorf("the disks are not as of epoch %d (%v)", last, err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// Its journal may have space for hours of the guest's writes. A failover would have to wait for the disks, so nothing
// more is accepted after some seconds.
func TestReplicaDoesNotWaitForSpaceForLong(t *testing.T) {
	sys, dir := shim.Mount(t)
	synctest.Test(t, func(t *testing.T) {
		s, _ := firstLife(t, dir, 0)
		defer s.Close()
		sys.Fill(true)
		defer sys.Fill(false)
		r, err := s.Reserve(growing(4), false)
		if err != nil {
			t.Fatal(err)
		}
		s.Commit(r, 2, 4, false)
		time.Sleep(time.Second)
		if err := s.Refuses(); err != nil {
			t.Errorf("after a second: %v", err)
		}
		time.Sleep(9 * time.Second)
		if err := s.Refuses(); !errors.Is(err, store.ErrNoSpace) {
			t.Errorf("after ten seconds: %v", err)
		}
	})
}

// A process that ends while its disks are full leaves the rest in the journal, for the next process to apply when there
// is space.
func TestReplicaEndsWithoutSpace(t *testing.T) {
	sys, dir := shim.Mount(t)
	s, state := firstLife(t, dir, 0)
	sys.Fill(true)
	last := commitUntilFull(t, s, &state)
	await(t, "the journal has all that was acknowledged", func() bool { return s.Durable() == last })
	if err := s.Close(); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("closed: %v", err)
	}
	if _, err := store.Open(t.Context(), storeConfig(dir)); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("opened on a full disk: %v", err)
	}
	sys.Fill(false)
	s, err := store.Open(t.Context(), storeConfig(dir))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if got, err := readDiskPair(s); err != nil || got != state {
		t.Errorf("the disks are not as of epoch %d (%v)", last, err)
	}
}

// Which copy is current can be recorded on a full disk: a failover does not wait for space that it does not need.
func TestMarkersWithoutSpace(t *testing.T) {
	sys, dir := shim.Mount(t)
	s, _ := firstLife(t, dir, 0)
	defer s.Close()
	if err := s.WriteMarker(2, 3); err != nil {
		t.Fatal(err)
	}
	sys.Fill(true)
	for term := raftstate.Term(3); term < 6; term += 2 {
		if err := s.MarkOutdated(term); err != nil {
			t.Fatal(err)
		}
		if err := s.Flush(); err != nil {
			t.Fatal(err)
		}
		if err := s.WriteMarker(term+1, 3); err != nil {
			t.Fatal(err)
		}
		if m, err := diskstate.Read(storeConfig(dir).Disks[0].Path); err != nil || m.State != diskstate.Current || m.Term != term+1 {
			t.Fatalf("the marker is %+v (%v)", m, err)
		}
	}
}
