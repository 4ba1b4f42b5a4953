package consensus

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// assignmentCache holds copies of the assignments for frequent readers. A log entry replaces only the copy for its own
// guest, and the copies are immutable. The fsm's lock guards the cache.
type assignmentCache struct {
	all     guestList
	byHost  map[string]*guestList // the guests whose spec lists the host
	renamed guestList
}

// guestList is a list of assignments, sorted by name.
type guestList struct {
	guests []*raftstate.Assignment
	// shared is a copy of guests that readers share and iterate without the lock. nil means that it must be rebuilt.
	shared atomic.Pointer[[]*raftstate.Assignment]
}

func newAssignmentCache(guests []raftstate.Assignment) *assignmentCache {
	c := &assignmentCache{byHost: map[string]*guestList{}}
	for _, a := range guests {
		c.set(a.Guest, &a)
	}
	return c
}

// set replaces a guest's assignment, or removes it if a is nil.
func (c *assignmentCache) set(guest string, a *raftstate.Assignment) {
	if old := c.all.set(guest, a); old != nil {
		for _, host := range old.Spec.Hosts {
			c.byHost[host].set(guest, nil)
		}
	}
	if a != nil && len(a.Former) > 0 {
		c.renamed.set(guest, a)
	} else {
		c.renamed.set(guest, nil)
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

func (s *guestList) set(guest string, a *raftstate.Assignment) (old *raftstate.Assignment) {
	s.shared.Store(nil)
	i, found := slices.BinarySearchFunc(s.guests, guest, func(o *raftstate.Assignment, name string) int { return strings.Compare(o.Guest, name) })
	switch {
	case found && a != nil:
		old, s.guests[i] = s.guests[i], a
	case found:
		old = s.guests[i]
		s.guests = slices.Delete(s.guests, i, i+1)
	case a != nil:
		s.guests = slices.Insert(s.guests, i, a)
	}
	return old
}

// sharedCopy returns the shared copy of the list. Several readers may call it concurrently, and s may be nil.
func (s *guestList) sharedCopy() []*raftstate.Assignment {
	if s == nil {
		return nil
	}
	if all := s.shared.Load(); all != nil {
		return *all
	}
	all := slices.Clone(s.guests)
	s.shared.Store(&all)
	return all
}
