package diagnosis

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

const (
	// missingAfter is how long all test frames must be lost. It outlasts the 30 s in which a switch port listens and learns.
	missingAfter = 35 * time.Second
	// lossWeight is the most that one lost frame counts, however long the round took.
	lossWeight = 5 * time.Second
	// A host lacks a network if it has received nothing for trafficMemory, or since the failure, and for trafficMargin
	// before its peer did.
	trafficMemory = 5 * time.Minute
	trafficMargin = 10 * time.Second
)

// Reach is the result of the test frames between this host and a peer in one network. Empty means unknown.
type Reach string

// The results. Lost test frames alone don't show which host lacks the network; other traffic may.
const (
	Reachable    Reach = "reachable"
	Separated    Reach = "separated"     // the frames are lost in at least one direction
	MissingHere  Reach = "missing-here"  // the same, and only the peer receives other traffic
	MissingThere Reach = "missing-there" // the same, and only this host does
)

// Fails reports whether the test frames are lost.
func (r Reach) Fails() bool { return r == Separated || r == MissingHere || r == MissingThere }

// Reversed returns the same result from the peer's side.
func (r Reach) Reversed() Reach {
	switch r {
	case MissingHere:
		return MissingThere
	case MissingThere:
		return MissingHere
	}
	return r
}

// ReachRemedy is the advice for a result that fails.
const ReachRemedy = "allow the VLAN on the hosts' switch ports, and between their switches"

// Text describes a result that fails. Both hosts' results give the same text.
func (r Reach) Text(network, host, peer string) string {
	if r == Separated {
		return fmt.Sprintf("test frames in the network %s do not pass between %s and %s, and either host may lack it", network, min(host, peer), max(host, peer))
	}
	if r == MissingThere {
		host, peer = peer, host
	}
	return fmt.Sprintf("%s lacks the network %s: it receives no traffic there, while %s does", host, network, peer)
}

// LosesFrames reports whether the test with some peer fails.
func (n Network) LosesFrames() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(n.Peers)), Reach.Fails)
}

// Obstacle returns the result that keeps a guest on primary from moving to this host, and the peer concerned, or "" if
// there is none. A guest may always leave a host that is known to lack the network.
func (n Network) Obstacle(primary string) (r Reach, peer string) {
	switch r = n.Peers[primary]; r {
	case Separated, MissingHere:
		return r, primary
	case MissingThere:
		return "", ""
	}
	for name, r := range n.Peers {
		if r == MissingHere && (peer == "" || name < peer) {
			peer = name
		}
	}
	if peer == "" {
		return "", ""
	}
	return MissingHere, peer
}

// Reception is what a host reports to a peer about one network.
type Reception struct {
	Lost     time.Duration `json:"lost,omitempty"`  // for how long all of that peer's test frames were lost
	Received bool          `json:"heard,omitempty"` // other traffic has arrived since the host began to listen
	Quiet    time.Duration `json:"quiet,omitempty"` // for how long it has listened without any
}

func (r Reception) lacks(other Reception) bool {
	return other.Received && r.Quiet >= other.Quiet+trafficMargin && (!r.Received || r.Quiet >= other.Quiet+trafficMemory)
}

// Outcome is the result for one requested test frame.
type Outcome int

// The outcomes. Only a frame that the peer has sent can be lost.
const (
	Inconclusive Outcome = iota // the peer did not respond, or this host may have dropped the frame
	NotSent                     // the peer does not test that network now
	FrameLost
	FrameArrived
)

// Reachability evaluates the test frames of one network.
type Reachability struct {
	// Untagged is set for NICs without a VLAN. They may be trunks, whose switch ports rightly drop untagged frames.
	Untagged bool

	peers map[string]*peerReach
	own   Reception // without Lost
}

type peerReach struct {
	tested  time.Duration
	lost    time.Duration
	current bool // the last test was conclusive
	theirs  Reception
	result  Reach
}

func (p *peerReach) loss() time.Duration { return max(p.lost, p.theirs.Lost) }

// SetPeers names the hosts that share the network with this one.
func (n *Reachability) SetPeers(now time.Duration, names []string) {
	if n.peers == nil {
		n.peers = map[string]*peerReach{}
	}
	maps.DeleteFunc(n.peers, func(name string, _ *peerReach) bool { return !slices.Contains(names, name) })
	for _, name := range names {
		if n.peers[name] == nil {
			n.peers[name] = &peerReach{tested: now}
		}
	}
}

// Suspect reports whether test frames are being lost, so that the host should listen for other traffic.
func (n *Reachability) Suspect() bool {
	for _, p := range n.peers {
		if p.loss() > lossWeight {
			return true
		}
	}
	return false
}

// Listened records a period of listening for other traffic.
func (n *Reachability) Listened(period time.Duration, received bool) {
	if n.own.Quiet += period; received {
		n.own = Reception{Received: true}
	}
}

// NotListening forgets what is known of other traffic.
func (n *Reachability) NotListening() { n.own = Reception{} }

// Record records one test with a peer that SetPeers has named.
func (n *Reachability) Record(now time.Duration, peer string, o Outcome, theirs Reception) {
	p := n.peers[peer]
	elapsed := min(now-p.tested, lossWeight)
	p.tested, p.current = now, o != Inconclusive
	switch o {
	case Inconclusive: // a known failure stays, so that a daemon restart permits no move
		if p.result == Reachable || p.result == MissingHere && n.own.Received && n.own.Quiet < trafficMemory {
			p.result = ""
		}
		return
	case NotSent:
		p.lost, theirs = 0, Reception{}
	case FrameLost:
		if p.lost += elapsed; theirs.Lost >= missingAfter { // so that the result survives when both daemons restart in turn
			p.lost = max(p.lost, missingAfter)
		}
	case FrameArrived:
		p.lost = 0
	}
	p.theirs = theirs
	passes := o == FrameArrived && theirs.Lost == 0
	if passes && n.Suspect() {
		n.Listened(0, true) // for a third host this counts as other traffic
	}
	switch {
	case passes:
		p.result = Reachable
	case o != NotSent && p.result == Reachable && p.loss() <= lossWeight:
	case p.loss() < missingAfter, n.Untagged && !n.own.Received && !theirs.Received && !p.result.Fails():
		p.result = ""
	case n.own.lacks(theirs):
		p.result = MissingHere
	case theirs.lacks(n.own):
		p.result = MissingThere
	default:
		p.result = Separated
	}
}

// Reception returns what to report to a peer.
func (n *Reachability) Reception(peer string) Reception {
	r := n.own
	if p := n.peers[peer]; p != nil && p.current {
		r.Lost = p.lost
	}
	return r
}

// Results returns the known results, by peer.
func (n *Reachability) Results() map[string]Reach {
	all := map[string]Reach{}
	for name, p := range n.peers {
		if p.result != "" {
			all[name] = p.result
		}
	}
	return all
}
