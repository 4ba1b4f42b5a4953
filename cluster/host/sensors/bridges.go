package sensors

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/fencing/uplink"
)

// probeTimeout limits the wait for a response from beyond a bridge.
const probeTimeout = 500 * time.Millisecond

// A poll starts from the host's interfaces, and from the states of its bridge ports by interface index.
type (
	links  = []netlink.Link
	states = map[int]uplink.State
)

// segment is a VLAN of a bridge, or its untagged traffic.
type segment struct {
	bridge   int // interface index
	vlan     int
	filtered bool // the bridge filters VLANs; the probe is recreated when that changes
}

// bridges tests whether guests' frames leave the host. It has a probe port on each segment with an uplink.
type bridges struct {
	cfg    *config.Config
	clock  fencing.Clock
	probes map[segment]*uplink.Probe
	paths  map[string]uplink.Path // of the networks that had an uplink at the last poll

	mu       sync.Mutex // never held during a system call
	verdicts *diagnosis.Networks
}

// poll tests the named networks (raftstate.NetSpec.Network). It returns the results of diagnosis.Networks.Update.
func (b *bridges) poll(links links, states states, names []string, elsewhere map[string]string) (changed map[string]diagnosis.Network, back []string, err error) {
	samples := make([]diagnosis.NetworkSample, len(names))
	found := make([]uplink.Bridge, len(names))
	segments := make([]segment, len(names))
	kept := map[segment]bool{}
	members := sync.OnceValues(netlink.BridgeVlanList)
	b.paths = map[string]uplink.Path{}
	var errs []error
	for i, name := range names {
		var nic raftstate.NetSpec
		errs = append(errs, nic.MoveTo(name))
		found[i] = uplink.Find(links, b.cfg.Bridge(nic.Bridge))
		samples[i] = diagnosis.NetworkSample{Bridge: b.cfg.Bridge(nic.Bridge), HasUplink: len(found[i].Ports) > 0, Reason: cmp.Or(found[i].DownReason(), found[i].STPReason(states)), Certain: true}
		if samples[i].Reason == "" {
			var vlans map[int32][]*nl.BridgeVlanInfo
			var err error
			if uplink.FiltersVLANs(found[i].Link) {
				vlans, err = members()
			}
			if errs = append(errs, err); err == nil && nic.VLAN != 0 {
				samples[i].Reason = found[i].BlocksVLAN(links, vlans, nic.VLAN)
			}
			if samples[i].Reason == "" {
				b.paths[name] = found[i].Path(links, states, vlans, nic.VLAN)
			}
		}
		if samples[i].Reason == "" {
			segments[i] = segment{found[i].Link.Attrs().Index, nic.VLAN, uplink.FiltersVLANs(found[i].Link)}
			kept[segments[i]] = true
		}
	}
	for index, p := range b.probes {
		if !kept[index] {
			errs = append(errs, p.Close())
			delete(b.probes, index)
		}
	}
	for i := range names {
		if samples[i].Reason == "" {
			errs = append(errs, b.ensureProbe(links, found[i].Link, segments[i]))
		}
	}
	var wg sync.WaitGroup
	for i, name := range names {
		if samples[i].Reason == "" {
			wg.Go(func() { b.probe(found[i].Link, segments[i], states, b.cfg.Network.Probe[name]).addTo(&samples[i]) })
		}
	}
	wg.Wait()
	all := map[string]diagnosis.NetworkSample{}
	for i, name := range names {
		s := &samples[i]
		if evidence := b.uplinkEvidence(name, found[i], elsewhere); !s.HasUplink && evidence != "" {
			if s.ExpectsUplink = true; s.Reason == uplink.NoUplink {
				s.Reason += "; one is expected, since " + evidence + ": was its NIC renamed?"
			}
		}
		all[name] = *s
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	changed, back = b.verdicts.Update(b.clock(), all)
	return changed, back, errors.Join(errs...)
}

// info returns the state of each network.
func (b *bridges) info() map[string]diagnosis.Network {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.verdicts.Info(b.clock())
}

// ensureProbe adds a probe to a segment that has none, and gives it the MTU of the other ports.
func (b *bridges) ensureProbe(links links, bridge netlink.Link, s segment) error {
	index := bridge.Attrs().Index
	p := b.probes[s]
	if p != nil && !slices.ContainsFunc(links, func(l netlink.Link) bool { return l.Attrs().Index == p.Index() && l.Attrs().MasterIndex == index }) {
		p.Close() // the probe was detached from the bridge, or deleted
		p = nil
	}
	if p == nil {
		delete(b.probes, s)
		var err error
		if p, err = uplink.OpenVLANProbe(bridge, s.vlan); err != nil {
			return err
		}
		b.probes[s] = p
	}
	mtu := 0
	for _, l := range links {
		if a := l.Attrs(); a.MasterIndex == index && !strings.HasPrefix(a.Name, uplink.ProbePrefix) && (mtu == 0 || a.MTU < mtu) {
			mtu = a.MTU
		}
	}
	return p.FitMTU(cmp.Or(mtu, bridge.Attrs().MTU))
}

// probeResult is the result of sending test frames along the path of guests' frames.
type probeResult struct {
	dropped  []uplink.Traffic // kinds of frames that did not cross the bridge
	filter   string           // what drops these frames, and the remedy
	target   netip.Addr       // the address that was probed; invalid if there is none
	answers  bool
	hostOnly bool // the address responds to the host but not to its guests
	err      error
}

// probe sends test frames over a bridge. target is the address that should respond, if any.
func (b *bridges) probe(bridge netlink.Link, s segment, states states, target netip.Addr) (t probeResult) {
	t.target = target
	p := b.probes[s]
	tried := false // the port may be new and still waiting for the spanning tree
	if p != nil && states[p.Index()] == uplink.Forwarding {
		from, to := uplink.SampleAddresses(bridge, target)
		dropped, err := p.Dropped(from, to, probeTimeout)
		t.dropped, tried = dropped, err == nil // a failure of the probe says nothing about the network
	}
	if len(t.dropped) > 0 {
		t.filter = uplink.Filter(bridge.Attrs().Name, t.dropped[0])
	}
	switch {
	case !target.IsValid() || t.cutsOff():
	case tried:
		t.answers, t.hostOnly, t.err = p.Ask(bridge, target, probeTimeout)
	case s.vlan != 0:
		t.target = netip.Addr{} // only the probe reaches the VLAN
	default:
		t.answers, t.err = uplink.Ask(bridge, target, probeTimeout)
	}
	return t
}

// cutsOff reports whether the dropped frames cut guests off. Most guests can do without IPv6.
func (t probeResult) cutsOff() bool { return len(t.dropped) > 0 && t.dropped[0] != uplink.IPv6 }

// addTo adds the result to a sample.
func (t probeResult) addTo(s *diagnosis.NetworkSample) {
	switch {
	case t.cutsOff():
		s.Reason, s.Certain = t.filter, false
		return
	case !t.target.IsValid():
	case t.err != nil:
		s.Reason, s.Certain = t.err.Error(), false
	case t.hostOnly:
		s.Reason, s.Certain = fmt.Sprintf("%v responds to the host but not to its guests: their frames are dropped between the bridge and its uplink", t.target), false
	case !t.answers:
		s.Reason, s.Certain = fmt.Sprintf("%v is not responding", t.target), false
	}
	s.Warning = t.filter // about IPv6
}

// uplinkEvidence returns why a bridge without an uplink should have one, or "" if it may be meant only for this host's
// guests.
func (b *bridges) uplinkEvidence(name string, is uplink.Bridge, elsewhere map[string]string) string {
	switch {
	case b.cfg.Network.Probe[name].IsValid():
		return fmt.Sprintf("%v should be reachable through it ([network] probe)", b.cfg.Network.Probe[name])
	case elsewhere[name] != "":
		return "this network has one on " + elsewhere[name]
	case is.Link != nil && len(is.Ports) == 0 && uplink.Routed(is.Link):
		return "this host's default route goes there"
	}
	return ""
}

// close removes the probes.
func (b *bridges) close() {
	for _, p := range b.probes {
		p.Close() // an error is harmless: the port disappears with this process
	}
	clear(b.probes)
}
