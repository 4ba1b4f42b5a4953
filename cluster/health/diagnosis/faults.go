package diagnosis

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
)

// sameFaultWindow is how long one fault may take to move all guests off a host. Their replicas take over one by one,
// and some wait for a slow disk.
const sameFaultWindow = time.Minute

// Faults counts the faults by which hosts lose guests. It derives them from the sequence of assignments that Raft
// applies.
//
// A power failure takes all guests from a host, but is one fault. So a loss counts only if the host has recovered since
// the last counted one, as shown by a process that got its role after it, or if that one is too old to have the same
// cause.
type Faults struct {
	last       map[string]raftstate.Assignment // by guest
	assignedAt map[raftstate.ProcessID]uint64  // the seq at which each process in last got its role
	seq        uint64                          // number of assignments so far
	lastFault  map[string]fault                // the last counted fault, by host
	flap       *fencing.Flap                   // nil if flapping hosts are not quarantined
	out        map[string]raftstate.Quarantine // the quarantined hosts at the last call of UpdateQuarantine
}

type fault struct {
	at  time.Duration
	seq uint64
}

// NewFaults returns a counter with the configured limits.
func NewFaults(c config.Flapping) *Faults {
	f := &Faults{last: map[string]raftstate.Assignment{}, assignedAt: map[raftstate.ProcessID]uint64{}, lastFault: map[string]fault{}, out: map[string]raftstate.Quarantine{}}
	if !c.Off {
		f.flap = fencing.NewFlap(c.Faults, c.Within.D())
	}
	return f
}

// Update records a guest's next assignment and returns the previous one. lost is the host that has just lost the guest
// by a fault, or "". flapping is true if that was one fault too many. Only live entries count, not those that this
// member is catching up with.
func (f *Faults) Update(now time.Duration, a raftstate.Assignment, exists, live bool) (was raftstate.Assignment, lost string, flapping bool) {
	was, known := f.last[a.Guest]
	switch {
	case !exists:
		delete(f.last, a.Guest)
		f.trackProcesses(was.ProcessIDs(), nil)
		return was, "", false
	case known && was.Created == a.Created && a.Term < was.Term:
		return was, "", false // an old assignment that was delivered again
	}
	f.last[a.Guest] = a
	since := f.assignedAt[was.Primary]
	f.trackProcesses(was.ProcessIDs(), a.ProcessIDs())
	if !known || !live {
		return was, "", false
	}
	if lost = raftstate.LostBy(was, a); lost == "" || f.flap == nil {
		return was, lost, false
	}
	if last, before := f.lastFault[lost]; before && since <= last.seq && now-last.at < sameFaultWindow {
		return was, lost, false
	}
	f.lastFault[lost] = fault{now, f.seq}
	return was, lost, f.flap.Fault(lost, now)
}

// trackProcesses updates assignedAt from a guest's previous and current processes.
func (f *Faults) trackProcesses(before, now []raftstate.ProcessID) {
	f.seq++
	for _, p := range before {
		if !slices.Contains(now, p) {
			delete(f.assignedAt, p)
		}
	}
	for _, p := range now {
		if _, known := f.assignedAt[p]; !known {
			f.assignedAt[p] = f.seq
		}
	}
}

// UpdateQuarantine returns the quarantines added and removed since the last call. It forgets the faults of a host that
// is quarantined for flapping, so that its count restarts after a reset.
func (f *Faults) UpdateQuarantine(now []raftstate.Quarantine) (added, removed []raftstate.Quarantine) {
	left := f.out
	f.out = make(map[string]raftstate.Quarantine, len(now))
	for _, o := range now {
		key := o.Host + " " + string(o.Kind)
		if was, known := left[key]; !known || was.Since != o.Since {
			added = append(added, o)
		}
		delete(left, key)
		f.out[key] = o
		if o.Kind == raftstate.QuarantineFlapping && f.flap != nil {
			f.flap.Forget(o.Host)
		}
	}
	for _, o := range left {
		removed = append(removed, o)
	}
	return added, removed
}
