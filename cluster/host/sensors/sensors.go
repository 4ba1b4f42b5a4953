// Package sensors samples a host for the symptoms that package diagnosis evaluates: the bridges and taps of guests,
// file systems, and memory.
//
// Its one repair is to reattach a tap that has lost its bridge. One goroutine polls the networks, and another the file
// systems. Their last results can be read at any time, without waiting for the kernel.
package sensors

import (
	"errors"
	"maps"
	"slices"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/fencing/uplink"
)

// Networks monitors the networks and NICs of guests.
type Networks struct {
	// Peers tests the networks that Poll has found working. Its rounds need their own goroutine.
	Peers *PeerTest

	cfg     *config.Config
	log     *zap.Logger
	records *eventqueue.Recorder

	bridges   bridges
	taps      guestTaps
	bonds     activeNICs
	lastError string // the last error that was logged
	hadNICs   bool   // a guest had a NIC at the last poll
}

// NewNetworks returns a monitor that reports changes to log and events.
func NewNetworks(cfg *config.Config, log *zap.Logger, events *eventqueue.Recorder) *Networks {
	timeout := cfg.Network.Patience.D()
	return &Networks{
		Peers: newPeerTest(), cfg: cfg, log: log, records: events,
		bridges: bridges{cfg: cfg, clock: fencing.Boot, verdicts: diagnosis.NewNetworks(timeout), probes: map[segment]*uplink.Probe{}},
		taps:    guestTaps{cfg: cfg, clock: fencing.Boot, verdicts: diagnosis.NewNICs(timeout), queues: map[string]heldQueue{}, seen: map[string]guestTap{}},
	}
}

// Poll checks the networks and NICs of the guests that this host may run. runs holds the guests with a process here.
// elsewhere names, for each network, another host on which its bridge has an uplink. Poll returns the guests that
// should announce their addresses because a network or NIC has recovered, or a bond has failed over: until then
// switches may send their frames to the wrong port.
func (w *Networks) Poll(guests []raftstate.Assignment, runs map[string]bool, elsewhere map[string]string) (announce []string) {
	nics := slices.ContainsFunc(guests, func(a raftstate.Assignment) bool { return len(a.Spec.Nets) > 0 })
	if !nics && !w.hadNICs {
		return nil
	}
	w.hadNICs = nics // the poll after the last NIC is gone releases the monitor's resources
	links, err := uplink.Links()
	states, err2 := uplink.States()
	if err = errors.Join(err, err2); err == nil {
		var back []string
		announce, err = w.pollTaps(links, states, guests, runs)
		if !w.cfg.Network.Off {
			back, err2 = w.pollBridges(links, states, guests, elsewhere)
			err = errors.Join(err, err2)
		}
		w.Peers.networks.Store(new(w.testable(guests)))
		failedOver := w.bonds.update(links)
		for _, a := range guests {
			if !slices.Contains(announce, a.Guest) && slices.ContainsFunc(a.Spec.Connected(), func(n raftstate.NetSpec) bool { return failedOver || slices.Contains(back, n.Network()) }) {
				announce = append(announce, a.Guest)
			}
		}
	}
	if err != nil && err.Error() != w.lastError {
		w.lastError = err.Error()
		w.log.Error("guest network monitoring has failed", zap.Error(err))
	}
	return announce
}

func (w *Networks) pollTaps(links links, states states, guests []raftstate.Assignment, runs map[string]bool) (back []string, err error) {
	returned, back, err := w.taps.poll(links, states, guests, runs)
	for _, guest := range slices.Sorted(maps.Keys(returned)) {
		const what = "a guest's network card was on no bridge, and is back"
		w.log.Warn(what, zap.String("guest", guest), zap.String("bridge", returned[guest]))
		w.records.Note(audit.Fault, guest, 0, map[string]any{"what": what, "bridge": returned[guest]})
		back = append(back, guest)
	}
	return back, err
}

func (w *Networks) pollBridges(links links, states states, guests []raftstate.Assignment, elsewhere map[string]string) (back []string, err error) {
	var names []string
	for _, a := range guests {
		for _, nic := range a.Spec.Connected() {
			if !slices.Contains(names, nic.Network()) {
				names = append(names, nic.Network())
			}
		}
	}
	changed, back, err := w.bridges.poll(links, states, names, elsewhere)
	for _, name := range slices.Sorted(maps.Keys(changed)) {
		i, what := changed[name], "a network of guests is lost"
		if i.State == fencing.Works {
			what = "a network of guests works again"
		}
		w.log.Warn(what, zap.String("network", name), zap.String("bridge", i.Bridge), zap.String("reason", i.Reason))
		w.records.Note(audit.Fault, "", 0, map[string]any{"what": what, "network": name, "bridge": i.Bridge, "reason": i.Reason})
	}
	return back, err
}

// testable returns the networks for the peer test. One that is down on this host has an alarm already.
func (w *Networks) testable(guests []raftstate.Assignment) map[string]testedNetwork {
	all, local := map[string]testedNetwork{}, w.bridges.info()
	for _, a := range guests {
		for _, nic := range a.Spec.Connected() {
			name := nic.Network()
			path := w.bridges.paths[name]
			if path.MAC == nil || local[name].State == fencing.Lost || slices.Contains(w.cfg.Network.SkipPeerTest, name) {
				continue
			}
			for _, host := range a.Spec.Hosts {
				if peers := all[name].peers; host != w.cfg.Name && !slices.Contains(peers, host) {
					all[name] = testedNetwork{path, nic.VLAN == 0, append(peers, host)}
				}
			}
		}
	}
	return all
}

// Info returns the networks, by the guests' names for them, and the NICs that have a problem, by guest.
func (w *Networks) Info() (networks map[string]diagnosis.Network, nics map[string][]diagnosis.NIC) {
	networks, results := w.bridges.info(), w.Peers.Results()
	for name, n := range networks {
		n.Peers = results[name]
		networks[name] = n
	}
	return networks, w.taps.info()
}

// Close removes the probe ports from bridges, and releases the guests' taps.
func (w *Networks) Close() {
	w.bridges.close()
	w.taps.close()
}
