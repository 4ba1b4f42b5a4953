package netreplay

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/fencing/uplink"
)

// captures are the open sockets, with all that a replay needs to know about interfaces. Its maps are replaced, never
// modified.
type captures struct {
	ports      map[portID]*port
	tapPorts   map[string]portID     // of the guests' taps, by name
	tapSockets map[string]*tapSocket // by name
	idleQueues map[int]*os.File      // by interface index
}

// capture opens what these NICs need, and closes everything else.
func (b *Buffer) capture(nics []wanted) (err error) {
	// The old host of a failover must be capturing before the announcement arrives, and listing the links is slow.
	old := b.captures
	filters := old.filters(nics)
	for id, p := range old.ports {
		_ = p.setFilter(filters[id.bridge]) // openPorts tries again
	}
	var links []netlink.Link
	if len(nics) > 0 {
		if links, err = uplink.Links(); err != nil {
			return err
		}
	}
	byName := map[string]netlink.Link{}
	for _, l := range links {
		byName[l.Attrs().Name] = l
	}
	next := captures{map[portID]*port{}, map[string]portID{}, map[string]*tapSocket{}, map[int]*os.File{}}
	for _, n := range nics {
		if tap := byName[n.tap]; tap != nil {
			if failed := next.openTap(old, tap, n.captureTap); failed != nil {
				err = errors.Join(err, fmt.Errorf("capture frames on %s: %w", n.tap, failed))
			}
		}
	}
	err = errors.Join(err, b.openPorts(old, next, links, next.filters(nics)))
	b.mu.Lock()
	b.captures = next
	b.mu.Unlock()
	// Closing waits for an RCU grace period or the RTNL lock.
	for id, p := range old.ports {
		if next.ports[id] != p {
			b.workers.Go(func() {
				if p.file.Close(); p.injector != &b.shared {
					p.injector.close()
				}
			})
		}
	}
	for name, s := range old.tapSockets {
		if next.tapSockets[name] != s {
			b.workers.Go(func() { s.file.Close() })
		}
	}
	for index, queue := range old.idleQueues {
		if next.idleQueues[index] != queue {
			b.workers.Go(func() { queue.Close() })
		}
	}
	return err
}

// filters returns the addresses to capture, by bridge. A bridge of a protected guest has an entry in either role, so
// that a failover only changes the filters of open ports.
func (c captures) filters(nics []wanted) map[int][]address {
	macs := map[int][]address{}
	for _, n := range nics {
		if bridge := c.tapPorts[n.tap].bridge; bridge != 0 && n.captureTap {
			filter := macs[bridge]
			if n.capturePorts {
				filter = append(filter, n.mac)
			}
			macs[bridge] = filter
		}
	}
	return macs
}

// openTap holds a queue of a guest's tap, so that the bridge still sends frames there when the guest's process has
// died. If capture is true it also captures them. It reuses what old has.
func (c captures) openTap(old captures, tap netlink.Link, capture bool) (err error) {
	a := tap.Attrs()
	c.tapPorts[a.Name] = portID{a.Index, a.MasterIndex}
	if queue := old.idleQueues[a.Index]; queue != nil {
		c.idleQueues[a.Index] = queue
	} else if taps.IsMultiQueue(tap) {
		if queue, err = taps.OpenIdleQueue(a.Name, a.Index); err == nil {
			c.idleQueues[a.Index] = queue
		}
	}
	if !capture {
		return err
	}
	if s := old.tapSockets[a.Name]; s != nil && old.tapPorts[a.Name].index == a.Index {
		c.tapSockets[a.Name] = s
		return err
	}
	s, failed := openTapSocket(a.Index)
	if failed == nil {
		c.tapSockets[a.Name] = s
	}
	return errors.Join(err, failed)
}

// openPorts adds to next the ports of the bridges in macs, which has the addresses to capture. It reuses what old has.
func (b *Buffer) openPorts(old, next captures, links []netlink.Link, macs map[int][]address) (err error) {
	if len(macs) == 0 {
		b.shared.close()
		b.fdb.close()
		return nil
	}
	if err := errors.Join(b.shared.open(links, 0), b.fdb.follow()); err != nil {
		return err
	}
	for _, l := range links {
		id := portID{l.Attrs().Index, l.Attrs().MasterIndex}
		if _, wanted := macs[id.bridge]; !wanted || !replayable(l) {
			continue
		}
		var failed error
		p := old.ports[id]
		if p != nil {
			p.expire(fencing.Boot())
			failed = p.setFilter(macs[id.bridge])
		} else if p, failed = openPort(id.index, macs[id.bridge]); failed == nil {
			// Guests share an injector, because there may be hundreds.
			if p.injector = new(injector); taps.IsMultiQueue(l) {
				p.injector = &b.shared
			}
			b.workers.Go(p.run)
		}
		if failed == nil {
			if next.ports[id] = p; p.injector != &b.shared {
				failed = p.injector.open(links, id.index)
			}
		}
		if failed != nil {
			err = errors.Join(err, fmt.Errorf("capture frames on %s: %w", l.Attrs().Name, failed))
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
