package testbed

import (
	"errors"
	"fmt"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Impairment is what a bad line does to the frames that go one way. Zero: nothing.
type Impairment struct {
	Loss  float32 // percent of the frames, at random; 100 cuts the line this way, and nobody is told
	Delay time.Duration
	Rate  uint64 // bytes a second that it lets through; 0: all
}

// Way is a direction on a machine's cable.
type Way string

const (
	Inbound  Way = "inbound"  // to the machine
	Outbound Way = "outbound" // from it
)

// ErrNoImpairment says that this kernel can't do it (it takes sch_netem).
var ErrNoImpairment = errors.New("the kernel has no network emulator (module sch_netem)")

// Impair makes one way of the machine's cable to a network as bad as that. It replaces what was ordered before for
// that way, and outlives Cut and Mend.
func (m *Machine) Impair(network Network, way Way, i Impairment) error {
	return m.eachPort([]Network{network}, func(p port) error {
		if way == Inbound {
			return impair(p.name, i)
		}
		return m.ns.Do(func() error { return impair(p.inside, i) })
	})
}

// impair sets what leaves by an interface of the calling thread's namespace.
func impair(name string, i Impairment) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return fmt.Errorf("link %s: %w", name, err)
	}
	attrs := netlink.QdiscAttrs{LinkIndex: link.Attrs().Index, Handle: netlink.MakeHandle(1, 0), Parent: netlink.HANDLE_ROOT}
	q := netlink.NewNetem(attrs, netlink.NetemQdiscAttrs{
		Loss: i.Loss, Latency: uint32(i.Delay.Microseconds()), Rate64: i.Rate,
		Limit: 10_000, // frames that wait; what a slow line loses is no loss that was asked for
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

// Narrow has a switch on the machine's cable to a network drop all packets of more than mtu bytes, both ways, and tell nobody, while
// the ends still take what they always did; 0: it takes everything again.
func (m *Machine) Narrow(network Network, mtu int) error {
	packets := 1 // in one piece: what the far end's card would cut up passes whole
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

// Port is the number of the switch's end of the machine's cable to a network, in the session; 0: it has none.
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
