package raftstate

import (
	"cmp"
	"fmt"
	"time"
)

const (
	// DefaultRestartDelay applies to a Spec without RestartDelayMS.
	DefaultRestartDelay = 10 * time.Second
	// MirrorPrecedence is how long the host of an exited primary waits for the mirror to restart the guest. The mirror
	// is preferred because it also has the unflushed writes.
	MirrorPrecedence = 10 * time.Second

	minRestartDelayMS = 1000
	maxRestartDelayMS = 24 * 60 * 60 * 1000
)

// RestartDelay returns how long a mirror waits for an unresponsive primary.
func (s Spec) RestartDelay() time.Duration {
	return cmp.Or(time.Duration(s.RestartDelayMS)*time.Millisecond, DefaultRestartDelay)
}

func checkRestartDelay(ms uint32) error {
	if ms != 0 && (ms < minRestartDelayMS || ms > maxRestartDelayMS) {
		return fmt.Errorf("restart_delay_ms = %d: between %d and %d, or 0 for the default", ms, minRestartDelayMS, maxRestartDelayMS)
	}
	return nil
}

// CanStartWithoutMirror reports whether a host may boot the guest although the mirror may still be alive. This is safe
// because the exited primary's disks have every flushed write, a mirror has no memory to lose, and Raft serializes the
// Start and the mirror's Promote.
func (a Assignment) CanStartWithoutMirror(host string) bool {
	return a.Mirrored && a.Primary.Host == host && a.IsGone(a.Primary)
}

// FaultTolerant reports whether a failover would keep the guest's memory and connections.
func (a Assignment) FaultTolerant() bool { return a.Mode == Protected && !a.Mirrored }

// Restarts reports whether the primary was promoted from a mirror, and therefore boots the guest from its disks.
func (a Assignment) Restarts() bool { return a.Restarted != 0 && a.Restarted == a.PrimaryTerm }

// ModeMirrored is the ReportedMode of a mirrored guest. It is never stored.
const ModeMirrored Mode = "mirrored"

// ReportedMode returns the mode to show to users and in the API, where "protected" means fault tolerant.
func (a Assignment) ReportedMode() Mode {
	if a.Mirrored {
		return ModeMirrored
	}
	return a.Mode
}

// Degraded reports whether the guest is only mirrored although it is configured to be fault tolerant.
func (a Assignment) Degraded() bool { return a.Mirrored && a.Spec.Mode != Mirror }

// AwaitsMemory reports whether the guest is Degraded and its settings do not allow it to stay that way.
func (a Assignment) AwaitsMemory() bool { return a.Degraded() && a.Spec.MirrorAfterMS == 0 }

// MayMirror reports whether the guest is mirrored, or can become mirrored at any time.
func (a Assignment) MayMirror() bool {
	return a.Mirrored || a.Spec.Mode == Mirror || a.Spec.MirrorAfterMS != 0
}

// RoleChanges returns the term minus the mode changes. While it is constant, the primary and the replica have kept
// their roles without interruption.
func (a Assignment) RoleChanges() Term { return a.Term - a.ModeChanges }

// dropMemory reduces a fault-tolerant guest's replica to a mirror.
func dropMemory(a *Assignment, cmd Command) string {
	if r := requireProtectedPrimary(a, cmd); r != "" {
		return r
	}
	if a.Mirrored {
		return "the guest is already mirrored"
	}
	a.Term++
	a.ModeChanges++
	a.Mirrored = true
	return ""
}

// protectMemory makes a mirrored guest fault tolerant. The replica's memory is complete from the command's epoch on.
func protectMemory(a *Assignment, cmd Command) string {
	if r := requireProtectedPrimary(a, cmd); r != "" {
		return r
	}
	if !a.Mirrored {
		return "the guest is not mirrored"
	}
	a.Term++
	a.ModeChanges++
	a.Mirrored, a.Base, a.BaseTerm = false, cmd.Epoch, cmd.Term
	return ""
}

// failOver makes the replica the primary.
func failOver(a *Assignment) {
	installPrimary(a, a.Replica)
	if a.Mirrored {
		a.Restarted = a.PrimaryTerm
	}
	a.Mode, a.Replica = Solo, ProcessID{}
}

// CheckSlow validates a Spec's DropReplicaMS and MirrorAfterMS.
func CheckSlow(dropMS, mirrorMS uint32) error {
	switch {
	case mirrorMS != 0 && mirrorMS < 1000:
		return fmt.Errorf("mirror_after_ms = %d: at least 1000, or 0 for a guest that never falls back to a mirror", mirrorMS)
	case mirrorMS != 0 && dropMS != 0:
		return fmt.Errorf("drop_replica_ms = %d and mirror_after_ms = %d: set only one of them", dropMS, mirrorMS)
	}
	return CheckDrop(dropMS)
}

func setSlow(a *Assignment, cmd Command) string {
	if err := CheckSlow(cmd.DropReplicaMS, cmd.MirrorAfterMS); err != nil {
		return err.Error()
	}
	a.Spec.DropReplicaMS, a.Spec.MirrorAfterMS = cmd.DropReplicaMS, cmd.MirrorAfterMS
	return ""
}
