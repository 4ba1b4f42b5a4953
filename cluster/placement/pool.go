// Package placement decides which hosts hold the copies of pooled guests, and forecasts the effect of losing a host. It
// does no I/O.
//
//	Next          the one step that is due; Plan has all of them
//	Choose        the two hosts of a new guest
//	NewForecast   which guests each loss would leave without a replica, and what hardware would prevent that
//
// A pooled guest has two hosts in its list, which package scheduler rewrites. A fixed guest has the operator's list: it
// is counted here, and never changed. Package eligibility and the host itself decide whether a host may have a guest at
// all, and a Pool contains their answers. This package adds capacity and the operator's rules.
//
// Invariants: No step exceeds a host's capacity, or gives a guest a host outside its rule. A replica is released only
// while every guest that should have one has it. Every series of steps terminates. The forecast and the steps share one
// computation (ledger.placeReplicas), so they can't disagree.
package placement

// None is the index for no host.
const None = -1

// Pool is a snapshot of the cluster. Hosts and guests refer to each other by index, and both are sorted by name.
type Pool struct {
	Hosts  []Host
	Guests []Guest
	// On is true if steps are executed.
	On bool
	// Unsettled is true if copies were recently added or removed, or an operator is at work. Mere improvements wait
	// then.
	Unsettled bool
	// Replacing is true while an operator's host replacement is moving replicas, so that no other replica may move.
	Replacing bool
}

// Host is a host that can hold copies.
type Host struct {
	Name   string
	Room   string // server room; "" if unknown
	Labels []string
	Memory int64   // total available to guests
	Disk   int64   // free space
	Named  Storage // free space on named storage
	CPUs   int

	Responding   bool
	Awaited      bool   // it is unresponsive, but not for long enough to be given up
	ClosedReason string // why it accepts no copies; "" if it does
	Drain        bool   // its copies must move elsewhere
	// NeededForQuorum is true if the other members have no quorum without it.
	NeededForQuorum bool
}

// State is the protection state of a guest.
type State int

const (
	Stopped   State = iota // it is not meant to run
	Down                   // it is meant to run, but does not
	Solo                   // it has no replica, or one that is still syncing
	Degraded               // it has a replica that could not take over
	Protected              //
)

// Guest is a guest with its copies.
type Guest struct {
	Name   string
	Memory int64 // per copy
	Disk   int64
	Named  Storage // what its disks take on named storage, besides Disk
	CPUs   int

	State    State
	Hosts    []int // its host list, without hosts that are not members
	Alone    bool  // its list has one host
	Primary  int   // where it runs, or would start
	Replica  int   // where its replica is or is syncing, or None
	MovingTo int   // where its replica is moving to, or None
	Copies   []Copy

	Ineligible Set // hosts that can't hold a copy
	NoNetwork  Set // hosts on which it would have no network
	Pinned     Set // the host that its backup plan is pinned to
	// NoSwitchover is true if it must not be switched over now. Cooldown is true if it has recently changed hosts or
	// roles.
	NoSwitchover, Cooldown bool

	// Pooled is true if it has a rule. Pool.Apply derives the remaining fields from the rule.
	Pooled       bool
	excluded     Set
	named        bool // the rule names its hosts
	twoRooms     bool
	antiAffinity []int
}

// Copy is the part of a guest's disks that a host already has.
type Copy struct {
	Host  int
	Bytes int64
	Named Storage
}

// Set is a set of host indexes. Guests may share one.
type Set []bool

// Has reports whether a host is in the set.
func (s Set) Has(host int) bool { return host >= 0 && host < len(s) && s[host] }

// With returns a copy of the set with a host added. None adds nothing.
func (s Set) With(host int) Set {
	if host == None {
		return s
	}
	with := make(Set, max(len(s), host+1))
	copy(with, s)
	with[host] = true
	return with
}

// lacksReplica reports whether a guest should have a replica that can take over, but has none.
func (g *Guest) lacksReplica() bool {
	return g.State != Stopped && g.State != Protected && (g.Pooled || !g.Alone)
}

// needs returns how much additional space the guest's disks need on a host.
func (g *Guest) needs(host int) int64 {
	for _, c := range g.Copies {
		if c.Host == host {
			return max(0, g.Disk-c.Bytes)
		}
	}
	return g.Disk
}

// open reports whether the host accepts copies.
func (h *Host) open() bool { return h.Responding && h.ClosedReason == "" }

// ProcessBytes is the memory overhead of a guest's process where the guest runs (docs/sizing.md). A replica may have to
// run it at any time.
const ProcessBytes = 100 << 20
