// Package incident groups what one fault caused, and finds its cause in the event logs of all members.
//
// Incidents have no store of their own. A Tracker decides which of Raft's decisions a member records, and Build makes
// the same incidents of the same events, in whatever order they were read. A cause is named only if a record shows it.
// The package does no I/O and has no clock.
package incident

import (
	"math/bits"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Cause is the kind of fault behind an incident.
type Cause string

// The causes.
const (
	Unknown     Cause = "unknown"
	Unreachable Cause = "host-unreachable" // the host stopped responding, for an unknown reason
	HostDown    Cause = "host-down"        // its daemon and its guests ended without a shutdown
	HostFault   Cause = "host-fault"       // it reported a fault of another kind
	Process     Cause = "process-exit"
	Stall       Cause = "stall"
	Network     Cause = "network"
	Disk        Cause = "disk"
	Memory      Cause = "memory"
	GuestCrash  Cause = "guest-crash"
	SiteLost    Cause = "site-lost" // an administrator has declared a whole site lost
)

// Outcome is what a fault did to a guest.
type Outcome string

// The outcomes.
const (
	Continued   Outcome = "continued" // a failover that kept its memory
	Restarted   Outcome = "restarted"
	Evacuated   Outcome = "evacuated"
	Crashed     Outcome = "crashed"
	Repaired    Outcome = "repaired"
	ReplicaLost Outcome = "replica-lost"  // joins an incident, but starts none
	Down        Outcome = "down"          // it had no replica, and waits for its host
	FailedOver  Outcome = "site-failover" // it was restored at this site
	TakenOver   Outcome = "taken-over"    // another site has taken it over
)

func (o Outcome) changesRoles() bool { return o == Continued || o == Restarted || o == Evacuated }

// Incident is one fault with its consequences.
type Incident struct {
	ID    string    `json:"id"`
	At    time.Time `json:"at"`
	Host  string    `json:"host"`
	Cause Cause     `json:"cause"`

	Title       string `json:"title"`
	Impact      string `json:"impact"`
	Loss        string `json:"loss"`
	Explanation string `json:"explanation"`
	Action      string `json:"action"`

	// Pending are the guests that have not recovered yet. RecoveredAt is when the last one did, if that is known.
	Pending     []string  `json:"pending,omitempty"`
	RecoveredAt time.Time `json:"recovered_at,omitzero"`
	// Recurring is true if the fault keeps coming back. Its notifications are then batched.
	Recurring    bool                    `json:"recurring,omitempty"`
	Acknowledged *alarms.Acknowledgement `json:"acknowledged,omitempty"`

	Effects      []Effect       `json:"effects"`
	Timeline     []Step         `json:"timeline,omitempty"`
	Measurements []Measurements `json:"measurements,omitempty"`
}

// Effect is what happened to one guest.
type Effect struct {
	Guest   string         `json:"guest"`
	Outcome Outcome        `json:"outcome"`
	At      time.Time      `json:"at"`
	Host    string         `json:"host"`           // where it ran afterwards
	Term    raftstate.Term `json:"term,omitempty"` // the term that the change started
	Cause   Cause          `json:"cause"`
	Count   int            `json:"count"` // of crashes or repairs
	PauseUS int64          `json:"pause_us,omitempty"`
	// LossPossible is true if acknowledged writes may be missing.
	LossPossible bool `json:"loss_possible,omitempty"`
	// LostSince is the time of the copy that a site failover has used.
	LostSince time.Time `json:"lost_since,omitzero"`

	waiting bool // it is Restarted or FailedOver, but has not booted yet
}

// Step is a line of an incident's timeline.
type Step struct {
	At   time.Time `json:"at"`
	Text string    `json:"text"`
}

// Open reports whether some guest has not recovered yet.
func (i Incident) Open() bool { return len(i.Pending) > 0 }

// Brief returns the incident without its timeline and measurements.
func (i Incident) Brief() Incident {
	i.Timeline, i.Measurements = nil, nil
	return i
}

// Revision grows with each further guest, and whenever the number of a guest's crashes doubles. An acknowledgement or a final
// notification covers only the revision that it saw.
func (i Incident) Revision() (n int) {
	for _, e := range i.Effects {
		if e.Outcome == Crashed {
			n += bits.Len(uint(e.Count))
		} else if e.Outcome != ReplicaLost && e.Outcome != Down {
			n++
		}
	}
	return n
}

// Severity is alarms.Critical if a guest failed over, restarted or crashed, and otherwise alarms.Warning.
func (i Incident) Severity() alarms.Severity {
	if len(i.guests(Continued, Restarted, Crashed, FailedOver, TakenOver)) > 0 {
		return alarms.Critical
	}
	return alarms.Warning
}

// Only returns the incident as it concerns some guests, and false if it concerns none of them.
func (i Incident) Only(guests []string) (Incident, bool) {
	i.Effects = slices.DeleteFunc(slices.Clone(i.Effects), func(e Effect) bool { return !slices.Contains(guests, e.Guest) })
	i.Pending = slices.DeleteFunc(slices.Clone(i.Pending), func(g string) bool { return !slices.Contains(guests, g) })
	i.Impact, i.Loss = i.impact(), i.loss()
	return i, len(i.Effects) > 0
}

// guests returns the sorted names of the guests with one of the outcomes.
func (i Incident) guests(outcomes ...Outcome) (names []string) {
	for _, e := range i.Effects {
		if slices.Contains(outcomes, e.Outcome) {
			names = append(names, e.Guest)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
