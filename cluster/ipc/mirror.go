package ipc

const (
	// CapMirror is in Hello.Capabilities if the process supports mirror mode. Version 0.3.0 does not.
	CapMirror = "mirror"
	// ModeMirrored is the Status.Mode of both processes while the replica holds only the disks.
	ModeMirrored = "mirrored"
	// CommandBoot answers FactAwaitsBoot.
	CommandBoot = "boot"
	// CommandMemory makes the primary replicate the guest's memory for Command.Lease, to prepare a switchover. Version
	// 0.4.0 does not support it.
	CommandMemory = "memory"
	// CommandRestart keeps the guest mirrored for Command.Lease, while it shuts down to restart on its mirror. It is
	// supported with CommandMemory.
	CommandRestart = "restart"
)

// The kinds of Fact in mirror mode.
const (
	FactMemoryCopy = "memory-copy" // the memory is being copied to the mirror; see SyncDone and SyncTotal
	FactSwitchover = "switchover"  // a switchover waits for that copy
	FactRestart    = "restart"     // a CommandRestart is in force
	FactFallback   = "fallback"    // the guest is mirrored because its replica was too slow; Until is the next attempt
	FactNoMirror   = "no-mirror"   // the replica's process is too old for mirror mode
	FactAwaitsBoot = "awaits-boot" // the guest has failed over to this mirror, and waits for the guests that it starts after
	FactSuspects   = "suspects"    // the mirror has lost its primary, and waits for the restart delay; Text is why
)
