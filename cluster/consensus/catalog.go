package consensus

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// assignmentCache holds copies of the assignments for frequent readers. A log entry replaces only the copy for its own
// guest, and the copies are immutable. The fsm's lock guards the cache.
type catalog struct {
	all    guestList
	byHost map[string]*guestList // the guests whose spec lists the host
}

// guestList is a list of assignments, sorted by name.
type guestList struct {
	guests []*raftstate.Assignment
	// lent is a copy of guests that readers share and iterate without the lock. nil means that it must be rebuilt.
	lent atomic.Pointer[[]*raftstate.Assignment]
}

func newCatalog(guests []raftstate.Assignment) *catalog {
	c := &catalog{byHost: map[string]*guestList{}}
	for _, a := range guests {
		c.set(a.Guest, &a)
	}
	return c
}

// set replaces a guest's assignment, or removes it if a is nil.
func (c *catalog) set(guest string, a *raftstate.Assignment) {
	if was := c.all.set(guest, a); was != nil {
		for _, host := range was.Spec.Hosts {
			c.byHost[host].set(guest, nil)
		}
	}
	if a == nil {
		return
	}
	for _, host := range a.Spec.Hosts {
		if c.byHost[host] == nil {
			c.byHost[host] = &guestList{}
		}
		c.byHost[host].set(guest, a)
	}
}

func (s *guestList) set(guest string, a *raftstate.Assignment) (was *raftstate.Assignment) {
	s.lent.Store(nil)
	i, there := slices.BinarySearchFunc(s.guests, guest, func(o *raftstate.Assignment, name string) int { return strings.Compare(o.Guest, name) })
	switch {
	case there && a != nil:
		was, s.guests[i] = s.guests[i], a
	case there:
		was = s.guests[i]
		s.guests = slices.Delete(s.guests, i, i+1)
	case a != nil:
		s.guests = slices.Insert(s.guests, i, a)
	}
	return was
}

// lend returns the shared copy of the list. Several readers may call it concurrently, and s may be nil.
func (s *guestList) lend() []*raftstate.Assignment {
	if s == nil {
		return nil
	}
	if all := s.lent.Load(); all != nil {
		return *all
	}
	all := slices.Clone(s.guests)
	s.lent.Store(&all)
	return all
}
