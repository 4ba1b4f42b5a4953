package demo

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Fault is a kind of fault to inject into a host.
type Fault string

const (
	// Kill kills the data-plane process that runs the guest.
	Kill Fault = "kill"
	// Power cuts a host's power: its links drop all traffic and all its processes are killed.
	Power Fault = "power"
	// Hang freezes all of a host's processes, and thaws them later.
	Hang Fault = "hang"
	// Link cuts the replication network, with both hosts alive.
	Link Fault = "link"
	// Isolate cuts all of a host's links.
	Isolate Fault = "isolate"
	// Daemon kills only a host's daemon, and restarts it later. No guest may be affected.
	Daemon Fault = "daemon"
	// Memory damages a page of guest memory: on the primary one that was written since the last checkpoint, on the
	// replica any page.
	Memory Fault = "memory"
)

// Faults lists all faults.
var Faults = []Fault{Kill, Power, Hang, Link, Isolate, Daemon, Memory}

// Victim is the member that a fault hits.
type Victim string

const (
	VictimPrimary Victim = "primary" // the host that runs the guest
	VictimReplica Victim = "replica" // the host that holds its replica
	VictimWitness Victim = "witness" // runs no guest and has no replication link
)

// During is the activity in progress when a fault is injected.
type During string

const (
	// DuringNothing: the guest is protected and nothing else happens.
	DuringNothing During = "none"
	// DuringResync: the fault hits the failed host again while it is resynchronizing.
	DuringResync During = "resync"
	// DuringSwitchover: a switchover has just been requested; the fault hits either host.
	DuringSwitchover During = "switchover"
)

// Options configures a demo.
type Options struct {
	// Fault and Rounds select unattended rounds. Without a fault, the demo plays its narrated story.
	Fault  Fault
	Rounds int
	Victim Victim // defaults to the primary
	During During
	Twice  bool   // repeat each round's fault on the new holder of the role, once the guest is protected again
	Load   bool   // run redis-benchmark throughout
	Seed   uint64 // for all random choices; 0 picks one
	// Short shortens the story for emulated hosts, where each second under load takes many real seconds.
	Short bool
	// Mode is the guest's replication mode.
	Mode raftstate.OutputMode
	// Silence is how long a host may be silent before its peer acts (timeouts.silence). The daemons' other timeouts are
	// scaled to match. 0 keeps the defaults.
	Silence time.Duration
	// Standby is timeouts.standby of all machines; a shorter one also makes them poll each other more often. 0 keeps
	// the default.
	Standby time.Duration
	// JournalBytes is dataplane.journal_bytes; 0 keeps the default.
	JournalBytes int64
	// MinTimeout is a lower bound for the timeouts of waits for an expected state. 0 keeps those that are ample on real
	// hardware.
	MinTimeout time.Duration
	// NoGuest creates a Stage without a guest, which needs no KVM.
	NoGuest bool
	// SpareLink connects a Stage's hosts by a second replication network, testbed.Spare.
	SpareLink bool
	// Binaries maps machine names to binaries that they run instead of testbed.Binary. If a file is replaced, the new
	// one runs from the next start of the machine's daemon.
	Binaries map[string]string
	// Dir is the parent of the demo's directory; empty for the system's default.
	Dir string
	// Keep keeps that directory afterwards.
	Keep bool
	// Verbose sets the daemons' log level to debug.
	Verbose bool
}

// ErrUsage is wrapped by the errors for invalid options.
var ErrUsage = errors.New("demo")

// Validate checks the options and fills in defaults.
func (o *Options) Validate() error {
	if o.During == "" {
		o.During = DuringNothing
	}
	if o.Victim == "" {
		o.Victim = VictimPrimary
	}
	switch {
	case o.Fault != "" && !slices.Contains(Faults, o.Fault):
		return fmt.Errorf("%w: unknown fault %q; valid faults: %s", ErrUsage, o.Fault, FaultNames())
	case !slices.Contains([]During{DuringNothing, DuringResync, DuringSwitchover}, o.During):
		return fmt.Errorf("%w: --during %q: use none, resync or switchover", ErrUsage, o.During)
	case !slices.Contains([]Victim{VictimPrimary, VictimReplica, VictimWitness}, o.Victim):
		return fmt.Errorf("%w: --victim %q: use primary, replica or witness", ErrUsage, o.Victim)
	case o.Fault == "" && (o.During != DuringNothing || o.Twice || o.Victim != VictimPrimary):
		return fmt.Errorf("%w: --during, --twice and --victim require --fault", ErrUsage)
	case o.Victim == VictimWitness && (o.Fault == Kill || o.Fault == Link || o.Fault == Memory):
		return fmt.Errorf("%w: a witness has no guest and no replication link: --fault %s does not apply", ErrUsage, o.Fault)
	case o.Victim != VictimPrimary && o.During != DuringNothing:
		return fmt.Errorf("%w: --during %s selects the victim automatically", ErrUsage, o.During)
	case o.Silence < 0:
		return fmt.Errorf("%w: --silence %v: use a duration such as 1s", ErrUsage, o.Silence)
	case o.Fault != "" && o.Rounds < 1:
		return fmt.Errorf("%w: --rounds %d: must be at least 1", ErrUsage, o.Rounds)
	}
	return nil
}

// FaultNames returns the names of the faults, separated by commas.
func FaultNames() string {
	var names []string
	for _, f := range Faults {
		names = append(names, string(f))
	}
	return strings.Join(names, ", ")
}
