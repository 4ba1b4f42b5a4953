package diagnosis

import (
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/fencing"
)

const (
	// missesMax is the number of missing answers in a row after which a network counts as cut off.
	missesMax = 3
	// A network or card that has come back must work for a while before guests move here for it. The time doubles with each loss.
	calmMin = 10 * time.Second
	calmMax = time.Hour
)

// Network is the state of a guests' network on a host. It is part of what hosts tell each other.
type Network struct {
	Bridge string           `json:"bridge"`
	State  fencing.Standing `json:"state,omitempty"` // "works", "unsteady" or "lost"; missing if the bridge has never led out of the host
	Reason string           `json:"reason,omitempty"`
	// Told says that the bridge has had no cable, but that there is another sign that it needs one.
	Told bool `json:"told,omitempty"`
	// Warning is a problem that most guests don't notice.
	Warning string `json:"warning,omitempty"`
	// Peers has the results of the test frames, by host. It omits those that are unknown.
	Peers map[string]Reach `json:"peers,omitempty"`
}

// NetworkSight is the result of one look at a network of guests.
type NetworkSight struct {
	Bridge  string // this host's name for it
	Reason  string // why no frame leaves the host, or ""
	Sure    bool   // false if only an answer is missing, which can be chance
	Cabled  bool   // the bridge has a cable
	Told    bool   // the bridge has no cable, but there is another sign that it needs one
	Warning string
}

// Networks decides whether guests on this host can reach others through each of their networks.
type Networks struct {
	patience time.Duration

	seen map[string]*network
}

type network struct {
	steady  *fencing.Steady
	bridge  string
	cabled  bool   // the bridge has had a cable
	told    bool   // there was another sign that the bridge leads out of the host
	misses  int    // missing answers in a row
	reason  string // why no frame left the host the last time that this was so
	warning string
	away    bool // no frame left the host at the last look
	lost    bool // Take has reported the network as lost
}

// NewNetworks makes a Networks to which a network is lost after it has been cut off for patience.
func NewNetworks(patience time.Duration) *Networks {
	return &Networks{patience: patience, seen: map[string]*network{}}
}

// Take takes the results of one look at all networks, by the guests' names for them. changed has the networks that have been lost since the last
// look, or that work again. back names those through which frames leave the host again; whether they are steady shows later.
func (n *Networks) Take(now time.Duration, sights map[string]NetworkSight) (changed map[string]Network, back []string) {
	maps.DeleteFunc(n.seen, func(name string, _ *network) bool { _, used := sights[name]; return !used })
	changed = map[string]Network{}
	for _, name := range slices.Sorted(maps.Keys(sights)) {
		s, w := sights[name], n.seen[name]
		if w == nil {
			w = &network{steady: fencing.NewSteady(n.patience, calmMin, calmMax)}
			n.seen[name] = w
		}
		w.bridge, w.cabled, w.told = s.Bridge, w.cabled || s.Cabled, w.told || s.Told
		if w.misses++; s.Sure {
			w.misses = 0
		}
		if !w.cabled && !w.told || !s.Sure && w.misses < missesMax {
			continue // the bridge may be for this host's guests alone, or a single answer is missing
		}
		w.warning = s.Warning
		w.steady.Note(now, s.Reason == "")
		if w.away && s.Reason == "" {
			back = append(back, name)
		}
		w.away = s.Reason != ""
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
	i := Network{Bridge: w.bridge, State: w.steady.Standing(now), Told: w.told && !w.cabled, Warning: w.warning}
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
