package ipc

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/hostfile"
)

// CommandFork makes a replica's process serve a fork of itself on the attached socket.
const CommandFork = "fork"

// ForkSubcommand is the subcommand that runs a fork's process. It reads a ForkConfig from stdin, and exits when stdin
// is closed. It writes a ForkState to stdout on every change, one per line.
const ForkSubcommand = "fork"

// ForkSocket is that process's file descriptor for the socket to the replica.
const ForkSocket = 3

// ForkNetwork is the path by which that process opens a shared network namespace.
const ForkNetwork = "/proc/self/fd/4"

// ForkLimits limits a fork's resources.
type ForkLimits struct {
	// BufferBytes limits what the replica keeps in memory for the fork, and also what the fork may write to its own
	// disks.
	BufferBytes int64         `json:"room_bytes"`
	Time        time.Duration `json:"time_ns"`
	// Compare is how long the fork receives the guest's incoming frames, and the responses of both are compared. Such a
	// fork has no network. 0 disables the comparison.
	Compare time.Duration `json:"compare_ns,omitempty"`
}

// ForkConfig is the complete configuration of a fork's process.
type ForkConfig struct {
	// Process is the replica's configuration, without disks and certificates, and with a separate user.
	Process   ProcessConfig  `json:"process"`
	BootFiles hostfile.Rules `json:"boot_files"`
	Limits    ForkLimits     `json:"limits"`
	// Neighbour is the address of the fork's network namespace on the link of one of the guest's NICs.
	Neighbour netip.Prefix `json:"neighbour"`
	NIC       int          `json:"card"`
	// Bridges has one for each NIC, if the fork shares a network with others. They are in the namespace Process.NetNS.
	Bridges []string `json:"bridges,omitempty"`
}

// ForkTap returns the name of a NIC's tap in a fork's network namespace.
func ForkTap(nic int) string { return fmt.Sprint("card", nic) }

// ForkState is the progress of a fork.
type ForkState struct {
	Epoch       raftstate.Epoch `json:"epoch,omitempty"`
	Confinement string          `json:"confinement,omitempty"` // as in Status
	Copied      int             `json:"copied,omitempty"`      // percentage of the memory
	Running     bool            `json:"runs,omitempty"`
	Boots       bool            `json:"boots,omitempty"` // it is a fork of a mirror, and boots from its disks
	Comparison  Comparison      `json:"comparison,omitzero"`
	// ExitReason is why the fork ended. Broken is true if the guest or its state was the cause.
	ExitReason string `json:"over,omitempty"`
	Broken     bool   `json:"broken,omitempty"`
}
