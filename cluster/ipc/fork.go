package ipc

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/hostfile"
)

// OrderFork has a replica's process serve a fork of itself on the socket that comes along.
const OrderFork = "fork"

// ForkCommand is the program's command for the process in which a fork runs. It reads a ForkConfig from its standard input, and ends when that is
// closed. It writes a ForkState to its standard output whenever that has changed, one a line.
const ForkCommand = "fork"

// ForkSocket is the descriptor of that process's socket to the replica.
const ForkSocket = 3

// ForkLimits bound what a fork takes.
type ForkLimits struct {
	// RoomBytes is how much the replica keeps for it in memory, and also how much it may write to its own disks.
	RoomBytes int64         `json:"room_bytes"`
	Time      time.Duration `json:"time_ns"`
	// Compare is for how long the fork gets the frames that the guest gets, and their answers are compared. Such a fork has no network. 0: it does not.
	Compare time.Duration `json:"compare_ns,omitempty"`
}

// ForkConfig is all that a fork's process is told.
type ForkConfig struct {
	// Process is the replica's, without disks and certificates, and with a user of its own.
	Process   ProcessConfig  `json:"process"`
	BootFiles hostfile.Rules `json:"boot_files"`
	Limits    ForkLimits     `json:"limits"`
	// Neighbour is the address that the fork's network namespace has on the wire of one of the guest's cards.
	Neighbour netip.Prefix `json:"neighbour"`
	Card      int          `json:"card"`
}

// ForkTap is what a card's tap is called in a fork's network namespace.
func ForkTap(card int) string { return fmt.Sprint("card", card) }

// ForkState is how far a fork has come.
type ForkState struct {
	Epoch       raftstate.Epoch `json:"epoch,omitempty"`
	Confinement string          `json:"confinement,omitempty"` // as in Status
	Copied      int             `json:"copied,omitempty"`      // of its memory, in percent
	Runs        bool            `json:"runs,omitempty"`
	Boots       bool            `json:"boots,omitempty"` // it is a fork of a mirror, and boots from its disks
	Comparison  Comparison      `json:"comparison,omitzero"`
	// Over says why it has ended, and Broken that this was the guest's doing, or that of its state.
	Over   string `json:"over,omitempty"`
	Broken bool   `json:"broken,omitempty"`
}
