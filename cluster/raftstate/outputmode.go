package raftstate

import (
	"fmt"
	"slices"
)

// OutputMode is how the operator wants a guest replicated. By itself it changes nobody's rights.
type OutputMode string

const (
	// Checkpoints has each answer wait for its epoch. A Spec has "" for it.
	Checkpoints OutputMode = "checkpoints"
	// Lockstep has the replica run too while that pays, and answers leave that both copies give.
	Lockstep OutputMode = "lockstep"
	// AlwaysLockstep has it run whether that pays or not: for measurements and tests.
	AlwaysLockstep OutputMode = "always-lockstep"
	// Mirror replicates only the disks. A failover restarts the guest.
	Mirror OutputMode = "mirror"
)

// Level is the cluster level that the value needs, beyond that of the field that holds it.
func (m OutputMode) Level() int {
	if m == Mirror {
		return 4
	}
	return 1
}

// OutputModes are all of them, as people say them.
func OutputModes() []string {
	return []string{string(Checkpoints), string(Lockstep), string(AlwaysLockstep), string(Mirror)}
}

// Runs reports whether the replica may run the guest.
func (m OutputMode) Runs() bool { return m == Lockstep || m == AlwaysLockstep }

// Stored is the mode as a Spec has it.
func (m OutputMode) Stored() OutputMode {
	if m == Checkpoints {
		return ""
	}
	return m
}

// Named is the mode of a Spec as people say it.
func (m OutputMode) Named() OutputMode {
	if m == "" {
		return Checkpoints
	}
	return m
}

// CheckOutputMode says what is wrong with a mode.
func CheckOutputMode(m OutputMode) error {
	if slices.Contains(OutputModes(), string(m.Named())) {
		return nil
	}
	return fmt.Errorf("mode %q: %s, %s, %s and %s are possible", m, Checkpoints, Lockstep, AlwaysLockstep, Mirror)
}
