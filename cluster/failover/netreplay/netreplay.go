// Package netreplay saves the frames that reach a replica's host during a failover, and delivers them when the guest
// runs there.
//
// A switch floods a guest's frames once the primary's port is down. The replica's bridge drops them, because it has
// learned the guest's address on its uplink. So a packet socket on each bridge port keeps copies. After the failover
// they are received on the same port again, where tc, netfilter and the bridge treat them like any other frame. The
// bridge and its ports are not reconfigured, and nothing outlives the daemon.
package netreplay

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/fencing/uplink"
)

// refreshInterval is how often the bridges are checked for new ports.
const refreshInterval = time.Second

type address [6]byte

type nic struct {
	tap, bridge string
	mac         address
}

// guest is a guest whose frames are captured.
type guest struct {
	nics      []nic
	seen      time.Duration // when its replica was last here
	replaying bool
}

// Buffer captures frames for all replicas of a host.
type Buffer struct {
	cfg      *config.Config
	log      *zap.Logger
	wake     chan struct{}
	injector injector
	workers  sync.WaitGroup

	mu     sync.Mutex // never held during a system call
	guests map[string]*guest
	ports  map[portID]*port // replaced, never modified
}

// New returns a Buffer that captures nothing until Run.
func New(cfg *config.Config, log *zap.Logger) *Buffer {
	return &Buffer{cfg: cfg, log: log, wake: make(chan struct{}, 1)}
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
	var captured []nic
	var due <-chan time.Time
	for logged := ""; ctx.Err() == nil; {
		// A promotion changes no NIC, so it does not compete with the failover for the kernel's locks.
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

func (b *Buffer) close() {
	b.mu.Lock()
	b.guests = nil
	b.mu.Unlock()
	_ = b.capture(nil) // only opening can fail
	b.workers.Wait()
}

// follow updates the guests, and returns their NICs. A promoted replica stays until its frames are replayed or too old.
func (b *Buffer) follow(assignments iter.Seq[*raftstate.Assignment], now time.Duration) (nics []nic) {
	all := slices.Collect(assignments)
	b.mu.Lock()
	defer b.mu.Unlock()
	next := map[string]*guest{}
	for _, a := range all {
		g := b.guests[a.Guest]
		if a.ReportedMode() == raftstate.Protected && a.Replica.Host == b.cfg.Name {
			g = &guest{seen: now}
			for i, n := range a.Spec.Nets {
				if mac, err := net.ParseMAC(n.MAC); err == nil && !n.Pulled {
					g.nics = append(g.nics, nic{taps.Name(a.Guest, i), b.cfg.Bridge(n.Bridge), address(mac)})
				}
			}
		} else if g == nil || !a.Runs() || a.Primary.Host != b.cfg.Name || now-g.seen > maxAge {
			continue
		}
		next[a.Guest], nics = g, append(nics, g.nics...)
	}
	b.guests = next
	return nics
}

// capture opens the ports of these NICs' bridges, and closes all others.
func (b *Buffer) capture(nics []nic) (err error) {
	var links []netlink.Link
	if len(nics) == 0 {
		b.injector.close()
	} else if links, err = uplink.Links(); err != nil {
		return err
	} else if err = b.injector.open(links); err != nil {
		links = nil
	}
	macs := map[int][]address{} // by bridge
	for _, l := range links {
		for _, n := range nics {
			if a := l.Attrs(); a.Name == n.bridge {
				macs[a.Index] = append(macs[a.Index], n.mac)
			}
		}
	}
	old, next := b.ports, map[portID]*port{}
	for _, l := range links {
		id := portID{l.Attrs().Index, l.Attrs().MasterIndex}
		if len(macs[id.bridge]) == 0 || !replayable(l) {
			continue
		}
		var failed error
		p := old[id]
		if p != nil {
			p.expire(fencing.Boot())
			failed = p.setFilter(macs[id.bridge])
		} else if p, failed = openPort(id.index, macs[id.bridge]); failed == nil {
			b.workers.Go(p.run)
		}
		if failed != nil {
			err = errors.Join(err, fmt.Errorf("capture frames on %s: %w", l.Attrs().Name, failed))
			continue
		}
		next[id] = p
	}
	b.mu.Lock()
	b.ports = next
	b.mu.Unlock()
	for id, p := range old {
		if next[id] == nil {
			b.workers.Go(func() { p.file.Close() }) // each waits for an RCU grace period
		}
	}
	return err
}

// replayable excludes the daemon's own probes, and tunnels whose metadata selects the VLAN: a copy lacks it.
func replayable(l netlink.Link) bool {
	switch l := l.(type) {
	case *netlink.Vxlan:
		return !l.FlowBased
	case *netlink.Geneve:
		return !l.FlowBased
	case *netlink.Gretap:
		return !l.FlowBased
	}
	return !strings.HasPrefix(l.Attrs().Name, uplink.ProbePrefix)
}

// Replay delivers the frames of a gap to a guest that now runs here, at most once. It does not block.
func (b *Buffer) Replay(ctx context.Context, name string, gap ipc.Gap) {
	b.mu.Lock()
	defer b.mu.Unlock()
	g, ports := b.guests[name], b.ports
	if g == nil || g.replaying {
		return
	}
	g.replaying = true
	b.workers.Go(func() {
		var nics sync.WaitGroup
		for _, n := range g.nics {
			nics.Go(func() {
				if frames, err := b.replay(ctx, n, ports, gap); frames > 0 || err != nil {
					b.log.Info("replayed frames from the failover", zap.String("guest", name), zap.String("bridge", n.bridge), zap.Int("frames", frames), zap.Error(err))
				}
			})
		}
		nics.Wait()
		b.mu.Lock()
		maps.DeleteFunc(b.guests, func(_ string, other *guest) bool { return other == g }) // unless it is a replica again
		b.mu.Unlock()
		b.Refresh()
	})
}
