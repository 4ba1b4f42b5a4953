package diagnosis

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// A tap that was taken off its bridge takenOften times within takenWithin has something working against it.
const (
	takenOften  = 3
	takenWithin = 10 * time.Minute
)

// Card describes a problem of a guest's network card on a host. It is part of what hosts tell each other.
type Card struct {
	Network string           `json:"network"` // the guest's name for the bridge
	State   fencing.Standing `json:"state"`   // "lost" if the card stays silent, "unsteady" if that may pass
	// Reason is why the guest reaches nobody through this card, or would not if it ran there. It is empty if the card works.
	Reason string `json:"reason,omitempty"`
	// Warning is a problem that does not cut the guest off yet.
	Warning string `json:"warning,omitempty"`
}

// CardSight is the result of one look at a card's tap.
type CardSight struct {
	Guest   string
	Network string // the guest's name for the bridge
	Bridge  string // this host's name for it
	Place   TapPlace
	// Reason is why the guest reaches nobody through the card. Passes says that this ends by itself.
	Reason string
	Passes bool
}

// TapPlace is where a look has found a tap.
type TapPlace int

const (
	OnBridge        TapPlace = iota // on its own bridge, or the bridge or the tap is missing
	OnAnotherBridge                 // somebody has moved it to another bridge
	OnNoBridge                      // on none. It was put back, unless Reason says why that failed
	WaitingForCable                 // on none. Its own bridge is only being set up
)

// Cards decides which network cards of guests are silent on this host.
type Cards struct {
	patience time.Duration

	seen map[string]*card // by tap
}

type card struct {
	CardSight
	steady *fencing.Steady
	taken  []time.Duration // when the tap was put back on its bridge
}

// NewCards makes a Cards to which a card is lost after it has been silent for patience.
func NewCards(patience time.Duration) *Cards { return &Cards{patience: patience} }

// Take takes the results of one look at all cards, by tap.
func (c *Cards) Take(now time.Duration, sights map[string]CardSight) {
	seen := make(map[string]*card, len(sights))
	for tap, s := range sights {
		k := c.seen[tap]
		if k == nil {
			k = &card{steady: fencing.NewSteady(c.patience, calmMin, calmMax)}
		}
		seen[tap] = k
		switch s.Place {
		case OnBridge, OnAnotherBridge:
			k.steady.Note(now, s.Reason == "")
		case OnNoBridge:
			k.steady.Note(now, false) // the next look shows what has become of it
			if s.Reason == "" {
				k.taken = append(k.recent(now), now)
			}
		}
		if (s.Place == OnNoBridge || s.Place == WaitingForCable) && s.Reason == "" {
			s.Reason, s.Passes = k.Reason, k.Passes // what was wrong before may still be
		}
		k.CardSight = s
	}
	c.seen = seen
}

// recent returns the times within takenWithin at which the tap was put back.
func (k *card) recent(now time.Duration) []time.Duration {
	return slices.DeleteFunc(slices.Clone(k.taken), func(at time.Duration) bool { return now-at > takenWithin })
}

// Info returns the cards that have a problem, by guest.
func (c *Cards) Info(now time.Duration) map[string][]Card {
	all := map[string][]Card{}
	for _, tap := range slices.Sorted(maps.Keys(c.seen)) {
		k := c.seen[tap]
		i := Card{Network: k.Network, State: k.steady.Standing(now), Reason: k.Reason}
		switch {
		case k.Place == OnAnotherBridge:
			i.Warning = fmt.Sprintf("its tap %s is not on bridge %s; if that is unintended, run `ip link set %s master %s`", tap, k.Bridge, textfmt.Shell(tap), textfmt.Shell(k.Bridge))
		case len(k.recent(now)) >= takenOften:
			i.Warning = fmt.Sprintf("its tap %s is repeatedly removed from the bridge: configure NetworkManager or similar tools to ignore interfaces whose names begin with px", tap)
		}
		if i.State == fencing.Lost && k.Passes {
			i.State = fencing.Unsteady
		}
		if i.State != fencing.Works && i.State != fencing.Unknown || i.Reason != "" || i.Warning != "" {
			all[k.Guest] = append(all[k.Guest], i)
		}
	}
	return all
}
