// Package readiness answers what people ask before something fails: would a takeover succeed now, may a host be switched off, which
// loss would a guest not survive. It is pure; cluster/health says how a guest is, and this package what follows.
package readiness

import (
	"github.com/pollux-ha/pollux/cluster/health"
)

// Cluster is the answer for all guests and machines.
type Cluster struct {
	// Sentence is the most important thing, in one sentence.
	Sentence string `json:"sentence"`
	// Safe says that any one machine may be lost, and that every guest goes on which should run. Trials don't count.
	Safe bool `json:"safe"`
	// AtRisk are the guests that keep it from being safe: those that should run and don't, and those that the loss of some machine would stop.
	AtRisk []string `json:"at_risk"`
	Guests []Guest  `json:"guests"`
	Hosts  []Host   `json:"hosts"`
	Losses []Loss   `json:"losses"`
}

// Guest says whether a takeover of a guest would succeed now.
type Guest struct {
	Name     string          `json:"name"`
	State    string          `json:"state"`
	Ready    bool            `json:"ready"`              // a takeover would succeed now, and keep memory and connections
	Restarts bool            `json:"restarts,omitempty"` // it is mirrored: a takeover would restart it
	Sentence string          `json:"sentence"`
	Reasons  []health.Reason `json:"reasons,omitempty"` // all that are against it, at once
	// Cautions are what a takeover would survive, and what should be mended all the same.
	Cautions []health.Reason `json:"cautions,omitempty"`
	// Percent and SecondsLeft are there while a replica is filled.
	Percent     *float64 `json:"percent,omitempty"`
	SecondsLeft *float64 `json:"seconds_left,omitempty"`
}

// Host says whether a host may be switched off now.
type Host struct {
	Name     string          `json:"name"`
	MayEnd   bool            `json:"may_end"`
	Sentence string          `json:"sentence"`
	Reasons  []health.Reason `json:"reasons,omitempty"` // all that are against it
	Moves    []string        `json:"moves,omitempty"`   // guests that would move to another host
	// Restarts are the mirrored ones among them, which restart unless their memory is copied in time.
	Restarts []string `json:"restarts,omitempty"`
}

// Loss is what the sudden loss of one member would mean.
type Loss struct {
	Member   string   `json:"member"`
	Harmless bool     `json:"harmless"`
	Sentence string   `json:"sentence"`
	Guests   []string `json:"guests,omitempty"` // that would not survive it
	// Restarts are mirrored guests that would restart on another host.
	Restarts []string `json:"restarts,omitempty"`
	// Alone are guests that run there and have no second host.
	Alone []string `json:"alone,omitempty"`
}

// Codes of reasons beside those of health.
const (
	ReplicaFills = "replica-fills" // the replica has not got all of the guest yet
	GuestAlone   = "guest-alone"   // a guest that runs there has no second host
	GuestStays   = "guest-stays"   // a guest that runs there can't move now, or one that should run can start nowhere else
)
