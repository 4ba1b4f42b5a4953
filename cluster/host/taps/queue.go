package taps

import (
	"errors"
	"os"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// IsMultiQueue reports whether a link is a tap that several processes can open. That of a process from an earlier
// version may not be.
func IsMultiQueue(l netlink.Link) bool {
	tap, ok := l.(*netlink.Tuntap)
	return ok && tap.Flags&netlink.TUNTAP_MULTI_QUEUE != 0
}

// OpenIdleQueue opens a detached queue of a multi-queue tap, which receives no frames. While it is open the tap has a
// carrier, and its port forwards. Frames that are steered to the queue before it is detached are lost.
func OpenIdleQueue(name string, index int) (*os.File, error) {
	queue, err := openQueue(name, func(fd int, request *unix.Ifreq) error {
		request.SetUint16(unix.IFF_DETACH_QUEUE)
		return unix.IoctlIfreq(fd, unix.TUNSETQUEUE, request)
	})
	if err != nil {
		return nil, err
	}
	if l, err := netlink.LinkByName(name); err != nil || l.Attrs().Index != index {
		// Opening has recreated it, and it disappears on Close.
		return nil, errors.Join(errors.New("it has just been deleted"), err, queue.Close())
	}
	return queue, nil
}

// openQueue opens a queue of a multi-queue tap, with the flags that the guest's process uses, and configures it.
func openQueue(name string, configure func(fd int, request *unix.Ifreq) error) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR | unix.IFF_MULTI_QUEUE)
	if err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err == nil {
		err = configure(fd, request)
	}
	if err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}
