package hostinfo

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// FenceStage is the progress of a fencing. Its values are part of the API.
type FenceStage string

const (
	FenceWaiting  FenceStage = "waiting"    // for the loser to stop by itself
	FenceNeedless FenceStage = "not-needed" // the loser has stopped by itself
	FenceRefused  FenceStage = "refused"    // the cluster needs the host, or could not be reached
	FenceShooting FenceStage = "fencing"    // the agent is running
	FenceOff      FenceStage = "off"        // the agent has confirmed it
	FenceCutOff   FenceStage = "cut-off"    // the agent has confirmed that the host has lost a network or a disk; it may still run
	FenceFailed   FenceStage = "failed"     // the agent has not confirmed it
)

// FenceReport is the result of this host's last fencing of another host.
type FenceReport struct {
	Host   string    `json:"host"`
	Stage  string    `json:"stage"` // a FenceStage
	Guest  string    `json:"guest,omitempty"`
	Time   time.Time `json:"time"`
	Detail string    `json:"detail,omitempty" see:"operator"` // the agent's output, or who requested it
}

// Bad reports whether the host may still be on although it should be off.
func (r FenceReport) Bad() bool {
	return r.Stage == string(FenceFailed) || r.Stage == string(FenceRefused)
}

// FenceDevice describes a fence device without its parameters.
type FenceDevice struct {
	Host   string `json:"host"`
	Agent  string `json:"agent"`
	Action string `json:"action"`
	// Power is "on" or "off". It is empty if the device was not queried, or if the query failed with Error.
	Power string `json:"power,omitempty"`
	Error string `json:"error,omitempty" see:"operator"` // the agent's output
	// Since is when a periodically probed device first failed to respond.
	Since time.Time `json:"since,omitzero"`
}

// Fencing describes a host's fencing.
type Fencing struct {
	When     string                 `json:"when"`
	Devices  []FenceDevice          `json:"devices"`
	Reports  []FenceReport          `json:"reports"`
	KeptOut  []raftstate.Quarantine `json:"kept_out"` // in the whole cluster
	Watchdog Watchdog               `json:"watchdog"`
}

// Watchdog describes a host's kernel watchdog.
type Watchdog struct {
	Device   string `json:"device,omitempty"` // empty if the configuration names none
	Armed    bool   `json:"armed"`
	Identity string `json:"identity,omitempty"`
	Error    string `json:"error,omitempty"` // why it can't be armed
}
