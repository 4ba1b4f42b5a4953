// Package readiness answers the questions that operators ask before something fails: would a failover succeed now, may
// a host be switched off, and which loss would a guest not survive. It is pure. cluster/health determines a guest's
// state, and this package derives the consequences.
package readiness

import (
	"github.com/pollux-ha/pollux/cluster/health"
)

// Cluster is the readiness of all guests and members.
type Cluster struct {
	// Sentence summarizes the most important finding.
	Sentence string `json:"sentence"`
	// Safe is true if every guest that should run would survive the loss of any one member. Trials don't count.
	Safe bool `json:"safe"`
	// AtRisk lists the guests that make it unsafe: those that should run and don't, and those that the loss of some
	// member would stop.
	AtRisk []string `json:"at_risk"`
	Guests []Guest  `json:"guests"`
	Hosts  []Host   `json:"hosts"`
	Losses []Loss   `json:"losses"`
}

// Guest describes whether a guest's failover would succeed now.
type Guest struct {
	Name     string          `json:"name"`
	State    string          `json:"state"`
	Ready    bool            `json:"ready"`              // a failover would succeed now, and keep memory and connections
	Restarts bool            `json:"restarts,omitempty"` // it is mirrored, so a failover would restart it
	Sentence string          `json:"sentence"`
	Reasons  []health.Reason `json:"reasons,omitempty"` // all reasons against a failover
	// Cautions are problems that a failover would survive, but that should be fixed anyway.
	Cautions []health.Reason `json:"cautions,omitempty"`
	// Percent and SecondsLeft are set while a replica is synchronizing.
	Percent     *float64 `json:"percent,omitempty"`
	SecondsLeft *float64 `json:"seconds_left,omitempty"`
}

// Host describes whether a host may be switched off now.
type Host struct {
	Name     string          `json:"name"`
	MayEnd   bool            `json:"may_end"`
	Sentence string          `json:"sentence"`
	Reasons  []health.Reason `json:"reasons,omitempty"` // all reasons against it
	Moves    []string        `json:"moves,omitempty"`   // guests that would move to another host
	// Restarts are the mirrored ones among them, which restart unless their memory is copied in time.
	Restarts []string `json:"restarts,omitempty"`
}

// Loss describes the effect of the sudden loss of one member.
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

// Reason codes in addition to those of package health.
const (
	ReplicaSyncing = "replica-fills" // the replica is not fully synchronized yet
	GuestAlone     = "guest-alone"   // a guest that runs there has no second host
	GuestStays     = "guest-stays"   // a guest that runs there can't move now, or one that should run can start nowhere else
)
