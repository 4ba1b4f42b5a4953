// Package tap opens Linux tap interfaces with non-blocking queues that carry virtio-net headers. It checks the kernel's
// offloads when a tap is opened, so that a missing one is not first discovered at a failover.
package tap

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

const device = "/dev/net/tun"

// headerBytes is the size of the header before each frame: struct virtio_net_hdr_v1.
const headerBytes = 12

// MaxQueues is the largest number of queues supported here. The kernel's limit is 256.
const MaxQueues = 16

// Offload is a set of frame offloads: work that one side of a tap leaves to the other (the kernel's
// include/uapi/linux/if_tun.h, TUN_F_*).
type Offload uint32

const (
	Checksum Offload = 1 << iota // frames with a partial checksum
	TSO4                         // unsegmented TCP over IPv4; needs Checksum, as do all below
	TSO6                         // the same over IPv6
	ECN                          // the same with the CWR flag
	UFO                          // unfragmented UDP
	USO4                         // unsegmented UDP over IPv4; needs Linux 6.2
	USO6                         // the same over IPv6
)

// BaselineOffloads are supported by every kernel that Pollux runs on (Linux 5.7 and later).
const BaselineOffloads = Checksum | TSO4 | TSO6 | ECN | UFO

// Options configures how a tap is opened. Both hosts of a guest use the same options.
type Options struct {
	// Queues is the number of queues; 0 means 1. Whether an interface is multi-queue is fixed when it is created.
	Queues int
	// USO requires UDP segmentation offload. Opening fails if the kernel lacks it.
	USO bool
}

// Tap is an open tap interface. Its methods are not safe for concurrent use.
type Tap struct {
	name     string
	files    []*os.File
	attached int // number of attached queues
	offloads Offload
}

// Open opens the named tap interface, creating it if necessary (the Linux kernel's
// Documentation/networking/tuntap.rst). Each read or write of a queue is one Ethernet frame after a struct
// virtio_net_hdr_v1, whose last two bytes are unused. Initially all queues are attached and all offloads are off.
//
// The files are non-blocking. They are not registered with the Go runtime's poller, so that frames don't wake it: the
// reader must poll them itself.
func Open(name string, o Options) (*Tap, error) {
	queues := max(o.Queues, 1)
	if queues > MaxQueues {
		return nil, fmt.Errorf("tap %q: %d queues: at most %d are possible", name, queues, MaxQueues)
	}
	// The kernel would choose a name of its own for an empty one and for a pattern like tap%d.
	request, err := unix.NewIfreq(name)
	if err != nil || name == "" || strings.ContainsAny(name, "%/:\x00 \t\n") {
		return nil, fmt.Errorf("tap %q: a name has 1 to %d bytes, and no blank, slash, colon or percent sign", name, unix.IFNAMSIZ-1)
	}
	t := &Tap{name: name}
	flags := uint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	if queues > 1 {
		flags |= unix.IFF_MULTI_QUEUE
	}
	for i := 0; i < queues && err == nil; i++ {
		err = t.attach(request, flags)
		if queues == 1 && errors.Is(err, unix.EINVAL) {
			err = t.attach(request, flags|unix.IFF_MULTI_QUEUE) // one queue of a multi-queue interface
		}
		if errors.Is(err, unix.EINVAL) {
			what := "is not a tap"
			if queues > 1 {
				what = "is not a multi-queue tap: create it with multi_queue, or give its NIC one queue"
			}
			err = fmt.Errorf("%w: an interface of that name exists and %s", err, what)
		}
	}
	if err == nil {
		err = t.prepare(o)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("tap %q: %w", name, err), t.Close())
	}
	return t, nil
}

// attach opens one more queue.
func (t *Tap) attach(request *unix.Ifreq, flags uint16) error {
	fd, err := unix.Open(device, unix.O_RDWR|unix.O_CLOEXEC, 0)
	switch {
	case errors.Is(err, unix.EACCES), errors.Is(err, unix.EPERM):
		return fmt.Errorf("open %s: %w: it takes root or CAP_NET_ADMIN", device, err)
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENODEV):
		return fmt.Errorf("open %s: %w: load the kernel module tun", device, err)
	case err != nil:
		return fmt.Errorf("open %s: %w", device, err)
	}
	request.SetUint16(flags)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		unix.Close(fd)
		switch {
		case errors.Is(err, unix.EPERM):
			return fmt.Errorf("%w: it takes CAP_NET_ADMIN, or a tap that belongs to this user", err)
		case errors.Is(err, unix.EBUSY), errors.Is(err, unix.E2BIG):
			return fmt.Errorf("%w: another process has it open; a tap serves one machine", err)
		}
		return err
	}
	return t.addQueue(fd)
}

// Adopt returns a Tap for queues that another process has opened as Open does, with the header size already set. It
// always closes the given files.
func Adopt(name string, queues []*os.File, o Options) (_ *Tap, err error) {
	t := &Tap{name: name}
	for _, f := range queues {
		fd, failed := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 0)
		if failed == nil {
			failed = errors.Join(unix.SetNonblock(fd, false), t.addQueue(fd))
		}
		err = errors.Join(err, failed, f.Close())
	}
	if err == nil {
		err = t.tryOffloads(o)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("tap %q: %w", name, err), t.Close())
	}
	return t, nil
}

// addQueue adds a descriptor as the next queue.
func (t *Tap) addQueue(fd int) error {
	// Call os.NewFile first: it registers descriptors that are already non-blocking with the poller.
	f := os.NewFile(uintptr(fd), "tap "+t.name)
	if err := unix.SetNonblock(fd, true); err != nil {
		f.Close()
		return fmt.Errorf("make it non-blocking: %w", err)
	}
	t.files = append(t.files, f)
	t.attached++
	return nil
}

// prepare sets the header's size, and tries the offloads.
func (t *Tap) prepare(o Options) error {
	err := t.control(0, func(fd int) error { return unix.IoctlSetPointerInt(fd, unix.TUNSETVNETHDRSZ, headerBytes) })
	if err != nil {
		return fmt.Errorf("set the size of frame headers: %w", err)
	}
	return t.tryOffloads(o)
}

// tryOffloads detects missing kernel support now, rather than at a failover.
func (t *Tap) tryOffloads(o Options) error {
	if o.USO {
		if err := t.SetOffloads(BaselineOffloads | USO4 | USO6); err != nil {
			return fmt.Errorf("this host's kernel has no segmentation offload for UDP (it takes Linux 6.2): create the guest's NIC without uso, or use a newer kernel on every host of the guest: %w", err)
		}
	} else if err := t.SetOffloads(BaselineOffloads); err != nil {
		return fmt.Errorf("%w: this host's kernel is older than Pollux needs", err)
	}
	return t.SetOffloads(0)
}

func (t *Tap) control(queue int, fn func(fd int) error) error {
	raw, err := t.files[queue].SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) { failed = fn(int(fd)) })
	return errors.Join(err, failed)
}

// Files returns the queues. The Tap owns them, and Close closes them.
func (t *Tap) Files() []*os.File { return t.files }

// SetOffloads sets the offloads that frames read from now on may use. Frames that are already queued may use the
// previous ones. Written frames may always use any offload.
func (t *Tap) SetOffloads(o Offload) error {
	if o == t.offloads {
		return nil
	}
	if err := t.control(0, func(fd int) error { return unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, int(o)) }); err != nil {
		return fmt.Errorf("set the offloads %#x of the tap %q: %w", uint32(o), t.name, err)
	}
	t.offloads = o
	return nil
}

// SetQueues attaches the first n queues (at least one) and detaches the others, which then receive no frames. Frames
// waiting in a queue are lost when it is detached.
func (t *Tap) SetQueues(n int) error {
	if n < 1 || n > len(t.files) {
		return fmt.Errorf("use %d queues of the tap %q: it has %d", n, t.name, len(t.files))
	}
	for t.attached != n {
		queue, flags := t.attached, uint16(unix.IFF_ATTACH_QUEUE)
		if t.attached > n {
			queue, flags = t.attached-1, unix.IFF_DETACH_QUEUE
		}
		request, err := unix.NewIfreq(t.name)
		if err != nil {
			return fmt.Errorf("tap %q: %w", t.name, err)
		}
		request.SetUint16(flags)
		if err := t.control(queue, func(fd int) error { return unix.IoctlIfreq(fd, unix.TUNSETQUEUE, request) }); err != nil {
			return fmt.Errorf("use %d queues of the tap %q: %w", n, t.name, err)
		}
		if t.attached > n {
			t.attached--
		} else {
			t.attached++
		}
	}
	return nil
}

// Close closes the tap. An interface that is not persistent goes away with it.
func (t *Tap) Close() error {
	var err error
	for _, f := range t.files {
		err = errors.Join(err, f.Close())
	}
	return err
}
