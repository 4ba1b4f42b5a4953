package peers

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/failover/switchover"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// ProcessInfo describes a data-plane process on some host.
type ProcessInfo struct {
	Guest          string              `json:"guest"`
	ProcessID      raftstate.ProcessID `json:"party"`
	PID            int                 `json:"pid"`
	Address        string              `json:"address"`        // of its checkpoint stream
	ExtraAddresses []string            `json:"also,omitempty"` // its addresses on further links
	Status         *ipc.Status         `json:"status,omitempty"`
	// Stopped is true if its vCPUs and output have provably stopped, whatever Status says, and it is only exiting.
	Stopped bool `json:"stopped,omitempty"`
	// Outdated is true if its binary has been replaced since it started.
	Outdated bool `json:"outdated,omitempty"`
	// SupportsPreseed is true if it supports ipc.CommandPreseed. Before level 3 it may not.
	SupportsPreseed bool `json:"copies_ahead,omitempty"`
	// SupportsLockstep is true if it has ipc.CapLockstep. Before level 3 it may not. CPUBusy is true if its guest's
	// mode allows lockstep, but the host has no spare CPUs.
	SupportsLockstep bool `json:"runs,omitempty"`
	CPUBusy          bool `json:"crowded,omitempty"`
	// Health is true if it has ipc.CapHealthProbes. Before level 5 it may not.
	Health bool `json:"reports_health,omitempty"`
	// Patches is true if it has ipc.CapPatches. Before level 4 it may not.
	Patches bool `json:"patches,omitempty"`
	// Bulk is true if it has ipc.CapBulk. Before level 5 it may not.
	Bulk bool `json:"bulk,omitempty"`
	// History is true if it has ipc.CapHistory. Before level 6 it may not.
	History bool `json:"history,omitempty"`
	// Queries is true if it has ipc.CapBlockQueries. Before level 5 it may not.
	Queries bool `json:"queries,omitempty"`
	// Mirrors is true if it supports mirror mode. Before level 4 it may not.
	Mirrors bool `json:"mirrors,omitempty"`
	// AgeSeconds is how long ago it was started.
	AgeSeconds float64 `json:"age_seconds,omitempty"`
	// Usage is its resource usage at the time of HostInfo.Load, or nil if unknown.
	Usage *hostinfo.Usage `json:"usage,omitempty"`
}

// HostInfo is a daemon's report about itself to the other members.
type HostInfo struct {
	Name      string            `json:"name"`
	Role      pki.Role          `json:"role"`
	Version   string            `json:"version"`
	Processes []ProcessInfo     `json:"processes"`
	Notes     map[string]string `json:"notes,omitempty"` // by guest, why it is not in its desired state
	// Inconsistent are the guests whose disk copies here are partly overwritten.
	Inconsistent map[string]*health.Inconsistent `json:"inconsistent,omitempty"`
	// Missing holds, by guest, why a disk file here is not the recorded copy.
	Missing map[string]string `json:"missing,omitempty"`
	// Imported are the guests with an image here whose first copy has not begun.
	Imported map[string]bool `json:"imported,omitempty"`
	// NotesSince is when each note began.
	NotesSince map[string]ipc.Timestamp `json:"notes_since,omitempty"`
	Forced     map[string]string        `json:"forced,omitempty"`  // by guest, why it was forced off; kept until it starts again
	Leaving    bool                     `json:"leaving,omitempty"` // it is moving its guests away before it stops
	// ShuttingDown is true if the host is shutting down, so that guests that can't move stop with it.
	ShuttingDown bool `json:"ending,omitempty"`
	// AtShutdown is what a shutdown would do with the mirrored guests that run there.
	AtShutdown map[string]switchover.Forecast `json:"at_shutdown,omitempty"`
	// OldCopies are the directories of copies left by guests that have moved to other hosts, by guest.
	OldCopies map[string]string `json:"old_copies,omitempty"`
	// Snapshots are the snapshots that it holds. DiskJobs are its running and recently finished restores, clones and
	// snapshots.
	Snapshots []hostinfo.Snapshot `json:"snapshots,omitempty"`
	DiskJobs  []hostinfo.DiskJob  `json:"disk_jobs,omitempty"`
	// Tasks are its running and just finished tasks.
	Tasks []hostinfo.Task `json:"orders,omitempty"`
	// Networks are the guest networks, by the guests' names for them.
	Networks map[string]diagnosis.Network `json:"networks,omitempty"`
	// Bridges is its configuration's table of that name.
	Bridges map[string]string `json:"bridges,omitempty"`
	// NICs are the guest NICs that have a problem there, by guest.
	NICs map[string][]diagnosis.NIC `json:"cards,omitempty"`
	// Certificate describes its own certificate.
	Certificate *Certificate `json:"certificate,omitempty"`
	// Gossip describes its gossip keys.
	Gossip *GossipKey `json:"gossip,omitempty"`
	// Problems are the findings of its daemon's self-check.
	Problems []alarms.Fault `json:"found,omitempty"`
	// Fencing describes its fence devices, its watchdog and its last fencings.
	Fencing *hostinfo.Fencing `json:"fencing,omitempty"`
	// AlarmsSince holds the Unix time in seconds at which it first saw each alarm, by alarm identity; see alarms.Tracker.
	AlarmsSince map[string]int64 `json:"alarms_since,omitempty"`
	// Stalled is true if nothing can be committed through it, even if others consider it the leader.
	Stalled bool `json:"stalled,omitempty"`
	// LogFull is true if its Raft log can't be written for lack of disk space.
	LogFull bool `json:"log_full,omitempty"`
	// FreeBytes is the free space for StateDir, or nil if unknown.
	FreeBytes *uint64 `json:"free_bytes,omitempty"`
	StateDir  string  `json:"state_dir,omitempty"`
	// FileSystems are those that Pollux uses there. That of StateDir is the first.
	FileSystems []hostinfo.FileSystem `json:"file_systems,omitempty"`
	// Storage is the host's storage, without its Guests.
	Storage []hostinfo.Storage `json:"storage,omitempty"`
	// Load holds the host's cumulative load counters. It is nil for a witness, or if there is no recent sample.
	Load *hostinfo.Load `json:"load,omitempty"`
	// Offer is a host's capacity for copies of guests, and Placing what the member knows about their placement.
	Offer   *hostinfo.Offer   `json:"offer,omitempty"`
	Placing *hostinfo.Placing `json:"placing,omitempty"`
	// SwitchedOff are the hosts that its fence devices have confirmed to be off, and how many seconds ago.
	SwitchedOff map[string]float64 `json:"switched_off,omitempty"`
	// Wall is its clock at the time of the response, in Unix nanoseconds.
	Wall int64 `json:"wall,omitempty"`
	// ClockOffset is how far that clock is ahead of the requester's, which computes it. The error is up to half the
	// round trip.
	ClockOffset time.Duration `json:"-"`
	// Part is set if this is a partial report.
	Part *Part `json:"part,omitempty"`
}

// Certificate is a daemon's report about its own certificate.
type Certificate struct {
	pki.Expiry
	// Issuer is true if the CA's key is on this member. CA is the CA's expiry.
	Issuer bool       `json:"issuer"`
	CA     pki.Expiry `json:"ca"`
	// Copy proves that a backup of that key exists. It is nil if this member knows of none.
	Copy *pki.CopyProof `json:"copy,omitempty"`
}

// GossipKey is a daemon's report about its gossip keys. A fingerprint distinguishes keys without revealing them.
type GossipKey struct {
	Accepts string `json:"takes"` // fingerprint of the newest key that it accepts
	Uses    string `json:"uses"`
}
