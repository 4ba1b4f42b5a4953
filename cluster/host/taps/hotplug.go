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
	if err := prepareTap(name, cfg.Bridge(n.Bridge), n, pairs); err != nil {
		return nil, err
	}
	link, err := netlink.LinkByName(name)
	tap, ok := link.(*netlink.Tuntap)
	if !ok {
		return nil, errors.Join(fmt.Errorf("%s is not a tap", name), err)
	}
	flags := uint16(unix.IFF_TAP|unix.IFF_NO_PI|unix.IFF_VNET_HDR) | uint16(tap.Flags&netlink.TUNTAP_MULTI_QUEUE)
	for range pairs {
		f, err := openQueue(name, flags)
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

func openQueue(name string, flags uint16) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	request.SetUint16(flags)
	if err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err == nil {
		err = unix.IoctlSetPointerInt(fd, unix.TUNSETVNETHDRSZ, frameHeader)
	}
	if err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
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
