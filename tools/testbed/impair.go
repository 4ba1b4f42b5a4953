package testbed

import (
	"errors"
	"fmt"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Impairment describes how a link degrades the frames in one direction. The zero value has no effect.
type Impairment struct {
	Loss  float32 // percentage of frames dropped at random; 100 silently cuts this direction
	Delay time.Duration
	Rate  uint64 // bytes per second; 0 for unlimited
}

// Direction is a direction on a machine's link.
type Direction string

const (
	Inbound  Direction = "inbound"  // to the machine
	Outbound Direction = "outbound" // from the machine
)

// ErrNoImpairment means that the kernel lacks sch_netem.
var ErrNoImpairment = errors.New("the kernel has no network emulator (module sch_netem)")

// Impair applies i to one direction of the machine's link to a network. It replaces the previous impairment of that
// direction, and persists across Cut and Reconnect.
func (m *Machine) Impair(network Network, direction Direction, i Impairment) error {
	return m.eachPort([]Network{network}, func(p port) error {
		if direction == Inbound {
			return impair(p.name, i)
		}
		return m.ns.Do(func() error { return impair(p.inside, i) })
	})
}

// impair applies i to the egress of an interface in the calling thread's namespace.
func impair(name string, i Impairment) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return fmt.Errorf("link %s: %w", name, err)
	}
	attrs := netlink.QdiscAttrs{LinkIndex: link.Attrs().Index, Handle: netlink.MakeHandle(1, 0), Parent: netlink.HANDLE_ROOT}
	q := netlink.NewNetem(attrs, netlink.NetemQdiscAttrs{
		Loss: i.Loss, Latency: uint32(i.Delay.Microseconds()), Rate64: i.Rate,
		Limit: 10_000, // queue length in frames; large, so that a slow link adds no unrequested loss
	})
	if i == (Impairment{}) {
		if err := netlink.QdiscDel(q); err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EINVAL) {
			return fmt.Errorf("restore link %s: %w", name, err)
		}
		return nil
	}
	err = netlink.QdiscReplace(q)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EOPNOTSUPP) {
		return fmt.Errorf("impair link %s: %w", name, ErrNoImpairment)
	} else if err != nil {
		return fmt.Errorf("impair link %s: %w", name, err)
	}
	return nil
}

// LimitMTU makes the switch silently drop packets larger than mtu bytes in both directions of the machine's link to a
// network, while the endpoints keep their MTU. An mtu of 0 removes the limit.
func (m *Machine) LimitMTU(network Network, mtu int) error {
	packets := 1 // disables GSO, because unsegmented packets would bypass the limit
	if mtu == 0 {
		mtu, packets = 1500, 65535
	}
	for _, o := range m.lab.machines {
		err := o.eachPort([]Network{network}, func(p port) error {
			return o.ns.Do(func() error {
				link, err := netlink.LinkByName(p.inside)
				if err != nil {
					return err
				}
				return netlink.LinkSetGSOMaxSegs(link, packets)
			})
		})
		if err != nil {
			return fmt.Errorf("disable segmentation offload on machine %s: %w", o.Name, err)
		}
	}
	return m.eachPort([]Network{network}, func(p port) error {
		link, err := netlink.LinkByName(p.name)
		if err == nil {
			err = netlink.LinkSetMTU(link, mtu)
		}
		if err != nil {
			return fmt.Errorf("MTU of link %s: %w", p.name, err)
		}
		return nil
	})
}

// Port returns the interface index, in the session, of the switch's end of the machine's link to a network. It returns
// 0 if there is no such link.
func (m *Machine) Port(network Network) (int, error) {
	index := 0
	err := m.eachPort([]Network{network}, func(p port) error {
		link, err := netlink.LinkByName(p.name)
		if err != nil {
			return fmt.Errorf("link %s: %w", p.name, err)
		}
		index = link.Attrs().Index
		return nil
	})
	return index, err
}
