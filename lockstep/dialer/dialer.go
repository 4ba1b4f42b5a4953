// Package dialer makes connections to the peer over the links between the two hosts, and finds out by probes which links work. Which link is taken is
// decided in lockstep/multipath.
package dialer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/multipath"
)

// Route is one way to a peer.
type Route struct {
	ProcessID raftstate.ProcessID
	Link      int    // from 0, in the operator's order
	Address   string // host:port of its checkpoint stream there
	Small     bool   // packets must be small: full ones vanish there
}

// ErrMute is what Config.Dial returns where a connection is made, and then nothing larger than its first packets arrives.
var ErrMute = errors.New("the connection is established, but nothing arrives")

// Vanished is what an operator should look at when only small packets arrive.
const Vanished = "full-size packets are dropped: a switch, tunnel or interface on the path probably has a smaller MTU than this host's interface"

// Config is what a Caller is made of.
type Config struct {
	Self raftstate.ProcessID
	// Dial opens an authenticated connection to a peer.
	Dial func(ctx context.Context, r Route) (net.Conn, error)
	// Ready returns a connection that a peer has made, on which nobody has spoken, and its link; nil: there is none. It may be nil itself.
	Ready     func(raftstate.ProcessID) (conn net.Conn, link int)
	Heartbeat time.Duration // between two probes
	Silence   time.Duration // after which a link counts as down
	Now       func() time.Duration
	// Lock guards the Caller and its links. Call and the probes take it; whoever calls another method holds it, except for Wait.
	Lock sync.Locker
}

// Caller calls one peer at a time.
type Caller struct {
	cfg  Config
	ctx  context.Context // of the probes
	work sync.WaitGroup  // they

	peer       ipc.Peer
	links      *multipath.Set     // to the peer; nil: there has been none
	stopProbes context.CancelFunc // nil: no probes run
	kept       *Call
	ahead      raftstate.ProcessID // it may have made a connection for the first call to it; nobody: none is looked for
	pulse      time.Duration       // the newest Watch
}

// Call is a connection to the peer over one of its links.
type Call struct {
	Conn  net.Conn
	Links *multipath.Set
	Link  int
}

// New makes a Caller that has no peer yet. It sends probes until ctx ends.
func New(ctx context.Context, cfg Config) *Caller { return &Caller{cfg: cfg, ctx: ctx} }

// Wait returns when the probes have ended.
func (c *Caller) Wait() { c.work.Wait() }

// Peer is the peer; a zero ProcessID: there is none.
func (c *Caller) Peer() ipc.Peer { return c.peer }

// Links are the links to the peer; nil: there has been none.
func (c *Caller) Links() *multipath.Set { return c.links }

// SetPeer names the peer, and reports whether it is another one or has other addresses. Then nothing is known of its links.
func (c *Caller) SetPeer(p ipc.Peer) (changed bool) {
	if c.peer.Same(p) {
		c.peer = p // with what is said of it
		return false
	}
	c.peer = p
	c.links = multipath.New(len(p.Addresses()), c.cfg.Silence)
	c.links.Awake(c.cfg.Now())
	if c.stopProbes != nil {
		c.stopProbes()
		c.stopProbes = nil
	}
	c.Drop()
	return true
}

// Call calls the peer over the link that is best now, or returns the connection that Keep was given.
func (c *Caller) Call(ctx context.Context, p ipc.Peer) (*Call, error) {
	c.cfg.Lock.Lock()
	if !c.peer.Same(p) {
		c.cfg.Lock.Unlock()
		return nil, errors.New("the replica has changed")
	}
	if kept := c.kept; kept != nil {
		c.kept = nil
		c.cfg.Lock.Unlock()
		return kept, nil
	}
	set, now := c.links, c.cfg.Now()
	r := route(p, set, set.Pick(now), now)
	ahead := c.ahead == p.ProcessID && c.cfg.Ready != nil
	c.ahead = raftstate.ProcessID{}
	c.cfg.Lock.Unlock()
	if ahead {
		switch conn, i := c.cfg.Ready(p.ProcessID); {
		case conn == nil:
		case i < set.Len():
			return &Call{conn, set, i}, nil
		default: // over a link that this host does not know
			conn.Close()
		}
	}
	conn, err := c.cfg.Dial(ctx, r)
	if err != nil {
		c.failed(set, r.Link, now, err)
		return nil, fmt.Errorf("connect to the replica at %s: %w", r.Address, err)
	}
	return &Call{conn, set, r.Link}, nil
}

// Expect says that a peer may have made a connection for the first call to it. No other call takes one: it may be on a link that has failed since.
func (c *Caller) Expect(p raftstate.ProcessID) { c.ahead = p }

// Ahead makes a connection to the peer over a link, for later. Its failure says nothing of the link.
func (c *Caller) Ahead(ctx context.Context, over int) (net.Conn, raftstate.ProcessID, error) {
	c.cfg.Lock.Lock()
	p := c.peer
	if p.ProcessID.IsZero() || over >= c.links.Len() {
		c.cfg.Lock.Unlock()
		return nil, p.ProcessID, errors.New("the replica has changed")
	}
	r := route(p, c.links, over, c.cfg.Now())
	c.cfg.Lock.Unlock()
	conn, err := c.cfg.Dial(ctx, r)
	return conn, p.ProcessID, err
}

func route(p ipc.Peer, set *multipath.Set, i int, now time.Duration) Route {
	return Route{ProcessID: p.ProcessID, Link: i, Address: p.Addresses()[i], Small: set.Small(i, now)}
}

// failed notes what a failed call says about its link. It says nothing if this process stood still after the call had begun.
func (c *Caller) failed(set *multipath.Set, i int, began time.Duration, err error) {
	c.cfg.Lock.Lock()
	defer c.cfg.Lock.Unlock()
	now := c.cfg.Now()
	if set.Awake(now) > began {
		return
	}
	set.Failed(i, now, err.Error())
	if errors.Is(err, ErrMute) && !set.Small(i, now) {
		set.Vanish(i, now)
	}
}

// Keep has the next Call return this connection.
func (c *Caller) Keep(call *Call) {
	c.Drop()
	c.kept = call
}

// Drop ends the connection that Keep was given, if nobody has taken it.
func (c *Caller) Drop() {
	if c.kept != nil {
		go c.kept.Conn.Close()
		c.kept = nil
	}
}

// Watch is called with every pulse of the guest's process, and keeps probes running where there are several links. The end of a single link looks the
// same as the end of the peer.
func (c *Caller) Watch(now time.Duration) {
	c.pulse = now
	if c.links == nil {
		return
	}
	c.links.Awake(now)
	n := c.links.Len()
	if n == 1 || c.stopProbes != nil {
		return
	}
	ctx, stop := context.WithCancel(c.ctx)
	c.stopProbes = stop
	set, peer := c.links, c.peer
	for i := range n {
		c.work.Go(func() { c.probeLink(ctx, set, i, peer) })
	}
}

// News are the links whose condition has changed, for people. Of a single link there is none.
func (c *Caller) News(now time.Duration) (news []ipc.Link) {
	if c.links == nil || c.links.Len() == 1 {
		return nil
	}
	for i, address := range c.peer.Addresses() {
		if l, changed := c.links.News(i, now); changed {
			news = append(news, describe(address, l))
		}
	}
	return news
}

// States tells of all links to the peer.
func (c *Caller) States(now time.Duration) (all []ipc.Link) {
	if c.links == nil || c.peer.ProcessID.IsZero() {
		return nil
	}
	for i, address := range c.peer.Addresses() {
		all = append(all, describe(address, c.links.State(i, now)))
	}
	return all
}

func describe(address string, l multipath.Link) ipc.Link {
	out := ipc.Link{Address: address, Used: l.Used, State: string(l.Condition), RTTUs: float64(l.RTT) / float64(time.Microsecond), Detail: l.Why}
	if l.Condition == multipath.Narrow {
		out.Detail = Vanished
	}
	return out
}
