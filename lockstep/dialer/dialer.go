// Package dialer connects to the peer over the links between the two hosts, and probes which links work.
// lockstep/multipath chooses the link.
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

// Route is one link to a peer.
type Route struct {
	ProcessID raftstate.ProcessID
	Link      int    // index, in the configured order
	Address   string // host:port of the peer's checkpoint stream on that link
	Small     bool   // use small packets, because the link drops full-size ones
}

// ErrBlackhole is returned by Config.Dial if a connection is established, but nothing larger than its first packets
// arrives.
var ErrBlackhole = errors.New("the connection is established, but nothing arrives")

// MTUAdvice tells the operator what to check when only small packets arrive.
const MTUAdvice = "full-size packets are dropped: a switch, tunnel or interface on the path probably has a smaller MTU than this host's interface"

// Config holds the dependencies of a Dialer.
type Config struct {
	Self raftstate.ProcessID
	// Dial opens an authenticated connection to a peer.
	Dial func(ctx context.Context, r Route) (net.Conn, error)
	// Ready returns an unused connection that the peer has opened, and its link, or nil if there is none. Ready may be
	// nil.
	Ready     func(raftstate.ProcessID) (conn net.Conn, link int)
	Heartbeat time.Duration // between two probes
	Silence   time.Duration // after which a link counts as down
	Now       func() time.Duration
	// Lock guards the Dialer and its links. Call, Preconnect and the probes acquire it. Callers of other methods hold
	// it, except for Wait.
	Lock sync.Locker
}

// Dialer connects to one peer at a time.
type Dialer struct {
	cfg  Config
	ctx  context.Context // of the probes
	work sync.WaitGroup

	peer       ipc.Peer
	links      *multipath.Set     // nil until there has been a peer
	stopProbes context.CancelFunc // nil if no probes run
	kept       *Call
	expected   raftstate.ProcessID // a peer that may have preconnected for the next Call; zero if none
	lastWatch  time.Duration
}

// Call is a connection to the peer over one of its links.
type Call struct {
	Conn  net.Conn
	Links *multipath.Set
	Link  int
}

// New returns a Dialer without a peer. Its probes run until ctx ends.
func New(ctx context.Context, cfg Config) *Dialer { return &Dialer{cfg: cfg, ctx: ctx} }

// Wait returns when the probes have ended.
func (c *Dialer) Wait() { c.work.Wait() }

// Peer returns the peer. Its ProcessID is zero if there is none.
func (c *Dialer) Peer() ipc.Peer { return c.peer }

// Links returns the links to the peer, or nil if there has never been one.
func (c *Dialer) Links() *multipath.Set { return c.links }

// SetPeer sets the peer, and reports whether its identity or addresses changed. In that case the state of the links is
// reset.
func (c *Dialer) SetPeer(p ipc.Peer) (changed bool) {
	if c.peer.Same(p) {
		c.peer = p // its other fields may have changed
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

// Call connects to the peer over the best link, or returns the connection that was passed to Keep.
func (c *Dialer) Call(ctx context.Context, p ipc.Peer) (*Call, error) {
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
	preconnect := c.expected == p.ProcessID && c.cfg.Ready != nil
	c.expected = raftstate.ProcessID{}
	c.cfg.Lock.Unlock()
	if preconnect {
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

// Expect records that a peer may have preconnected for the next Call. Later calls don't use such a connection, because
// its link may have failed since.
func (c *Dialer) Expect(p raftstate.ProcessID) { c.expected = p }

// Preconnect opens a connection over a link for later use. A failure does not count against the link.
func (c *Dialer) Preconnect(ctx context.Context, over int) (net.Conn, raftstate.ProcessID, error) {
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

// failed records a failed call against its link, unless this process was stalled after the call began.
func (c *Dialer) failed(set *multipath.Set, i int, began time.Duration, err error) {
	c.cfg.Lock.Lock()
	defer c.cfg.Lock.Unlock()
	now := c.cfg.Now()
	if set.Awake(now) > began {
		return
	}
	set.Failed(i, now, err.Error())
	if errors.Is(err, ErrBlackhole) && !set.Small(i, now) {
		set.MarkNarrow(i, now)
	}
}

// Keep makes the next Call return this connection.
func (c *Dialer) Keep(call *Call) {
	c.Drop()
	c.kept = call
}

// Drop closes the connection that was passed to Keep, if it is still unused.
func (c *Dialer) Drop() {
	if c.kept != nil {
		go c.kept.Conn.Close()
		c.kept = nil
	}
}

// Watch is called on each heartbeat of the guest's process, and keeps probes running if there are several links. The
// failure of a single link is indistinguishable from that of the peer.
func (c *Dialer) Watch(now time.Duration) {
	c.lastWatch = now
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

// Changes returns the links whose condition has changed, for logging. It returns nothing if there is only one link.
func (c *Dialer) Changes(now time.Duration) (changes []ipc.Link) {
	if c.links == nil || c.links.Len() == 1 {
		return nil
	}
	for i, address := range c.peer.Addresses() {
		if l, changed := c.links.Changed(i, now); changed {
			changes = append(changes, describe(address, l))
		}
	}
	return changes
}

// States returns the state of each link to the peer.
func (c *Dialer) States(now time.Duration) (all []ipc.Link) {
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
		out.Detail = MTUAdvice
	}
	return out
}
