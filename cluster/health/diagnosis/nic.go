package diagnosis

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// If a tap is detached from its bridge detachLimit times within detachWindow, some other software is interfering.
const (
	detachLimit  = 3
	detachWindow = 10 * time.Minute
)

// NIC describes a problem of a guest's NIC on a host. Hosts exchange it in their reports.
type NIC struct {
	Network string           `json:"network"` // the guest's name for the bridge
	State   fencing.Standing `json:"state"`   // "lost" if the NIC stays cut off, "unsteady" if that may be transient
	// Reason is why the guest has no connectivity through this NIC, or would have none if it ran there. It is empty if
	// the NIC works.
	Reason string `json:"reason,omitempty"`
	// Warning is a problem that does not cut the guest off yet.
	Warning string `json:"warning,omitempty"`
}

// NICSample is the result of one poll of a NIC's tap.
type NICSample struct {
	Guest   string
	Network string // the guest's name for the bridge
	Bridge  string // this host's name for it
	Place   TapPlace
	// Reason is why the guest has no connectivity through the NIC. Transient is true if that ends by itself.
	Reason    string
	Transient bool
}

// TapPlace is where a poll has found a tap.
type TapPlace int

const (
	OnBridge         TapPlace = iota // on its own bridge, or the bridge or the tap is missing
	OnAnotherBridge                  // it was moved to another bridge
	OnNoBridge                       // on none; it was reattached, unless Reason gives the failure
	WaitingForUplink                 // on none, while its bridge is still being set up
)

// NICs decides which guest NICs are cut off on this host.
type NICs struct {
	timeout time.Duration

	seen map[string]*nicState // by tap
}

type nicState struct {
	NICSample
	steady     *fencing.Debouncer
	reattached []time.Duration // when the tap was reattached to its bridge
}

// NewNICs returns a NICs that considers a NIC lost once it has been cut off for timeout.
func NewNICs(timeout time.Duration) *NICs { return &NICs{timeout: timeout} }

// Update records one poll of all NICs, by tap.
func (c *NICs) Update(now time.Duration, samples map[string]NICSample) {
	seen := make(map[string]*nicState, len(samples))
	for tap, s := range samples {
		k := c.seen[tap]
		if k == nil {
			k = &nicState{steady: fencing.NewDebouncer(c.timeout, minHoldDown, maxHoldDown)}
		}
		seen[tap] = k
		switch s.Place {
		case OnBridge, OnAnotherBridge:
			k.steady.Observe(now, s.Reason == "")
		case OnNoBridge:
			k.steady.Observe(now, false) // the next poll shows the outcome
			if s.Reason == "" {
				k.reattached = append(k.recent(now), now)
			}
		}
		if (s.Place == OnNoBridge || s.Place == WaitingForUplink) && s.Reason == "" {
			s.Reason, s.Transient = k.Reason, k.Transient // the earlier problem may persist
		}
		k.NICSample = s
	}
	c.seen = seen
}

// recent returns the times within detachWindow at which the tap was reattached.
func (k *nicState) recent(now time.Duration) []time.Duration {
	return slices.DeleteFunc(slices.Clone(k.reattached), func(at time.Duration) bool { return now-at > detachWindow })
}

// Info returns the NICs that have a problem, by guest.
func (c *NICs) Info(now time.Duration) map[string][]NIC {
	all := map[string][]NIC{}
	for _, tap := range slices.Sorted(maps.Keys(c.seen)) {
		k := c.seen[tap]
		i := NIC{Network: k.Network, State: k.steady.Standing(now), Reason: k.Reason}
		switch {
		case k.Place == OnAnotherBridge:
			i.Warning = fmt.Sprintf("its tap %s is not on bridge %s; if that is unintended, run `ip link set %s master %s`", tap, k.Bridge, textfmt.Shell(tap), textfmt.Shell(k.Bridge))
		case len(k.recent(now)) >= detachLimit:
			i.Warning = fmt.Sprintf("its tap %s is repeatedly removed from the bridge: configure NetworkManager or similar tools to ignore interfaces whose names begin with px", tap)
		}
		if i.State == fencing.Lost && k.Transient {
			i.State = fencing.Unsteady
		}
		if i.State != fencing.Works && i.State != fencing.Unknown || i.Reason != "" || i.Warning != "" {
			all[k.Guest] = append(all[k.Guest], i)
		}
	}
	return all
}
