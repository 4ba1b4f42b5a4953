package taps

import (
	"errors"
	"fmt"
	"os"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// frameHeader is the size of the header before each frame on a guest's tap: struct virtio_net_hdr_v1.
const frameHeader = 12

// Open creates the tap of a hot-plugged NIC and opens its queues, which the guest's confined process can't do itself.
func Open(cfg *config.Config, a raftstate.Assignment, number int, n raftstate.NetSpec) (queues []*os.File, err error) {
	name, pairs := Name(a.Guest, number), n.QueuePairs(a.Spec.CPUs)
	if err := prepareTap(name, cfg.Bridge(n.Bridge), n); err != nil {
		return nil, err
	}
	for range pairs {
		f, err := openQueue(name, func(fd int, _ *unix.Ifreq) error {
			return unix.IoctlSetPointerInt(fd, unix.TUNSETVNETHDRSZ, frameHeader)
		})
		if err != nil {
			for _, f := range queues {
				f.Close()
			}
			return nil, fmt.Errorf("open the tap %s: %w", name, err)
		}
		queues = append(queues, f)
	}
	return queues, nil
}

// RemoveFrom deletes a guest's taps for the NICs from number on.
func RemoveFrom(guest string, number int) error {
	var errs []error
	for i := number; i < raftstate.MaxNets; i++ {
		l, err := netlink.LinkByName(Name(guest, i))
		if errors.As(err, new(netlink.LinkNotFoundError)) {
			continue
		}
		if err == nil {
			err = netlink.LinkDel(l)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("remove the tap %s: %w", Name(guest, i), err))
		}
	}
	return errors.Join(errs...)
}
