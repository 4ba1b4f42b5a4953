package sensors

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/fencing/uplink"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// uplinkWaitPolls is the number of polls for which a tap waits for its bridge to get an uplink. A bridge takes the MAC
// address of its first port, and a new one must not take a tap's.
const uplinkWaitPolls = 3

// guestTaps keeps guests' taps on their bridges, and detects those that pass no frames.
type guestTaps struct {
	cfg    *config.Config
	clock  fencing.Clock
	queues map[string]heldQueue // by tap
	seen   map[string]guestTap  // by tap

	mu       sync.Mutex // never held during a system call
	verdicts *diagnosis.NICs
}

// guestTap is the state of a tap that is kept between polls.
type guestTap struct {
	bridge string               // the bridge to which it belongs
	pulled bool                 // the NIC's virtual cable was pulled
	off    int                  // consecutive polls that found the tap on no bridge
	vlans  []*nl.BridgeVlanInfo // the tap's VLANs, if its bridge filters VLANs
}

// heldQueue is an idle queue of a tap. While it is open the tap has a carrier, and its port forwards.
type heldQueue struct {
	index int
	queue *os.File
}

// poll checks the taps of guests. It reattaches taps that are on no bridge, because a restart of the host's networking
// recreates bridges without them. back has the bridges of those taps, by guest. moved lists the guests with a NIC that
// an operator has moved to another bridge or reconnected.
func (t *guestTaps) poll(links links, states states, guests []raftstate.Assignment, runs map[string]bool) (back map[string]string, moved []string, err error) {
	byName := make(map[string]netlink.Link, len(links))
	for _, l := range links {
		byName[l.Attrs().Name] = l
	}
	back = map[string]string{}
	samples, seen := map[string]diagnosis.NICSample{}, map[string]guestTap{}
	waits := map[int]time.Duration{}         // by the index of the bridge
	var vlans map[int32][]*nl.BridgeVlanInfo // of all ports
	var errs []error
	for _, a := range guests {
		for i, nic := range a.Spec.Nets {
			name, bridgeName := taps.Name(a.Guest, i), t.cfg.Bridge(nic.Bridge)
			tap, bridge := byName[name], byName[bridgeName]
			if !runs[a.Guest] && (tap == nil || tap.Attrs().MasterIndex == 0) {
				continue // the supervisor prepares the tap when it starts a process
			}
			s := diagnosis.NICSample{Guest: a.Guest, Network: nic.Network(), Bridge: bridgeName}
			k, known := t.seen[name]
			reconfigured := known && (k.pulled || k.bridge != bridgeName)
			if k.bridge != bridgeName || nic.VLAN != 0 || tap != nil && taps.HasVLAN(tap) {
				k.vlans = nil // they were the other bridge's, or were not set by hand
			}
			if k.bridge, k.pulled = bridgeName, nic.Pulled; nic.Pulled {
				if seen[name] = k; tap != nil {
					errs = append(errs, taps.Leave(tap))
				}
				continue
			}
			if reconfigured && tap != nil && bridge != nil && tap.Attrs().MasterIndex != bridge.Attrs().Index {
				if err := join(tap, bridge, links, nic, k.vlans); err != nil {
					errs = append(errs, err)
				} else {
					moved = append(moved, a.Guest)
				}
				seen[name] = k
				continue
			}
			switch {
			case tap != nil && bridge != nil && bridge.Type() == "bridge" && tap.Attrs().MasterIndex == 0:
				if k.off++; len(uplink.Find(links, bridgeName).Ports) == 0 && k.off < uplinkWaitPolls {
					s.Place = diagnosis.WaitingForUplink
					break
				}
				s.Place = diagnosis.OnNoBridge
				if err := join(tap, bridge, links, nic, k.vlans); err != nil {
					s.Reason = err.Error()
				} else {
					back[a.Guest] = bridgeName
				}
			case tap != nil && bridge != nil && tap.Attrs().MasterIndex != bridge.Attrs().Index:
				k.off, s.Place = 0, diagnosis.OnAnotherBridge
			default:
				k.off = 0
				if tap != nil && bridge != nil {
					errs = append(errs, taps.FitMTU(tap, bridge, links, nic.MTU), taps.EnsureMAC(tap, bridge, nic.MAC), t.hold(tap, bridge, waits))
				}
				if runs[a.Guest] {
					s.Reason, s.Transient = tapProblem(tap, bridge, name, bridgeName, nic.MTU, states)
				}
				if s.Reason == "" && uplink.FiltersVLANs(bridge) {
					if vlans == nil {
						var err error
						if vlans, err = netlink.BridgeVlanList(); err != nil {
							return nil, nil, fmt.Errorf("list the VLANs of %s: %w", bridgeName, err)
						}
					}
					if in := vlans[int32(tap.Attrs().Index)]; nic.VLAN != 0 || taps.HasVLAN(tap) {
						if nic.VLAN == 0 || len(in) != 1 || int(in[0].Vid) != nic.VLAN || in[0].EngressUntag() {
							errs = append(errs, taps.FitVLAN(tap, bridge, nic.VLAN))
						}
					} else if k.vlans = in; len(k.vlans) == 0 { // a new port has one, unless the bridge is configured otherwise
						s.Reason = fmt.Sprintf("%s filters VLANs, and the guest's tap %s is in none: `bridge vlan add dev %s vid NUMBER pvid untagged`", bridgeName, name, textfmt.Shell(name))
					}
				}
			}
			samples[name], seen[name] = s, k
		}
	}
	maps.DeleteFunc(t.queues, func(name string, h heldQueue) bool {
		tap := byName[name]
		if _, wanted := seen[name]; wanted && tap != nil && tap.Attrs().Index == h.index && waits[tap.Attrs().MasterIndex] != 0 {
			return false
		}
		h.queue.Close()
		return true
	})
	t.seen = seen
	t.mu.Lock()
	defer t.mu.Unlock()
	t.verdicts.Update(t.clock(), samples)
	return back, moved, errors.Join(errs...)
}

// info returns the NICs that have a problem, by guest.
func (t *guestTaps) info() map[string][]diagnosis.NIC {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.verdicts.Info(t.clock())
}

// tapProblem returns why a guest's frames don't get past its tap, or "", and whether that is transient.
func tapProblem(tap, bridge netlink.Link, name, bridgeName string, mtu int, states map[int]uplink.State) (why string, transient bool) {
	switch {
	case bridge == nil:
		return fmt.Sprintf("there is no bridge %s", bridgeName), false
	case tap == nil:
		return fmt.Sprintf("its tap %s was deleted: while the guest runs on its other host, kill its process here (`pollux guest status` shows the PID); the next one gets a new tap", name), false
	case bridge.Attrs().RawFlags&unix.IFF_UP == 0:
		return fmt.Sprintf("the bridge %s is down: `ip link set %s up`", bridgeName, textfmt.Shell(bridgeName)), false
	case tap.Attrs().RawFlags&unix.IFF_UP == 0:
		return fmt.Sprintf("its tap %s is down: `ip link set %s up`", name, textfmt.Shell(name)), false
	case mtu > bridge.Attrs().MTU:
		return fmt.Sprintf("the bridge %s has an MTU of %d now, and the guest sends frames of %d bytes, which get lost: `ip link set %s mtu %d`", bridgeName, bridge.Attrs().MTU, mtu, textfmt.Shell(bridgeName), mtu), false
	}
	switch states[tap.Attrs().Index] {
	case uplink.Listening, uplink.Learning:
		return fmt.Sprintf("the spanning tree protocol of %s is not forwarding on its new port yet, which takes up to 30 s", bridgeName), true
	case uplink.Blocking:
		return fmt.Sprintf("the spanning tree protocol of %s blocks its port %s: the guest bridges two of its networks, or has a loop", bridgeName, name), false
	}
	return "", false // a disabled port has no carrier, because the guest's process is starting or exiting
}

// join attaches a NIC's tap to its bridge, and restores its VLANs there.
func join(tap, bridge netlink.Link, links links, nic raftstate.NetSpec, vlans []*nl.BridgeVlanInfo) error {
	return errors.Join(taps.FitMTU(tap, bridge, links, nic.MTU), taps.Join(tap, bridge, nic.MAC), taps.FitVLAN(tap, bridge, nic.VLAN), joinVLANs(tap, bridge, vlans))
}

// joinVLANs puts a tap into its former VLANs, instead of the bridge's default VLAN for new ports.
func joinVLANs(tap, bridge netlink.Link, vlans []*nl.BridgeVlanInfo) error {
	if !uplink.FiltersVLANs(bridge) || len(vlans) == 0 {
		return nil
	}
	all, err := netlink.BridgeVlanList()
	for _, v := range all[int32(tap.Attrs().Index)] {
		if err == nil && !slices.ContainsFunc(vlans, func(o *nl.BridgeVlanInfo) bool { return o.Vid == v.Vid }) {
			err = netlink.BridgeVlanDel(tap, v.Vid, v.PortVID(), v.EngressUntag(), false, true)
		}
	}
	for _, v := range vlans {
		if err == nil {
			err = netlink.BridgeVlanAdd(tap, v.Vid, v.PortVID(), v.EngressUntag(), false, true)
		}
	}
	if err != nil {
		return fmt.Errorf("restore the VLANs of the tap %s on %s: %w", tap.Attrs().Name, bridge.Attrs().Name, err)
	}
	return nil
}

// hold keeps a tap's port forwarding while no process has it open. With the spanning tree protocol the port would
// otherwise block for a while after each start of a process.
func (t *guestTaps) hold(tap, bridge netlink.Link, waits map[int]time.Duration) error {
	a := tap.Attrs()
	if !taps.IsMultiQueue(tap) {
		return nil
	}
	wait, known := waits[bridge.Attrs().Index]
	if !known {
		var err error
		if wait, err = uplink.SpanningTree(bridge); err != nil {
			return err
		}
		waits[bridge.Attrs().Index] = wait
	}
	if h, ok := t.queues[a.Name]; wait == 0 || ok && h.index == a.Index {
		return nil
	}
	queue, err := taps.OpenIdleQueue(a.Name, a.Index)
	if err != nil {
		return fmt.Errorf("keep the port %s of %s forwarding: %w", a.Name, bridge.Attrs().Name, err)
	}
	t.queues[a.Name] = heldQueue{a.Index, queue}
	return nil
}

func (t *guestTaps) close() {
	for _, h := range t.queues {
		h.queue.Close()
	}
	clear(t.queues)
}
