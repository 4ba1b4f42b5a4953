package config

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Network configures how a host monitors the bridges that its guests use.
type Network struct {
	Off bool `toml:"off"`
	// Patience is how long a network must be down before guests are evacuated from this host.
	Patience Duration `toml:"patience"`
	// Probe maps a guest network name, followed by /ID for a VLAN, to an IPv4 address that responds as long as the
	// network works. Without a probe only the carrier of the bridge's uplinks is checked.
	Probe map[string]netip.Addr `toml:"probe"`
	// SkipPeerTest are networks, named as in Probe, in which this host exchanges no test frames with others.
	SkipPeerTest []string `toml:"skip_peer_test"`
}

// Predict sets the number of memory errors from which a host's memory is predicted to fail.
type Predict struct {
	Off bool `toml:"off"`
	// CorrectableErrors and UncorrectableErrors are per memory module.
	CorrectableErrors   int      `toml:"correctable_errors"`
	UncorrectableErrors int      `toml:"uncorrectable_errors"`
	Within              Duration `toml:"within"`
}

// The defaults.
const (
	DefaultNetworkTimeout      = Duration(5 * time.Second) // covers a replugged cable or a renegotiating port
	DefaultCorrectableErrors   = 24
	DefaultUncorrectableErrors = 1
	DefaultPredictWithin       = Duration(24 * time.Hour)

	maxErrorThreshold = 1 << 20
)

func (n Network) withDefaults() Network {
	if n.Patience == 0 {
		n.Patience = DefaultNetworkTimeout
	}
	return n
}

func (n Network) validate() error {
	var errs []error
	if n.Patience < 0 {
		errs = append(errs, fmt.Errorf("network.patience = %q is negative", n.Patience))
	}
	for _, name := range n.SkipPeerTest {
		var nic raftstate.NetSpec
		if err := nic.MoveTo(name); err != nil || name == "" || nic.Network() != name {
			errs = append(errs, fmt.Errorf("network.skip_peer_test: %q is not a network such as \"lan\" or \"lan/20\"", name))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(n.Probe)) {
		var nic raftstate.NetSpec
		if err := nic.MoveTo(name); err != nil || nic.Network() != name {
			errs = append(errs, fmt.Errorf("network.probe.%q: write a VLAN as \"BRIDGE/ID\", such as \"lan/20\", with an ID from 1 to %d", name, raftstate.MaxVLAN))
		}
		if a := n.Probe[name]; !a.Is4() || a.IsUnspecified() || a.IsMulticast() {
			errs = append(errs, fmt.Errorf("network.probe.%s = %q: specify an IPv4 address in that network that always responds, such as its router's", name, a))
		}
	}
	return errors.Join(errs...)
}

func (p Predict) withDefaults() Predict {
	if p.CorrectableErrors == 0 {
		p.CorrectableErrors = DefaultCorrectableErrors
	}
	if p.UncorrectableErrors == 0 {
		p.UncorrectableErrors = DefaultUncorrectableErrors
	}
	if p.Within == 0 {
		p.Within = DefaultPredictWithin
	}
	return p
}

func (p Predict) validate() error {
	if min(p.CorrectableErrors, p.UncorrectableErrors) < 1 || max(p.CorrectableErrors, p.UncorrectableErrors) > maxErrorThreshold || p.Within <= 0 {
		return fmt.Errorf("predict: correctable_errors = %d, uncorrectable_errors = %d within %q: use 1 to %d errors and a positive duration; off = true disables prediction",
			p.CorrectableErrors, p.UncorrectableErrors, p.Within, maxErrorThreshold)
	}
	return nil
}
