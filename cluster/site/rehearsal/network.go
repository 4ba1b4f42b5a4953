package rehearsal

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// topology is the isolated network of a test: a bridge for each of the guests' networks, and a router between them. The
// probes come from the router's addresses.
type topology struct {
	bridges   map[string]string         // by raftstate.NetSpec.Network
	addresses map[string][]netip.Prefix // of the router, by bridge
}

// planNetwork returns the topology, and for each guest why it can't be probed there, or nil.
func planNetwork(guests []Guest) (topology, []error) {
	t, errs := topology{map[string]string{}, map[string][]netip.Prefix{}}, make([]error, len(guests))
	taken := map[netip.Addr]bool{}
	for _, g := range guests {
		for _, nic := range g.Spec.Nets {
			t.bridges[nic.Network()] = cmp.Or(t.bridges[nic.Network()], fmt.Sprint("br", len(t.bridges)))
		}
		taken[g.Setup.Guest] = true
	}
	for i, g := range guests {
		if len(g.Setup.Probes) == 0 {
			continue
		}
		network, from := g.Spec.Nets[g.NIC].Network(), g.Setup.From
		for _, o := range guests[:i] {
			if len(o.Setup.Probes) > 0 && o.Setup.From.Overlaps(from) && (o.Spec.Nets[o.NIC].Network() != network || o.Setup.Guest == g.Setup.Guest) {
				errs[i] = fmt.Errorf("its address conflicts with that of %s: test them separately", o.Name)
			}
		}
		for taken[from.Addr()] {
			from = netip.PrefixFrom(from.Addr().Next(), from.Bits())
		}
		if !g.Setup.From.Contains(from.Addr().Next()) {
			errs[i] = errors.New("its subnet has no free address for the probes")
		}
		if bridge := t.bridges[network]; errs[i] == nil && !slices.Contains(t.addresses[bridge], from) {
			t.addresses[bridge] = append(t.addresses[bridge], from)
		}
	}
	return t, errs
}

// create returns a new network namespace with the topology. It has no link to any other.
func (t topology) create() (namespace *os.File, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		home, failed := os.Open("/proc/thread-self/ns/net")
		if err = failed; err != nil {
			return
		}
		defer home.Close()
		if err = unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return
		}
		if err = t.configure(); err == nil {
			namespace, err = os.Open("/proc/thread-self/ns/net")
		}
		if unix.Setns(int(home.Fd()), unix.CLONE_NEWNET) == nil { // otherwise the thread ends with its goroutine
			runtime.UnlockOSThread()
		}
	}()
	if <-done; err != nil {
		return nil, fmt.Errorf("create the isolated network: %w", err)
	}
	return namespace, nil
}

func (t topology) configure() error {
	err := netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}})
	err = cmp.Or(err, os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0))
	for _, name := range t.bridges {
		attrs := netlink.NewLinkAttrs()
		attrs.Name, attrs.HardwareAddr = name, net.HardwareAddr{0xfe, 'd', 'r', 'i', 'l', 'l'} // otherwise it changes with the ports
		bridge := &netlink.Bridge{LinkAttrs: attrs}
		err = cmp.Or(err, netlink.LinkAdd(bridge), netlink.LinkSetUp(bridge))
		for _, a := range t.addresses[name] {
			err = cmp.Or(err, netlink.AddrAdd(bridge, &netlink.Addr{IPNet: &net.IPNet{IP: a.Addr().AsSlice(), Mask: net.CIDRMask(a.Bits(), a.Addr().BitLen())}}))
		}
	}
	return err
}
