package crash

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// A guest leaves this host by a switchover, and has not flushed its last writes. What its new primary sends then comes on top of them:
// a loss of power never leaves the later writes without the earlier ones.
func TestOwnWritesComeBeforeThePeers(t *testing.T) {
	const own, end = raftstate.Epoch(4), raftstate.Epoch(9)
	states := make([]diskPair, 1, end+1)
	writes := make([]checkpoint.DiskWrite, 1, end+1)
	for e := raftstate.Epoch(1); e <= end; e++ {
		w := checkpoint.DiskWrite{Disk: uint8(e % 2), Offset: 512 * int64(e), Data: bytes.Repeat([]byte{byte(e)}, 512)}
		next := states[e-1]
		next.do([]checkpoint.DiskWrite{w})
		states, writes = append(states, next), append(writes, w)
	}
	live := func(dir string, note func(string)) error {
		s, err := store.Open(context.Background(), storeConfig(dir))
		if err != nil {
			return err
		}
		if err := errors.Join(s.Flush(), s.WriteMarker(3, 0)); err != nil {
			return err
		}
		for _, w := range writes[1 : own+1] {
			if _, err := s.Disks()[w.Disk].WriteAt(w.Data, w.Offset); err != nil {
				return err
			}
		}
		if err := errors.Join(s.MarkOutdated(4), s.BeginJournal()); err != nil {
			return err
		}
		for e := own + 1; e <= end; e++ {
			r, err := s.Reserve(writes[e:e+1], false)
			if err != nil {
				return err
			}
			s.Commit(r, 4, e, false)
			if _, err := s.Marker(); err != nil { // it waits for the worker
				return err
			}
			note(fmt.Sprint("durable ", s.Durable()))
		}
		return s.Close()
	}
	later := 0
	check := func(dir string, notes []string) error {
		durable := own
		for _, n := range notes {
			fmt.Sscanf(n, "durable %d", &durable)
		}
		s, err := store.Open(context.Background(), storeConfig(dir))
		if err != nil {
			return err
		}
		got, err := readDiskPair(s)
		if err := errors.Join(err, s.Close()); err != nil {
			return err
		}
		first := writes[own+1]
		if durable == own && got[first.Disk][first.Offset] == 0 {
			return nil // nothing of the peer's is there, and the guest was promised nothing about its own writes
		}
		later++
		if !slices.Contains(states[durable:], got) {
			return fmt.Errorf("epoch %d was durable, and the disks are as of no epoch from there on", durable)
		}
		return nil
	}
	shim.EveryCrash(t, shim.Record(t, live), check)
	if later == 0 {
		t.Error("no loss of power found anything of the peer's")
	}
}
