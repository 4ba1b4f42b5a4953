package raftstate

import (
	"fmt"
	"slices"
)

// OutputMode is the configured replication mode. By itself it changes no role in the assignment.
type OutputMode string

const (
	// Checkpoints holds all output until its epoch is acknowledged. A Spec stores it as "".
	Checkpoints OutputMode = "checkpoints"
	// Lockstep also runs the guest on the replica while that is beneficial, and releases output that both copies have
	// produced.
	Lockstep OutputMode = "lockstep"
	// AlwaysLockstep uses lockstep even when it is not beneficial. It is meant for benchmarks and tests.
	AlwaysLockstep OutputMode = "always-lockstep"
	// Mirror replicates only the disks. A failover restarts the guest.
	Mirror OutputMode = "mirror"
)

// Level returns the cluster level that this value requires, in addition to the level of the field that holds it.
func (m OutputMode) Level() int {
	if m == Mirror {
		return 4
	}
	return 1
}

// OutputModes returns the user-facing names of all modes.
func OutputModes() []string {
	return []string{string(Checkpoints), string(Lockstep), string(AlwaysLockstep), string(Mirror)}
}

// RunsReplica reports whether the replica may run the guest.
func (m OutputMode) RunsReplica() bool { return m == Lockstep || m == AlwaysLockstep }

// Stored returns the mode in the form that a Spec stores.
func (m OutputMode) Stored() OutputMode {
	if m == Checkpoints {
		return ""
	}
	return m
}

// Named is the inverse of Stored: it returns the user-facing name.
func (m OutputMode) Named() OutputMode {
	if m == "" {
		return Checkpoints
	}
	return m
}

// CheckOutputMode returns an error if m is not a known mode.
func CheckOutputMode(m OutputMode) error {
	if slices.Contains(OutputModes(), string(m.Named())) {
		return nil
	}
	return fmt.Errorf("mode %q: %s, %s, %s and %s are possible", m, Checkpoints, Lockstep, AlwaysLockstep, Mirror)
}
