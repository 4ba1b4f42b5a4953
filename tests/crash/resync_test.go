package crash

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// A replica that has followed for a while is resynced by the same process, because its primary could not continue from
// its image. While its marker is still "outdated" an operator may start from its disks: they must be consistent, as of
// an epoch.
func TestDisksAreMarkedBeforeTheirJournalIsVoid(t *testing.T) {
	const whole, end = raftstate.Epoch(4), raftstate.Epoch(12)
	l := newLife()
	live := func(dir string, note func(string)) error {
		s, err := store.Open(context.Background(), storeConfig(dir))
		if err != nil {
			return err
		}
		if err := s.BeginResync(3); err != nil {
			return err
		}
		for e := raftstate.Epoch(1); e <= end; e++ {
			r, err := s.Reserve(l.writes[e], e < whole)
			if err != nil {
				return err
			}
			s.Commit(r, 3, e, e < whole)
			if _, err := s.Marker(); err != nil { // it waits for the worker
				return err
			}
			if e >= whole {
				note(fmt.Sprint("durable ", s.Durable()))
			}
		}
		return errors.Join(s.BeginResync(5), s.Close())
	}
	outdated := 0
	check := func(dir string, notes []string) error {
		durable := 0
		for _, n := range notes {
			fmt.Sscanf(n, "durable %d", &durable)
		}
		s, err := store.Open(context.Background(), storeConfig(dir))
		if err != nil {
			return err
		}
		m, err := s.Marker()
		got, readErr := readDiskPair(s)
		if err := errors.Join(err, readErr, s.Close()); err != nil || m.State != diskstate.Outdated {
			return err
		}
		outdated++
		if !slices.Contains(l.states[durable:end+1], got) {
			return fmt.Errorf("the disks are marked as outdated, and are as of no epoch from %d on", durable)
		}
		return nil
	}
	shim.EveryCrash(t, shim.Record(t, live), check)
	if outdated == 0 {
		t.Error("no loss of power found the disks whole")
	}
}
