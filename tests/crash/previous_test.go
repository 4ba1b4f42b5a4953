package crash

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// After the first sync, two disks are resynchronized in two attempts. A third resync is rolled back. Every loss of power
// leaves both disks as of the same complete epoch.
func TestPreviousCopySurvivesEveryCrash(t *testing.T) {
	l, approve := newLife(), func(time.Time) error { return nil }
	open := func(dir string) (*store.Store, error) {
		cfg := storeConfig(dir)
		cfg.CopyPrevious = true
		return store.Open(t.Context(), cfg)
	}
	live := func(dir string, note func(string)) error {
		s, err := open(dir)
		if err != nil {
			return err
		}
		for i, step := range []struct{ begins, syncing bool }{{true, false}, {}, {true, true}, {true, true}, {}, {true, true}} {
			e := raftstate.Epoch(i + 1)
			if step.begins {
				err = s.BeginResync(3)
			}
			r, refused := s.Reserve(l.writes[e], step.syncing)
			s.Commit(r, 3, e, step.syncing)
			if err := errors.Join(err, refused, s.Applied()()); err != nil {
				return err
			}
			note(fmt.Sprint(e))
		}
		return errors.Join(s.RollBack(approve), s.Close())
	}
	shim.EveryCrash(t, shim.Record(t, live), func(dir string, notes []string) error {
		if !slices.Contains(notes, "2") {
			return nil
		}
		s, err := open(dir)
		if err != nil {
			return err
		}
		err = s.RollBack(approve)
		m, markErr := s.Marker()
		got, readErr := readDiskPair(s)
		if m.State != diskstate.Outdated || got != l.states[5] && (got != l.states[2] || slices.Contains(notes, "5")) {
			err = errors.Join(err, fmt.Errorf("the disks are %s, as of epoch %d", m.State, slices.Index(l.states, got)))
		}
		return errors.Join(err, markErr, readErr, s.Close())
	})
}
