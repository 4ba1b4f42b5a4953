// Package netreplay saves the frames that a guest misses in a failover or switchover, and delivers them when it runs on
// its new host. They are only input, so nothing here affects which host may send.
//
// While the previous primary's host is up, the switches send the frames there until they have learned the new port. A
// packet socket on each tap of a protected guest keeps the newest ones, whatever becomes of the guest's process. The
// new primary's host fetches those that were not forwarded on the stream, and queues them in its own tap (peer.go).
//
// Once the primary's port is down, a switch floods them. The replica's bridge drops them, because it has learned the
// guest's address on its uplink. So a packet socket on each bridge port keeps copies. After the failover they are
// received on the same port again, where tc, netfilter and the bridge treat them like any other frame (replay.go).
//
// The bridge and its ports are not reconfigured, and nothing outlives the daemon. Everything that takes the kernel's
// RTNL lock is prepared beforehand, except for replaying what other guests on this host have sent.
package netreplay

import (
	"context"
	"iter"
	"net"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// refreshInterval is how often the bridges are checked for new ports.
	refreshInterval = time.Second
	// decisionTime is how old, besides the time to detect a failure, the frames that a failover needs may be when this
	// host learns of it.
	decisionTime = 300 * time.Millisecond
)

type address [6]byte

func (a address) isGroup() bool { return a[0]&1 != 0 }

// nic is a guest's NIC. It is zero if its cable is pulled.
type nic struct {
	tap, bridge string
	mac         address
}

// wanted is a NIC with the places where its frames are captured.
type wanted struct {
	nic
	captureTap, capturePorts bool
}

// guest is a guest that runs or is replicated here, or was until recently.
type guest struct {
	nics    []nic
	primary bool   // it runs here
	peer    string // its other host when it was last protected
	// Its taps and bridge ports are captured until these times, which extend past a failover.
	tapsUntil, portsUntil time.Duration
	replayed              raftstate.Term // the primary term of the last Replay
}

// Buffer captures frames for all guests of a host.
type Buffer struct {
	cfg     *config.Config
	log     *zap.Logger
	ask     AskFunc
	wake    chan struct{}
	shared  injector // for the ports of guests
	fdb     fdb
	workers sync.WaitGroup

	mu     sync.Mutex // never held during a system call
	guests map[string]guest
	// primaryTaps names the taps of the guests that run here. It is replaced, never modified.
	primaryTaps map[string]bool
	captures
}

// New returns a Buffer that captures nothing until Run.
func New(cfg *config.Config, log *zap.Logger, ask AskFunc) *Buffer {
	return &Buffer{cfg: cfg, log: log, ask: ask, wake: make(chan struct{}, 1)}
}

// Refresh notifies Run that an assignment has changed. It does not block.
func (b *Buffer) Refresh() {
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

// Run follows the assignments of this host's guests until ctx ends.
func (b *Buffer) Run(ctx context.Context, guestsOf func(host string) iter.Seq[*raftstate.Assignment]) {
	defer b.close()
	b.workers.Go(func() { b.trimTaps(ctx) })
	var captured []wanted
	var due <-chan time.Time
	for logged := ""; ctx.Err() == nil; {
		// A promotion changes nothing on the new host, so this does not compete with the failover there.
		if nics := b.follow(guestsOf(b.cfg.Name), fencing.Boot()); !slices.Equal(nics, captured) || due == nil {
			if err := b.capture(nics); err != nil && err.Error() != logged {
				logged = err.Error()
				b.log.Warn("clients will have to retransmit requests sent during a failover", zap.Error(err))
			}
			if captured = nics; len(nics) > 0 {
				due = time.After(refreshInterval)
			}
		}
		select {
		case <-ctx.Done():
		case <-b.wake:
		case <-due:
			due = nil
		}
	}
}

// trimTaps keeps the taps' sockets from filling up, until ctx ends.
func (b *Buffer) trimTaps(ctx context.Context) {
	for interval := trimInterval; throttle.Sleep(ctx, interval); {
		b.mu.Lock()
		sockets, primary := b.tapSockets, b.primaryTaps
		b.mu.Unlock()
		if interval = trimInterval; len(sockets) == 0 {
			interval = refreshInterval
		}
		for tap, s := range sockets {
			age := maxAge
			if primary[tap] { // a failover reads all frames, so keep only those that it may need
				age = min(age, 2*b.cfg.Timeouts.Silence.D()+decisionTime)
			}
			if s.trim(age) {
				interval = readInterval
			}
		}
	}
}

func (b *Buffer) close() {
	b.mu.Lock()
	b.guests = nil
	b.mu.Unlock()
	_ = b.capture(nil) // only opening can fail
	b.workers.Wait()
}

// follow updates the guests, and returns their NICs. After a failover a guest stays until its frames are too old.
func (b *Buffer) follow(assignments iter.Seq[*raftstate.Assignment], now time.Duration) (nics []wanted) {
	all := slices.Collect(assignments)
	b.mu.Lock()
	defer b.mu.Unlock()
	next, primaryTaps := map[string]guest{}, map[string]bool{}
	for _, a := range all {
		g := b.guests[a.Guest]
		primary, replica := a.Primary.Host == b.cfg.Name, a.Replica.Host == b.cfg.Name
		if a.Runs() && g.primary && !primary && now < g.tapsUntil {
			g.portsUntil = now + maxAge // a slow switch may still send its frames here
		}
		switch g.primary = primary; {
		case a.Mode == raftstate.Protected && primary: // also if mirrored, because a switchover can follow at once
			g.peer, g.tapsUntil = a.Replica.Host, now+maxAge
		case a.Mode == raftstate.Protected && replica:
			if g.peer, g.tapsUntil = a.Primary.Host, now+maxAge; a.FaultTolerant() {
				g.portsUntil = now + maxAge
			}
		case a.Runs() && (primary || now < g.tapsUntil): // a tap is held from the start, because that loses frames later
		default:
			continue
		}
		g.nics = make([]nic, len(a.Spec.Nets))
		for i, n := range a.Spec.Nets {
			if mac, err := net.ParseMAC(n.MAC); err == nil && !n.Pulled {
				g.nics[i] = nic{taps.Name(a.Guest, i), b.cfg.Bridge(n.Bridge), address(mac)}
				primaryTaps[g.nics[i].tap] = primary
				nics = append(nics, wanted{g.nics[i], now < g.tapsUntil, now < g.portsUntil})
			}
		}
		next[a.Guest] = g
	}
	b.guests, b.primaryTaps = next, primaryTaps
	return nics
}
