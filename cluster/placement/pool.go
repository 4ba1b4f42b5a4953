// Package placement decides on which hosts the guests of the pool have their copies, and forecasts what the loss of a host would leave. It is pure.
//
//	Next      the one step that is due; Plan is all of them
//	Choose    the two hosts of a new guest
//	Foresee   what each loss would leave without a copy, and what to buy against that
//
// A guest of the pool has two hosts in its list, and package placer rewrites that list. A fixed guest has the operator's list: it is counted here, and
// never touched. Whether a host may have a guest at all is for package judge and for the host itself to say; a Pool has their answers. What is added
// here is room, and the operator's rules.
//
// Invariants. No step gives a host more than its room, or a guest a host outside its rule. A copy is given up only while every guest that should have one
// has it. Steps come to an end. The forecast and the steps are one computation (ledger.fill), so that the first can't differ from the second.
package placement

// None stands for no host.
const None = -1

// Pool is the cluster at one moment. Hosts and guests name each other by their positions, and both are in the order of their names.
type Pool struct {
	Hosts  []Host
	Guests []Guest
	// On says that steps are carried out.
	On bool
	// Stirred says that copies have come or gone a moment ago, or that an operator is at work: what is only an improvement waits.
	Stirred bool
	// Replacing says that an operator's order moves replicas just now, so that no other may move.
	Replacing bool
}

// Host is a place for copies.
type Host struct {
	Name   string
	Room   string // in the building; "": not known
	Labels []string
	Memory int64   // that its guests may take in all
	Disk   int64   // that is free
	Named  Storage // the same
	CPUs   int

	Answers bool
	Awaited bool   // it is away, and not for long enough to be given up
	Shut    string // why it gets no copy; "": it does
	Leave   bool   // its copies are to go elsewhere
	// Decisive says that the others have no majority without it.
	Decisive bool
}

// State is how a guest is.
type State int

const (
	Stopped   State = iota // it is not meant to run
	Down                   // it is, and nobody runs it
	Solo                   // it has no replica, or one that is being filled
	Spoilt                 // it has one that could not take over
	Protected              //
)

// Guest is one with its copies.
type Guest struct {
	Name   string
	Memory int64 // that a copy takes
	Disk   int64
	Named  Storage // what its disks take on named storage, besides Disk
	CPUs   int

	State   State
	Hosts   []int // its list, without those that are no members
	Alone   bool  // its list has one host
	Primary int   // where it runs, or would start
	Replica int   // where its replica is, or is being filled; None
	Coming  int   // where its replica is moving to; None
	Has     []Copy

	Barred Set // hosts that can't hold a copy
	Poor   Set // hosts on which it would have no network
	Pinned Set // the host that its backup plan is pinned to
	// Stays says that it may not be switched over now, Rests that it has changed hosts or roles lately.
	Stays, Rests bool

	// Pooled says that it has a rule. The rest is what Pool.Apply makes of that.
	Pooled  bool
	outside Set
	named   bool // the rule names its hosts
	rooms   bool
	apart   []int
}

// Copy is what a host has of a guest's disks already.
type Copy struct {
	Host  int
	Bytes int64
	Named Storage
}

// Set is one of hosts. Guests may share one.
type Set []bool

// Has says whether a host is in it.
func (s Set) Has(host int) bool { return host >= 0 && host < len(s) && s[host] }

// With is the set with one more host, unless that is None.
func (s Set) With(host int) Set {
	if host == None {
		return s
	}
	with := make(Set, max(len(s), host+1))
	copy(with, s)
	with[host] = true
	return with
}

// lacks says that a guest should have a copy that can take over, and has none.
func (g *Guest) lacks() bool {
	return g.State != Stopped && g.State != Protected && (g.Pooled || !g.Alone)
}

// needs is how much more room the guest's disks take on a host than they do now.
func (g *Guest) needs(host int) int64 {
	for _, c := range g.Has {
		if c.Host == host {
			return max(0, g.Disk-c.Bytes)
		}
	}
	return g.Disk
}

// open says that the host takes copies.
func (h *Host) open() bool { return h.Answers && h.Shut == "" }

// ProcessBytes is what a guest's process takes for itself where the guest runs (docs/sizing.md). A replica may have to run it at any moment.
const ProcessBytes = 100 << 20
