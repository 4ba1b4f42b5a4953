package netreplay

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// fdbSocketBytes holds the notifications for about 5,000 addresses, as when a bridge forgets those of a port.
const fdbSocketBytes = 2 << 20

// fdb mirrors the forwarding databases of this host's bridges. It follows the kernel's notifications, because a query
// would wait for the RTNL lock.
type fdb struct {
	stop, stopped chan struct{} // nil while it is not following; only Run's goroutine uses them

	mu      sync.Mutex
	ports   map[station]map[int]int // interface indexes, by VLAN
	changed chan struct{}           // closed by the next update; nil if nothing waits
}

// station is an address on a bridge.
type station struct {
	bridge int
	mac    address
}

// follow subscribes to the notifications. After an overflow it starts again.
func (d *fdb) follow() error {
	if d.stop != nil {
		select {
		case <-d.stopped:
			d.close()
		default:
			return nil
		}
	}
	updates, stop, stopped := make(chan netlink.NeighUpdate), make(chan struct{}), make(chan struct{})
	if err := netlink.NeighSubscribeWithOptions(updates, stop, netlink.NeighSubscribeOptions{ListExisting: true, ReceiveBufferSize: fdbSocketBytes}); err != nil {
		close(stop)
		return fmt.Errorf("follow the forwarding database: %w", err)
	}
	d.stop, d.stopped = stop, stopped
	go func() {
		defer close(stopped)
		for u := range updates {
			if u.Family == unix.AF_BRIDGE && u.MasterIndex != 0 && len(u.HardwareAddr) == len(address{}) {
				d.update(u)
			}
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		d.ports = nil
	}()
	return nil
}

func (d *fdb) close() {
	if d.stop != nil {
		close(d.stop)
		<-d.stopped
		d.stop, d.stopped = nil, nil
	}
}

func (d *fdb) update(u netlink.NeighUpdate) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := station{u.MasterIndex, address(u.HardwareAddr)}
	if u.Type == unix.RTM_DELNEIGH {
		if delete(d.ports[s], u.Vlan); len(d.ports[s]) == 0 {
			delete(d.ports, s)
		}
		return
	}
	if d.ports == nil {
		d.ports = map[station]map[int]int{}
	}
	if d.ports[s] == nil {
		d.ports[s] = map[int]int{}
	}
	d.ports[s][u.Vlan] = u.LinkIndex
	if d.changed != nil {
		close(d.changed)
		d.changed = nil
	}
}

// portsOf returns the ports to which an address is forwarded, and a channel that is closed when any is learned.
func (d *fdb) portsOf(s station) ([]int, <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.changed == nil {
		d.changed = make(chan struct{})
	}
	return slices.Collect(maps.Values(d.ports[s])), d.changed
}

// await waits until a bridge forwards an address to a port.
func (d *fdb) await(ctx context.Context, port portID, mac address) error {
	for {
		on, changed := d.portsOf(station{port.bridge, mac})
		if slices.Contains(on, port.index) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
