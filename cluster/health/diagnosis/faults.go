package diagnosis

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
)

// spread is how long the guests of a host may take to leave it by one and the same fault. Their replicas take over one by one, and some wait for
// a slow disk.
const spread = time.Minute

// Faults counts the faults by which hosts lose guests. It finds them in the sequence of assignments that Raft applies.
//
// A loss of power takes all guests from a host, and is one fault. So a loss counts only if the host has come back since the last one that did, which
// shows by a process that has got its part in a guest since then, or if the last one is too long ago to have the same cause.
type Faults struct {
	last  map[string]raftstate.Assignment // by guest
	parts map[raftstate.ProcessID]uint64  // when the processes in last got their parts, as a number of taken
	taken uint64                          // assignments until now
	hit   map[string]fault                // by host, the last that counted
	flap  *fencing.Flap                   // nil if flapping hosts are not kept out
	out   map[string]raftstate.Out        // the hosts that were kept out at the last call of KeptOut
}

type fault struct {
	at    time.Duration
	taken uint64
}

// NewFaults makes a counter with the configured limits.
func NewFaults(c config.Flapping) *Faults {
	f := &Faults{last: map[string]raftstate.Assignment{}, parts: map[raftstate.ProcessID]uint64{}, hit: map[string]fault{}, out: map[string]raftstate.Out{}}
	if !c.Off {
		f.flap = fencing.NewFlap(c.Faults, c.Within.D())
	}
	return f
}

// Take takes the next assignment of a guest and returns the one before. lost is the host that has just lost the guest by a fault, or "". flapping
// reports that this was one fault too many. Only live entries count, not those that this member is catching up with.
func (f *Faults) Take(now time.Duration, a raftstate.Assignment, exists, live bool) (was raftstate.Assignment, lost string, flapping bool) {
	was, known := f.last[a.Guest]
	switch {
	case !exists:
		delete(f.last, a.Guest)
		f.follow(was.ProcessIDs(), nil)
		return was, "", false
	case known && was.Created == a.Created && a.Term < was.Term:
		return was, "", false // an old assignment that was delivered again
	}
	f.last[a.Guest] = a
	since := f.parts[was.Primary]
	f.follow(was.ProcessIDs(), a.ProcessIDs())
	if !known || !live {
		return was, "", false
	}
	if lost = raftstate.LostBy(was, a); lost == "" || f.flap == nil {
		return was, lost, false
	}
	if last, before := f.hit[lost]; before && since <= last.taken && now-last.at < spread {
		return was, lost, false
	}
	f.hit[lost] = fault{now, f.taken}
	return was, lost, f.flap.Fault(lost, now)
}

// follow notes which processes have a part in a guest now, and had one before.
func (f *Faults) follow(before, now []raftstate.ProcessID) {
	f.taken++
	for _, p := range before {
		if !slices.Contains(now, p) {
			delete(f.parts, p)
		}
	}
	for _, p := range now {
		if _, known := f.parts[p]; !known {
			f.parts[p] = f.taken
		}
	}
}

// KeptOut compares the hosts that are kept out now with those at the last call. The faults of a host that is kept out for them are forgotten, so
// that it begins anew after a reset.
func (f *Faults) KeptOut(now []raftstate.Out) (come, gone []raftstate.Out) {
	left := f.out
	f.out = make(map[string]raftstate.Out, len(now))
	for _, o := range now {
		key := o.Host + " " + string(o.Kind)
		if was, known := left[key]; !known || was.Since != o.Since {
			come = append(come, o)
		}
		delete(left, key)
		f.out[key] = o
		if o.Kind == raftstate.OutFlapping && f.flap != nil {
			f.flap.Forget(o.Host)
		}
	}
	for _, o := range left {
		gone = append(gone, o)
	}
	return come, gone
}
