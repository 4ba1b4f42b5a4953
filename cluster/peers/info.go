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

// ProcessInfo is a data-plane process of some host.
type ProcessInfo struct {
	Guest     string              `json:"guest"`
	ProcessID raftstate.ProcessID `json:"party"`
	PID       int                 `json:"pid"`
	Address   string              `json:"address"`        // of its checkpoint stream
	Also      []string            `json:"also,omitempty"` // the same over further links
	Status    *ipc.Status         `json:"status,omitempty"`
	// Outdated says that its program has been replaced since it was started.
	Outdated bool `json:"outdated,omitempty"`
	// CopiesAhead says that it follows ipc.OrderAhead. Before level 3: it may not.
	CopiesAhead bool `json:"copies_ahead,omitempty"`
	// Runs says that it follows ipc.RunsBeside. Before level 3: it may not. Crowded says that its guest's mode would let it, and that the host has no
	// processors to spare.
	Runs    bool `json:"runs,omitempty"`
	Crowded bool `json:"crowded,omitempty"`
	// Health says that it follows ipc.ReportsHealth. Before level 5: it may not.
	Health bool `json:"reports_health,omitempty"`
	// Patches says that it follows ipc.ReadsPatches. Before level 4: it may not.
	Patches bool `json:"patches,omitempty"`
	// Bulk says that it follows ipc.ReadsBulk. Before level 5: it may not.
	Bulk bool `json:"bulk,omitempty"`
	// Queries says that it follows ipc.AnswersQueries. Before level 5: it may not.
	Queries bool `json:"queries,omitempty"`
	// Mirrors says that it supports mirror mode. Before level 4: it may not.
	Mirrors bool `json:"mirrors,omitempty"`
	// AgeSeconds is how long ago it was started.
	AgeSeconds float64 `json:"age_seconds,omitempty"`
	// Usage is what it had taken of its host at the moment of HostInfo.Load; nil: not known.
	Usage *hostinfo.Usage `json:"usage,omitempty"`
}

// HostInfo is what a daemon tells the others of itself.
type HostInfo struct {
	Name      string            `json:"name"`
	Role      pki.Role          `json:"role"`
	Version   string            `json:"version"`
	Processes []ProcessInfo     `json:"processes"`
	Notes     map[string]string `json:"notes,omitempty"` // by guest: why it is not where it should be
	// Inconsistent are the guests whose disk copies here are partly overwritten.
	Inconsistent map[string]*health.Inconsistent `json:"inconsistent,omitempty"`
	// Missing says, by guest, why a disk file here is not the recorded copy.
	Missing map[string]string `json:"missing,omitempty"`
	// NotesSince is when each note began.
	NotesSince map[string]ipc.Moment `json:"notes_since,omitempty"`
	Forced     map[string]string     `json:"forced,omitempty"`  // by guest: why it was stopped by force, until it starts again
	Leaving    bool                  `json:"leaving,omitempty"` // it gives its guests away, and ends
	// Ending says that the machine shuts down, and that guests which can't go elsewhere end with it.
	Ending bool `json:"ending,omitempty"`
	// AtShutdown is what a shutdown would do with the mirrored guests that run there.
	AtShutdown map[string]switchover.Forecast `json:"at_shutdown,omitempty"`
	// OldCopies are the directories of copies that guests with other hosts have left, by guest.
	OldCopies map[string]string `json:"old_copies,omitempty"`
	// Snapshots are those that it keeps, and DiskJobs its restores, clones and snapshots that are under way or have ended lately.
	Snapshots []hostinfo.Snapshot `json:"snapshots,omitempty"`
	DiskJobs  []hostinfo.DiskJob  `json:"disk_jobs,omitempty"`
	// Tasks are those that it runs or has just ended.
	Tasks []hostinfo.Task `json:"orders,omitempty"`
	// Networks are those of guests, by the name that they use.
	Networks map[string]diagnosis.Network `json:"networks,omitempty"`
	// Bridges is its configuration's table of that name.
	Bridges map[string]string `json:"bridges,omitempty"`
	// Cards are network cards of guests that are not as they should be there, by guest.
	Cards map[string][]diagnosis.Card `json:"cards,omitempty"`
	// Certificate is its own.
	Certificate *Certificate `json:"certificate,omitempty"`
	// Gossip tells of its key for gossip.
	Gossip *GossipKey `json:"gossip,omitempty"`
	// Found is what its daemon has found wrong with itself.
	Found []alarms.Trouble `json:"found,omitempty"`
	// Fencing is what it knows of its fence devices and its watchdog, and how its last fencings went.
	Fencing *hostinfo.Fencing `json:"fencing,omitempty"`
	// AlarmsSince is since when it has known of alarms, in seconds since 1970, by their identities: see alarms.Book.
	AlarmsSince map[string]int64 `json:"alarms_since,omitempty"`
	// Stalled says that nothing is decided through it, whoever takes it for the leader.
	Stalled bool `json:"stalled,omitempty"`
	// LogFull says that its Raft log can't be written for lack of disk space.
	LogFull bool `json:"log_full,omitempty"`
	// FreeBytes is the room that is left for StateDir; missing: not known.
	FreeBytes *uint64 `json:"free_bytes,omitempty"`
	StateDir  string  `json:"state_dir,omitempty"`
	// FileSystems are those that the product uses there; that of StateDir is the first.
	FileSystems []hostinfo.FileSystem `json:"file_systems,omitempty"`
	// Storage is that of a host, without its Guests.
	Storage []hostinfo.Storage `json:"storage,omitempty"`
	// Load is what the host has done so far; nil: it is a witness, or has not looked lately.
	Load *hostinfo.Load `json:"load,omitempty"`
	// Offer is what a host has for copies of guests, and Placing what the member knows about their placement.
	Offer   *hostinfo.Offer   `json:"offer,omitempty"`
	Placing *hostinfo.Placing `json:"placing,omitempty"`
	// SwitchedOff are the hosts that its fence devices have confirmed to be off, and how many seconds ago.
	SwitchedOff map[string]float64 `json:"switched_off,omitempty"`
	// Wall is its clock as it answers, in nanoseconds since 1970.
	Wall int64 `json:"wall,omitempty"`
	// Ahead is by how much that clock is ahead of the asker's, who finds it out; half of the round trip may be wrong with it.
	Ahead time.Duration `json:"-"`
	// Part says that this is not all that the member has to tell; missing: it is.
	Part *Part `json:"part,omitempty"`
}

// Certificate is what a daemon tells of its own.
type Certificate struct {
	pki.Expiry
	// Issuer says that the CA's key lies on this machine, and CA until when the CA is good.
	Issuer bool       `json:"issuer"`
	CA     pki.Expiry `json:"ca"`
	// Copy shows that there is a copy of that key in somebody's hands; missing: this member has heard of none.
	Copy *pki.CopyProof `json:"copy,omitempty"`
}

// GossipKey is what a daemon tells of its keys. A mark tells keys apart and gives none away.
type GossipKey struct {
	Takes string `json:"takes"` // the mark of the newest one that it hears
	Uses  string `json:"uses"`
}
