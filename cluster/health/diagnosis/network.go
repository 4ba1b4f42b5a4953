package diagnosis

import (
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/fencing"
)

const (
	// maxMisses is the number of consecutive missed responses after which a network counts as cut off.
	maxMisses = 3
	// A network or NIC that has recovered must work for a hold-down time before guests move here for it. The time
	// doubles with each loss.
	minHoldDown = 10 * time.Second
	maxHoldDown = time.Hour
)

// Network is the state of a guest network on a host. Hosts exchange it in their reports.
type Network struct {
	Bridge string           `json:"bridge"`
	State  fencing.Standing `json:"state,omitempty"` // "works", "unsteady" or "lost"; empty if the bridge has never had an uplink
	Reason string           `json:"reason,omitempty"`
	// ExpectsUplink is true if the bridge has had no uplink, but there is other evidence that it needs one.
	ExpectsUplink bool `json:"told,omitempty"`
	// Warning is a problem that most guests don't notice.
	Warning string `json:"warning,omitempty"`
	// Peers has the results of the test frames, by host. It omits those that are unknown.
	Peers map[string]Reach `json:"peers,omitempty"`
}

// NetworkSample is the result of one poll of a guest network.
type NetworkSample struct {
	Bridge        string // this host's name for it
	Reason        string // why no frame leaves the host, or ""
	Certain       bool   // false if only a response is missing, which can be chance
	HasUplink     bool
	ExpectsUplink bool // the bridge has no uplink, but there is other evidence that it needs one
	Warning       string
}

// Networks decides whether guests on this host can reach others through each of their networks.
type Networks struct {
	timeout time.Duration

	seen map[string]*network
}

type network struct {
	steady        *fencing.Debouncer
	bridge        string
	hadUplink     bool
	expectsUplink bool   // there was other evidence that the bridge needs an uplink
	misses        int    // consecutive missed responses
	reason        string // why no frame left the host, the last time that happened
	warning       string
	down          bool // no frame left the host at the last poll
	lost          bool // Update has reported the network as lost
}

// NewNetworks returns a Networks that considers a network lost once it has been cut off for timeout.
func NewNetworks(timeout time.Duration) *Networks {
	return &Networks{timeout: timeout, seen: map[string]*network{}}
}

// Update records one poll of all networks, by the guests' names for them. changed has the networks that were lost since
// the last poll, or work again. back names those through which frames leave the host again; whether they are stable
// shows later.
func (n *Networks) Update(now time.Duration, samples map[string]NetworkSample) (changed map[string]Network, back []string) {
	maps.DeleteFunc(n.seen, func(name string, _ *network) bool { _, used := samples[name]; return !used })
	changed = map[string]Network{}
	for _, name := range slices.Sorted(maps.Keys(samples)) {
		s, w := samples[name], n.seen[name]
		if w == nil {
			w = &network{steady: fencing.NewDebouncer(n.timeout, minHoldDown, maxHoldDown)}
			n.seen[name] = w
		}
		w.bridge, w.hadUplink, w.expectsUplink = s.Bridge, w.hadUplink || s.HasUplink, w.expectsUplink || s.ExpectsUplink
		if w.misses++; s.Certain {
			w.misses = 0
		}
		if !w.hadUplink && !w.expectsUplink || !s.Certain && w.misses < maxMisses {
			continue // the bridge may be only for this host's guests, or a single response is missing
		}
		w.warning = s.Warning
		w.steady.Observe(now, s.Reason == "")
		if w.down && s.Reason == "" {
			back = append(back, name)
		}
		w.down = s.Reason != ""
		if s.Reason != "" {
			w.reason = s.Reason
		}
		state := w.steady.Standing(now)
		if lost := state == fencing.Lost; lost && !w.lost || w.lost && state == fencing.Works {
			w.lost = lost
			changed[name] = w.info(now)
		}
	}
	return changed, back
}

func (w *network) info(now time.Duration) Network {
	i := Network{Bridge: w.bridge, State: w.steady.Standing(now), ExpectsUplink: w.expectsUplink && !w.hadUplink, Warning: w.warning}
	if i.State != fencing.Works {
		i.Reason = w.reason
	}
	return i
}

// Info returns the state of each network.
func (n *Networks) Info(now time.Duration) map[string]Network {
	all := make(map[string]Network, len(n.seen))
	for name, w := range n.seen {
		all[name] = w.info(now)
	}
	return all
}
