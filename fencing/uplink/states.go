package uplink

import (
	"errors"
	"fmt"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// State is a bridge port's state: the kernel's BR_STATE_* (include/uapi/linux/if_bridge.h).
type State uint8

const (
	Disabled   State = iota // the port or its bridge is down, or no process has the tap open
	Listening               // spanning tree, first half of the wait
	Learning                // spanning tree, second half
	Forwarding              // frames pass
	Blocking                // spanning tree has found another path to the same network
)

// States returns the states of all bridge ports, by interface index.
func States() (map[int]State, error) {
	states := map[int]State{}
	err := dump(unix.AF_BRIDGE, 0, func(index int, attrs map[uint16][]byte) error {
		port, err := attributes(attrs[unix.IFLA_PROTINFO])
		if state := port[nl.IFLA_BRPORT_STATE]; len(state) == 1 {
			states[index] = State(state[0])
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list the ports of bridges: %w", err)
	}
	return states, nil
}

// SpanningTree returns how long a bridge keeps a new port from forwarding, or 0 if its spanning tree protocol is off.
func SpanningTree(bridge netlink.Link) (silent time.Duration, err error) {
	err = dump(unix.AF_UNSPEC, bridge.Attrs().Index, func(_ int, attrs map[uint16][]byte) error {
		info, err := attributes(attrs[unix.IFLA_LINKINFO])
		if err != nil {
			return err
		}
		data, err := attributes(info[nl.IFLA_INFO_DATA])
		stp, delay := data[nl.IFLA_BR_STP_STATE], data[nl.IFLA_BR_FORWARD_DELAY]
		if err == nil && len(stp) == 4 && len(delay) == 4 && nl.NativeEndian().Uint32(stp) != 0 {
			const tick = 10 * time.Millisecond // of clock_t, regardless of the kernel's HZ
			silent = 2 * time.Duration(nl.NativeEndian().Uint32(delay)) * tick
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("inspect the spanning tree protocol of %s: %w", bridge.Attrs().Name, err)
	}
	return silent, nil
}

// dump asks the kernel for one interface, or for all if index is 0.
func dump(family, index int, each func(index int, attrs map[uint16][]byte) error) error {
	flags := unix.NLM_F_DUMP
	if index != 0 {
		flags = unix.NLM_F_ACK
	}
	var answers [][]byte
	err := error(netlink.ErrDumpInterrupted)
	for range 3 { // the kernel reports an error if the list changes while it is read
		request := nl.NewNetlinkRequest(unix.RTM_GETLINK, flags)
		about := nl.NewIfInfomsg(family)
		about.Index = int32(index)
		request.AddData(about)
		if answers, err = request.Execute(unix.NETLINK_ROUTE, 0); !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	if err != nil {
		return err
	}
	for _, answer := range answers {
		about := nl.DeserializeIfInfomsg(answer)
		attrs, err := attributes(answer[about.Len():])
		if err == nil {
			err = each(int(about.Index), attrs)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// attributes reads netlink attributes, by their types without flags.
func attributes(b []byte) (map[uint16][]byte, error) {
	list, err := nl.ParseRouteAttr(b)
	all := make(map[uint16][]byte, len(list))
	for _, a := range list {
		all[a.Attr.Type&^(unix.NLA_F_NESTED|unix.NLA_F_NET_BYTEORDER)] = a.Value
	}
	return all, err
}
