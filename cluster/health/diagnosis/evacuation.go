package diagnosis

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
)

const (
	// A switchover that has not happened is requested again after a delay that doubles between these bounds.
	minRetryDelay = 10 * time.Second
	maxRetryDelay = 10 * time.Minute
)

// Trigger is the kind of reason for a move.
type Trigger int

// The values of Trigger.
const (
	NetworkDown Trigger = iota + 1
	Maintenance
	FailingMemory
	DiskFull
	SlowHost
)

// Reason is why a guest should leave its host. The zero value means that it should stay.
type Reason struct {
	Trigger Trigger
	Cause   raftstate.Cause // "" for Maintenance, which is not a fault
	Why     string
}

// Condition is the state of a host, as far as it matters to guests.
type Condition struct {
	Networks map[string]Network
	NICs     map[string][]NIC // those with a problem, by guest
	Failing  string           // why the host's hardware is about to fail, or ""
	Draining string           // why all guests must leave the host, or ""
	Closed   bool             // no guest may move there
	// LastResort is true if guests may still move there from a host that is Draining.
	LastResort bool
	// NoSpace describes, by guest, what is waiting for disk space there. LackedSpace holds the guests for which
	// something did recently.
	NoSpace     map[string]string
	LackedSpace map[string]bool
	// Slow holds, by guest, why it would run faster on its replica.
	Slow map[string]Reason
	Free uint64 // bytes on the file system of its state directory
}

// Healthy reports whether no guest has a reason to leave.
func (c Condition) Healthy() bool {
	for _, n := range c.Networks {
		if n.State == fencing.Lost {
			return false
		}
	}
	for _, nics := range c.NICs {
		if slices.ContainsFunc(nics, func(i NIC) bool { return i.State == fencing.Lost }) {
			return false
		}
	}
	return c.Failing == "" && c.Draining == "" && len(c.NoSpace) == 0 && len(c.Slow) == 0
}

// forGuest returns the condition for one guest, for which a network is no better than its NIC there.
func (c Condition) forGuest(guest string) Condition {
	if len(c.NICs[guest]) == 0 {
		return c
	}
	networks := map[string]Network{}
	maps.Copy(networks, c.Networks)
	c.Networks = networks
	for _, i := range c.NICs[guest] {
		if n := c.Networks[i.Network]; rank(i.State) < rank(n.State) {
			n.State, n.Reason = i.State, i.Reason
			c.Networks[i.Network] = n
		}
	}
	return c
}

// betterOff returns why a guest would be better off there than here. A guest never moves to a host on which one of its
// networks is worse. So at most one of two hosts is the better one, and no guest moves back and forth. A lost network
// is an outage and failing hardware only a warning: a guest moves to failing hardware for the sake of a network. A
// draining host is about to be switched off, which is worse than both.
func betterOff(nets []raftstate.NetSpec, here, there Condition) Reason {
	if !open(here, there) {
		return Reason{}
	}
	why := ""
	for _, n := range nets {
		is, would := here.Networks[n.Network()], there.Networks[n.Network()]
		switch {
		case rank(would.State) < rank(is.State):
			return Reason{}
		case is.State == fencing.Lost && would.State == fencing.Works && why == "":
			why = fmt.Sprintf("the network %s is down here (%s: %s) and up there", n.Network(), is.Bridge, is.Reason)
		}
	}
	switch {
	case why != "":
		return Reason{NetworkDown, raftstate.CauseNetwork, why}
	case here.Draining != "":
		return Reason{Maintenance, "", here.Draining}
	case here.Failing != "" && there.Failing == "":
		return Reason{FailingMemory, raftstate.CauseMemory, here.Failing}
	}
	return Reason{}
}

// open reports whether guests may move from here to there at all.
func open(here, there Condition) bool {
	return !there.Closed || there.LastResort && here.Draining != ""
}

func rank(s fencing.Standing) int {
	switch s {
	case fencing.Lost:
		return 0
	case fencing.Works:
		return 2
	}
	return 1
}

// Move is a guest that should be switched over, and why.
type Move struct {
	Guest raftstate.Assignment
	Reason
	// Outage is true if the guest can't serve its clients here, but could there.
	Outage bool
}

// Evaluate compares a guest's host with that of its replica. The guest should stay if Why is empty.
func Evaluate(a raftstate.Assignment, here, there Condition) Move {
	from, to := here.forGuest(a.Guest), there.forGuest(a.Guest)
	if losesVLAN(a, from, to) {
		return Move{Guest: a}
	}
	why, full := betterOff(a.Spec.Connected(), from, to), moreSpace(a, from, to)
	if why.Trigger == NetworkDown {
		return Move{a, why, true}
	}
	return Move{a, cmp.Or(full, why, faster(a, from, to)), full.Trigger == DiskFull}
}

// Planner decides which guests leave this host because it can't serve them, or soon can't.
type Planner struct {
	// Busy reports whether a move needs no new request. It may be nil.
	Busy func(Move) bool

	tried map[string]attempt // by guest
}

type attempt struct {
	next, wait time.Duration
	outage     bool
}

// Plan returns which of the guests that run on this host should leave now. there holds the conditions of the replicas'
// hosts that have responded, by host.
func (r *Planner) Plan(now time.Duration, guests []raftstate.Assignment, here Condition, there map[string]Condition) []Move {
	var moves []Move
	tried := map[string]attempt{}
	for _, a := range guests {
		t, again := r.tried[a.Guest]
		c, answers := there[a.Replica.Host]
		if !answers {
			if again {
				tried[a.Guest] = t // a missing response changes nothing
			}
			continue
		}
		m := Evaluate(a, here, c)
		if m.Why == "" {
			continue
		}
		if m.Outage && !t.outage { // an outage does not wait for the backoff of a lesser reason
			t = attempt{outage: true}
		}
		if now >= t.next && (r.Busy == nil || !r.Busy(m)) {
			t.wait = min(max(2*t.wait, minRetryDelay), maxRetryDelay)
			t.next = now + t.wait
			moves = append(moves, m)
		}
		tried[a.Guest] = t
	}
	r.tried = tried
	return moves
}

// moreSpace returns why a guest would be better off there because its disk can't grow here. A host that recently had no
// space for it is no better.
func moreSpace(a raftstate.Assignment, here, there Condition) Reason {
	why := here.NoSpace[a.Guest]
	if why == "" || there.Closed || there.LackedSpace[a.Guest] || there.Free < hostinfo.CriticalFreeBytes || losesNetwork(a, here, there) {
		return Reason{}
	}
	return Reason{DiskFull, raftstate.CauseDisk, why + "; the other host has free space"}
}

// faster returns why a guest should leave a slow host. Every other reason for a move outweighs speed.
func faster(a raftstate.Assignment, here, there Condition) Reason {
	if there.Closed || there.Failing != "" || there.LackedSpace[a.Guest] || losesNetwork(a, here, there) {
		return Reason{}
	}
	return here.Slow[a.Guest]
}

func losesNetwork(a raftstate.Assignment, here, there Condition) bool {
	return slices.ContainsFunc(a.Spec.Connected(), func(n raftstate.NetSpec) bool {
		return rank(there.Networks[n.Network()].State) < rank(here.Networks[n.Network()].State)
	})
}

// losesVLAN reports whether test frames argue against a move, in a network that may still work here. It accepts either
// host's result, because a daemon that has just started has none.
func losesVLAN(a raftstate.Assignment, here, there Condition) bool {
	return slices.ContainsFunc(a.Spec.Connected(), func(n raftstate.NetSpec) bool {
		own := here.Networks[n.Network()]
		theirs, _ := there.Networks[n.Network()].Obstacle(a.Primary.Host)
		r := own.Peers[a.Replica.Host]
		return own.State != fencing.Lost && (theirs.Fails() || r == Separated || r == MissingThere)
	})
}
