package lockstep

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/fencing/degradation"
	"github.com/pollux-ha/pollux/lockstep/dialer"
	"github.com/pollux-ha/pollux/lockstep/governor"
	"github.com/pollux-ha/pollux/lockstep/initialsync"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// Machine is the part of vmm.Machine that an Engine uses.
type Machine interface {
	RAM() *memory.RAM
	// RequestPause makes OnPause run soon, even if the vCPUs are already stopped. It is called with the Engine's mutex
	// held and must not wait for a pause.
	RequestPause()
	Stop() error
	SetDirtyLogging(on bool) error
	// Rewatch restarts dirty page tracking. Captures omit the pages that Watch has not reached yet. Once Watch has
	// reached a page, a write to it appears in the next capture.
	Rewatch() error
	Watch(upTo int) error
	DirtyCount() (int, error)
	// NotifyIdle calls fn once, with the device lock held, when the guest has nothing to do; nil cancels. It is called
	// with the Engine's mutex held.
	NotifyIdle(fn func())
	// NotifyBusy has each vCPU call fn, without a lock, whenever it has run for some milliseconds; nil cancels. It is
	// called with the Engine's mutex held.
	NotifyBusy(fn func())
	Emit(nic int, frame []byte) error
	OnReceive(fn func(nic int, frame []byte))
	CopyDisk(disk int, offset, n int64)
	ReadDisk(disk int, offset, n int64, piece func(offset, n int64, data []byte), done func(error))
	// ChangingDisks calls fn for each range that an in-flight request is changing, or has changed but not yet reported.
	ChangingDisks(fn func(disk int, offset, n int64))
}

// Pause is the part of vmm.Pause that an Engine uses.
type Pause interface {
	Capture(c *vmm.Capture) error
	State() ([]byte, error)
}

// Host is the process that contains an Engine. Its methods must not block, or call back into the Engine before they
// return.
type Host interface {
	// Propose submits a command to Raft. The host responds with Engine.Answered or Engine.Assigned.
	Propose(raftstate.Command)
	// WriteMarker makes the disk marker of a term durable, then calls Engine.MarkerDurable.
	WriteMarker(raftstate.Term)
	// Refused reports why an operator's request was rejected.
	Refused(why string)
	// Ended is the last call. The vCPUs have stopped permanently, disk I/O has drained, held output has been dropped,
	// and the stream is closed.
	Ended(outcome primaryfsm.Outcome, a raftstate.Assignment, why string)
	// Healed reports that the damaged guest page with the given index was replaced with the replica's copy.
	Healed(page int, took time.Duration)
	// ReplicaLost reports that the replica's copies of pages are unusable and will be resent. They are damaged or, if
	// differs is true, their content differs from this host's.
	ReplicaLost(pages []uint32, differs bool)
	// ReplicaDiskLost is like ReplicaLost, for ranges of a disk.
	ReplicaDiskLost(disk int, ranges []checkpoint.BlockRange, differs bool)
	// LinkChanged reports that a link to the peer has failed or recovered.
	LinkChanged(ipc.Link)
	// Changed reports that the result of Engine.Status has changed.
	Changed()
}

// Disk is the primary's copy of a disk, to be compared with the replica's.
type Disk = initialsync.Disk

func (c *Config) disks() []Disk {
	if c.Disks == nil {
		return nil
	}
	return c.Disks()
}

// Route is one network path to a peer.
type Route = dialer.Route

// ErrBlackhole is returned by Config.Dial if a connection is established, but nothing larger than its first packets
// arrives.
var ErrBlackhole = dialer.ErrBlackhole

// Config configures an Engine. A tunable that is zero takes its default.
type Config struct {
	Guest   string
	Self    raftstate.ProcessID
	Machine Machine
	Host    Host
	// Dial opens an authenticated connection to a peer.
	Dial func(ctx context.Context, r Route) (net.Conn, error)
	// SpareConn returns a connection that the old primary opened before a switchover (see Engine.Preconnect) and its
	// link, or nil if there is none. SpareConn may be nil.
	SpareConn func(raftstate.ProcessID) (conn net.Conn, link int)
	// Disks returns the guest's current disks, which change with hot-plugging. If nil, the guest has none.
	Disks func() []Disk
	// Record tracks writes since the disks last matched the replica's. If nil, disks are always compared in full.
	Record Record
	// Checksums may be nil, in which case this host's disks are assumed to be intact.
	Checksums Checksums
	// Boot is the digest of what the guest boots from (checkpoint.BootDigest).
	Boot checkpoint.Digest
	// Console receives the guest's console output once it is released. If nil, the output is dropped.
	Console func(p []byte)
	// Agent receives the guest agent's output once it is released. If nil, the output is dropped.
	Agent func(p []byte)
	// Account is called once, when no more output can leave, with what was released. It must not block. It may be nil.
	Account func(Account)
	// HostHealth returns this host's health, and Degraded logs a slow component. They must not block. Set both or
	// neither.
	HostHealth func() degradation.Host
	Degraded   func(why string)
	// MACs returns the current addresses of the guest's NICs, for announcements. It must not wait for a pause. If nil,
	// nothing is announced.
	MACs func() []net.HardwareAddr
	// SlotState is the state that epochs without memory carry (vmm.Machine.SlotState). It must not block. It may be nil.
	SlotState func() []byte
	Log       *zap.Logger
	// SingleCPU is true if this host has a single CPU, so that the guest and its local clients wait while the Engine
	// runs.
	SingleCPU bool

	// Heartbeat is the period of the Engine's tick, the heartbeat interval on an idle stream, and the time unit of the
	// epoch policy. Silence is how long the peer may be silent before the Engine proposes a change to Raft.
	Heartbeat time.Duration
	Silence   time.Duration
	// MaxEpoch limits the length of an epoch that no output waits for. For a nearly idle guest, an epoch may last up to
	// ten times as long.
	MaxEpoch time.Duration
	// RetryInterval is the retry interval for an unanswered proposal.
	RetryInterval time.Duration
	// SwitchoverTimeout is the timeout after which an undecided switchover is abandoned.
	SwitchoverTimeout time.Duration
	// AckTimeout is the timeout after which a live replica that acknowledges nothing counts as lost. It is
	// ipc.SyncSilenceFactor times longer during a sync, unless the guest is paused for the replica.
	AckTimeout time.Duration
	// DecideInterval is the interval of decisions between checkpoints and lockstep, for a guest whose mode allows both.
	DecideInterval time.Duration

	InFlight       int // limit on captured, unacknowledged epochs
	DemandInFlight int // with this many in flight, held output ends its epoch only at the next Ack
	DirtyBudget    int // dirty pages that end an epoch
	SyncPages      int // pages of a sync per epoch
	HoldBytes      int // limit on held output; the excess is dropped, as by a full NIC queue
	WriteBytes     int // bytes of disk writes that end an epoch; four times as many pause the guest
	Lanes          int // additional connections for large epochs, up to checkpoint.MaxLanes; 0 for none
	LaneBytes      int // minimum size of an epoch that uses the lanes
	CachePages     int // size of the encoder's page cache
	ScrubPages     int // pages per second to compare with the replica's; negative for none
	ScrubBytes     int // the same for disk bytes; large disks are scrubbed faster

	// Now is a monotonic clock that keeps counting while the host is suspended. It never returns 0.
	Now func() time.Duration
}

const defaultDirtyBudget = 4096

func (c *Config) setDefaults() error {
	if c.Machine == nil || c.Host == nil || c.Dial == nil {
		return errors.New("lockstep: machine, host and dial must be given")
	}
	if c.Self.IsZero() || c.Guest == "" {
		return errors.New("lockstep: the guest and this process's ID are required")
	}
	if c.Log == nil {
		c.Log = zap.NewNop()
	}
	if c.Now == nil {
		c.Now = fencing.Boot
	}
	setDuration(&c.Heartbeat, ipc.DefaultHeartbeat)
	setDuration(&c.Silence, ipc.DefaultSilence)
	setDuration(&c.MaxEpoch, ipc.DefaultMaxEpoch)
	setDuration(&c.RetryInterval, ipc.DefaultRetry)
	setDuration(&c.SwitchoverTimeout, 2*time.Second)
	setDuration(&c.AckTimeout, 5*time.Second)
	setDuration(&c.DecideInterval, governor.Interval)
	setInt(&c.InFlight, 3)
	setInt(&c.DemandInFlight, 1)
	setInt(&c.DirtyBudget, defaultDirtyBudget)
	setInt(&c.SyncPages, 4096)
	setInt(&c.HoldBytes, 32<<20)
	setInt(&c.WriteBytes, 8<<20)
	setInt(&c.LaneBytes, largeLaneBytes)
	setInt(&c.CachePages, checkpoint.DefaultCachePages)
	setInt(&c.ScrubPages, 128)
	setInt(&c.ScrubBytes, 4<<20)
	if c.Silence < 2*c.Heartbeat {
		return fmt.Errorf("lockstep: silence (%v) must be at least twice the heartbeat (%v)", c.Silence, c.Heartbeat)
	}
	return nil
}

func setDuration(v *time.Duration, d time.Duration) {
	if *v == 0 {
		*v = d
	}
}

func setInt(v *int, d int) {
	if *v == 0 {
		*v = d
	}
}
