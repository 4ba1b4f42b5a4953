package sensors

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/fencing/uplink"
)

const (
	// peersPerRound bounds the calls of a round. More peers take turns.
	peersPerRound = 16
	// maxSamplers bounds the filters that each incoming frame passes. For further failing VLANs it stays unknown which
	// host lacks them.
	maxSamplers = 64
)

// FrameRequest asks a peer for one test frame in each of these networks.
type FrameRequest map[string]WantedFrame

// WantedFrame is the destination and payload of a test frame.
type WantedFrame struct {
	To    net.HardwareAddr `json:"to"`
	Token uplink.Token     `json:"token"`
}

// FrameReply has an entry for each network in which the peer has sent the frame.
type FrameReply map[string]diagnosis.Reception

// AskPeer sends a request over the cluster's network, with a timeout.
type AskPeer func(ctx context.Context, peer string, q FrameRequest) (FrameReply, error)

// testedNetwork is a network that works on this host, and the other hosts of its guests.
type testedNetwork struct {
	path     uplink.Path
	untagged bool
	peers    []string
}

// PeerTest checks that the switches carry each guest network between this host and the other hosts of its guests. It
// asks them for test frames, and counts a frame as lost only if its sender has confirmed it.
type PeerTest struct {
	clock    fencing.Clock
	networks atomic.Pointer[map[string]testedNetwork]
	results  atomic.Pointer[map[string]map[string]diagnosis.Reach]

	// These belong to the goroutine that calls Round.
	receivers map[int]*uplink.Socket // by uplink
	lastPeer  string
	samplers  map[uplink.Lane]*uplink.Socket

	mu           sync.Mutex
	sender       *uplink.Socket
	reachability map[string]*diagnosis.Reachability // by network
}

func newPeerTest() *PeerTest {
	t := &PeerTest{clock: fencing.Boot, receivers: map[int]*uplink.Socket{}, samplers: map[uplink.Lane]*uplink.Socket{}, reachability: map[string]*diagnosis.Reachability{}}
	t.networks.Store(new(map[string]testedNetwork))
	t.results.Store(new(map[string]map[string]diagnosis.Reach))
	return t
}

// Results returns the last results by network and peer. Callers must not modify them.
func (t *PeerTest) Results() map[string]map[string]diagnosis.Reach { return *t.results.Load() }

// Answer sends the test frames that a peer asks for.
func (t *PeerTest) Answer(peer string, q FrameRequest) (FrameReply, error) {
	networks, reply := *t.networks.Load(), FrameReply{}
	if networks == nil {
		return nil, errors.New("this host has not checked its networks yet")
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, wanted := range q {
		n, tested := networks[name]
		if !tested || slices.Equal(wanted.To, n.path.MAC) { // two daemons on one machine
			continue
		}
		if t.sender == nil || t.reachability[name] == nil {
			return nil, errors.New("this host is not ready to send test frames")
		}
		if err := t.sender.Send(n.path, wanted.To, wanted.Token); err != nil {
			return nil, err
		}
		reply[name] = t.reachability[name].Reception(peer)
	}
	return reply, nil
}

// exchange is one round's call to a peer.
type exchange struct {
	peer    string
	request FrameRequest
	reply   FrameReply
	err     error
}

// Round tests each network once. It always calls wait, which gives the frames time to arrive.
func (t *PeerTest) Round(ctx context.Context, ask AskPeer, wait func()) error {
	networks := *t.networks.Load()
	ports, suspects, err := t.prepare(networks)
	err = errors.Join(err, syncSockets(t.receivers, ports, uplink.OpenReceiver), syncSockets(t.samplers, suspects, uplink.OpenSampler))
	began, exchanges := t.clock(), t.plan(networks)
	var wg sync.WaitGroup
	for _, e := range exchanges {
		wg.Go(func() { e.reply, e.err = ask(ctx, e.peer, e.request) })
	}
	wg.Wait()
	wait()
	if ctx.Err() != nil {
		return err
	}
	traffic := map[uplink.Lane]bool{}
	for lane, s := range t.samplers {
		traffic[lane] = s.Received()
	}
	arrived, complete := map[uplink.Frame]bool{}, map[int]bool{}
	for port, s := range t.receivers {
		var frames []uplink.Frame
		frames, complete[port] = s.Drain()
		for _, f := range frames {
			arrived[f] = true
		}
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	now, results := t.clock(), map[string]map[string]diagnosis.Reach{}
	for name, n := range networks {
		if slices.ContainsFunc(n.path.In, func(l uplink.Lane) bool { return t.samplers[l] == nil }) {
			t.reachability[name].NotListening()
		} else {
			t.reachability[name].Listened(now-began, slices.ContainsFunc(n.path.In, func(l uplink.Lane) bool { return traffic[l] }))
		}
		for _, e := range exchanges {
			if _, asked := e.request[name]; asked {
				t.reachability[name].Record(now, e.peer, e.outcome(name, n.path, arrived, complete), e.reply[name])
			}
		}
		results[name] = t.reachability[name].Results()
	}
	t.results.Store(&results)
	return err
}

func (e *exchange) outcome(network string, path uplink.Path, arrived map[uplink.Frame]bool, complete map[int]bool) diagnosis.Outcome {
	switch _, sent := e.reply[network]; {
	case e.err != nil:
		return diagnosis.Inconclusive
	case !sent:
		return diagnosis.NotSent
	case slices.ContainsFunc(path.In, func(l uplink.Lane) bool { return arrived[uplink.Frame{Lane: l, Token: e.request[network].Token}] }):
		return diagnosis.FrameArrived
	case slices.ContainsFunc(path.In, func(l uplink.Lane) bool { return !complete[l.Port] }):
		return diagnosis.Inconclusive
	}
	return diagnosis.FrameLost
}

// prepare updates the sender and the reachability state for networks. It returns their uplinks, and the lanes of those
// that lose test frames.
func (t *PeerTest) prepare(networks map[string]testedNetwork) (ports []int, suspects []uplink.Lane, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sender == nil && len(networks) > 0 {
		t.sender, err = uplink.OpenSender()
	}
	maps.DeleteFunc(t.reachability, func(name string, _ *diagnosis.Reachability) bool { return networks[name].peers == nil })
	for _, name := range slices.Sorted(maps.Keys(networks)) { // so that both hosts sample the same ones
		n := networks[name]
		if t.reachability[name] == nil {
			t.reachability[name] = &diagnosis.Reachability{Untagged: n.untagged}
		}
		if t.reachability[name].SetPeers(t.clock(), n.peers); t.reachability[name].Suspect() && len(suspects) < maxSamplers {
			suspects = append(suspects, n.path.In...)
		}
		for _, lane := range n.path.In {
			ports = append(ports, lane.Port)
		}
	}
	return ports, suspects, err
}

// syncSockets opens the wanted sockets and closes the others.
func syncSockets[K comparable](sockets map[K]*uplink.Socket, wanted []K, open func(K) (*uplink.Socket, error)) error {
	for key, s := range sockets {
		if !slices.Contains(wanted, key) {
			s.Close()
			delete(sockets, key)
		}
	}
	for _, key := range wanted {
		if sockets[key] == nil {
			s, err := open(key)
			if err != nil {
				return err
			}
			sockets[key] = s
		}
	}
	return nil
}

// plan builds the requests for the peers whose turn it is.
func (t *PeerTest) plan(networks map[string]testedNetwork) (exchanges []*exchange) {
	shared := map[string][]string{}
	for name, n := range networks {
		for _, peer := range n.peers {
			shared[peer] = append(shared[peer], name)
		}
	}
	peers := slices.Sorted(maps.Keys(shared))
	next := max(0, slices.IndexFunc(peers, func(peer string) bool { return peer > t.lastPeer }))
	for i := range min(len(peers), peersPerRound) {
		t.lastPeer = peers[(next+i)%len(peers)]
		e := &exchange{peer: t.lastPeer, request: FrameRequest{}}
		for _, name := range shared[e.peer] {
			var token [8]byte
			rand.Read(token[:])
			e.request[name] = WantedFrame{networks[name].path.MAC, uplink.Token(binary.BigEndian.Uint64(token[:]))}
		}
		exchanges = append(exchanges, e)
	}
	return exchanges
}

// Close releases the sockets after the last round.
func (t *PeerTest) Close() {
	_, _ = syncSockets(t.receivers, nil, nil), syncSockets(t.samplers, nil, nil) // only opening fails
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sender != nil {
		t.sender.Close()
		t.sender = nil
	}
}
