package netreplay

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/fencing/uplink"
)

// injectorPrefix begins the name of the tap through which frames are replayed.
const injectorPrefix = uplink.ProbePrefix + "replay"

const (
	// retryAfter keeps a kernel without the tc modules from getting a new tap every second.
	retryAfter = 10 * time.Minute

	ingressHandle = 0xffff << 16
)

// injector makes any interface receive frames. It is a tap on no bridge, whose tc filter redirects them. The kernel
// removes both with the file.
type injector struct {
	mu       sync.Mutex
	tap      *netlink.Tuntap // nil while closed
	target   int             // of the filter; 0 if there is none
	failure  error
	failedAt time.Time
}

// open creates the tap, unless it is among the links and up. Injecting into another interface than target, which may be
// 0, changes the filter and so waits for the RTNL lock.
func (j *injector) open(links []netlink.Link, target int) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.tap != nil && slices.ContainsFunc(links, func(l netlink.Link) bool { return l.Attrs().Index == j.tap.Index && l.Attrs().Flags&net.FlagUp != 0 }) {
		return nil
	}
	if j.failure != nil && time.Since(j.failedAt) < retryAfter {
		return j.failure
	}
	j.release()
	if err := j.create(target); err != nil {
		j.release()
		j.failure, j.failedAt = fmt.Errorf("create the replay tap, which needs the kernel modules sch_ingress, cls_u32 and act_mirred: %w", err), time.Now()
		return j.failure
	}
	return nil
}

func (j *injector) create(target int) error {
	tap := &netlink.Tuntap{
		LinkAttrs: netlink.LinkAttrs{Name: injectorPrefix + "%d"},
		Mode:      netlink.TUNTAP_MODE_TAP, Flags: netlink.TUNTAP_NO_PI | netlink.TUNTAP_VNET_HDR, Queues: 1, NonPersist: true,
	}
	if err := netlink.LinkAdd(tap); err != nil {
		return err
	}
	j.tap = tap
	const noAddress = 1                               // IN6_ADDR_GEN_MODE_NONE
	_ = netlink.LinkSetIP6AddrGenMode(tap, noAddress) // fails without IPv6
	ingress := &netlink.Ingress{QdiscAttrs: netlink.QdiscAttrs{LinkIndex: tap.Index, Parent: netlink.HANDLE_INGRESS, Handle: ingressHandle}}
	// Without a target, no frame takes this redirection. It loads the modules before a failover needs them.
	return cmp.Or(netlink.QdiscAdd(ingress), j.redirect(cmp.Or(target, tap.Index)), netlink.LinkSetUp(tap))
}

func (j *injector) redirect(target int) error {
	if target == j.target {
		return nil
	}
	attrs := netlink.FilterAttrs{LinkIndex: j.tap.Index, Parent: ingressHandle, Priority: 1, Protocol: unix.ETH_P_ALL}
	if j.target != 0 {
		if err := netlink.FilterDel(&netlink.U32{FilterAttrs: attrs}); err != nil {
			return err
		}
		j.target = 0
	}
	action := netlink.NewMirredAction(target)
	action.MirredAction = netlink.TCA_INGRESS_REDIR
	if err := netlink.FilterAdd(&netlink.U32{FilterAttrs: attrs, Actions: []netlink.Action{action}}); err != nil {
		return err
	}
	j.target = target
	return nil
}

// inject makes an interface receive a frame.
func (j *injector) inject(target int, frame []byte) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.tap == nil {
		return errors.New("the replay tap is closed")
	}
	if err := j.redirect(target); err != nil {
		return fmt.Errorf("redirect %s: %w", j.tap.Name, err)
	}
	_, err := j.tap.Fds[0].Write(frame)
	return err
}

func (j *injector) close() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.release()
}

func (j *injector) release() {
	if j.tap != nil {
		j.tap.Fds[0].Close()
	}
	j.tap, j.target = nil, 0
}
