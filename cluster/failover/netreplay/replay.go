package netreplay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// replay injects a NIC's frames, and returns their number.
func (b *Buffer) replay(ctx context.Context, n nic, ports map[portID]*port, gap ipc.Gap) (count int, err error) {
	if len(ports) == 0 {
		return 0, nil
	}
	tap, err := netlink.LinkByName(n.tap)
	if err != nil {
		return 0, fmt.Errorf("find the tap %s: %w", n.tap, err)
	}
	fdb, err := awaitLearned(ctx, tap.Attrs(), n.mac)
	if err != nil {
		return 0, err
	}
	for id, p := range ports {
		if id.bridge != tap.Attrs().MasterIndex {
			continue
		}
		frames := slices.DeleteFunc(p.take(n.mac), func(f frame) bool {
			// The sender may have moved too, and the bridge must not learn its old port again.
			on := fdb[f.source()]
			return !f.missed(gap) || len(on) > 0 && !slices.Contains(on, id.index)
		})
		if len(frames) > 0 {
			count, err = count+len(frames), errors.Join(err, b.injector.inject(id.index, frames))
		}
	}
	return count, err
}

// awaitLearned waits until the bridge forwards an address to a tap, which follows the guest's announcement. It returns
// the ports of all addresses.
func awaitLearned(ctx context.Context, tap *netlink.LinkAttrs, mac address) (map[address][]int, error) {
	ctx, cancel := context.WithTimeout(ctx, maxAge)
	defer cancel()
	for pause := time.Millisecond; ; pause += pause / 4 {
		entries, err := netlink.NeighList(0, unix.AF_BRIDGE)
		if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
			return nil, fmt.Errorf("read the forwarding database: %w", err)
		}
		fdb := map[address][]int{}
		for _, e := range entries {
			if e.MasterIndex == tap.MasterIndex && len(e.HardwareAddr) == len(mac) {
				fdb[address(e.HardwareAddr)] = append(fdb[address(e.HardwareAddr)], e.LinkIndex)
			}
		}
		if slices.Contains(fdb[mac], tap.Index) {
			return fdb, nil
		}
		if !throttle.Sleep(ctx, pause) {
			return nil, fmt.Errorf("the bridge has not learned the guest's address on %s: %w", tap.Name, ctx.Err())
		}
	}
}
