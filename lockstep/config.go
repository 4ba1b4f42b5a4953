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

// Machine is what an Engine needs of vmm.Machine.
type Machine interface {
	RAM() *memory.RAM
	// RequestPause makes OnPause run soon, also while the vCPUs stay stopped. It is called with the
	// Engine's mutex held and must not wait for a pause.
	RequestPause()
	Stop() error
	SetDirtyLogging(on bool) error
	// Rewatch begins the record of written pages anew. Captures leave out the pages that Watch has not come to yet; what is
	// written to the others from then on is in the next one.
	Rewatch() error
	Watch(upTo int) error
	DirtyCount() (int, error)
	// NotifyIdle calls fn once, with the device lock held, when the guest has nothing to do; nil cancels. It is called with the Engine's
	// mutex held.
	NotifyIdle(fn func())
	// NotifyBusy has each vCPU call fn, without a lock, whenever it has run for some milliseconds; nil cancels. It is called with the
	// Engine's mutex held.
	NotifyBusy(fn func())
	Emit(nic int, frame []byte) error
	OnReceive(fn func(nic int, frame []byte))
	CopyDisk(disk int, offset, n int64)
	ReadDisk(disk int, offset, n int64, piece func(offset, n int64, data []byte), done func(error))
	// ChangingDisks names what requests in flight change, or have changed and not reported.
	ChangingDisks(fn func(disk int, offset, n int64))
}

// Pause is what an Engine needs of vmm.Pause.
type Pause interface {
	Capture(c *vmm.Capture) error
	State() ([]byte, error)
}

// Host is the process around an Engine. None of its methods may block, or call back into the Engine
// before it has returned.
type Host interface {
	// Propose passes a question on to Raft; Answered or Assigned follow.
	Propose(raftstate.Command)
	// WriteMarker makes the disk marker of a term durable, then calls Engine.MarkerDurable.
	WriteMarker(raftstate.Term)
	// Refused says why an operator's order is not followed.
	Refused(why string)
	// Ended is the last call: the vCPUs have stopped for good, disk I/O has drained, what was held has
	// been dropped, the stream is closed.
	Ended(outcome primaryfsm.Outcome, a raftstate.Assignment, why string)
	// Healed says that a damaged page of guest memory, by its page index, was replaced with the replica's copy.
	Healed(page int, took time.Duration)
	// ReplicaLost says that the replica's copies of pages are of no use, and are sent again: they are damaged,
	// or (differs) hold something else than this host's.
	ReplicaLost(pages []uint32, differs bool)
	// ReplicaDiskLost says the same of ranges of a disk.
	ReplicaDiskLost(disk int, ranges []checkpoint.BlockRange, differs bool)
	// LinkChanged says that a link to the peer has failed, or is good again.
	LinkChanged(ipc.Link)
	// Changed says that Status would tell something new.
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

// Route is one way to a peer.
type Route = dialer.Route

// ErrMute is what Config.Dial returns where a connection is made, and then nothing larger than its first packets arrives.
var ErrMute = dialer.ErrMute

// Config is what an Engine is made of. Zero values of tunables mean their defaults.
type Config struct {
	Guest   string
	Self    raftstate.ProcessID
	Machine Machine
	Host    Host
	// Dial opens an authenticated connection to a peer.
	Dial func(ctx context.Context, r Route) (net.Conn, error)
	// Ready returns a connection that the old primary of a switchover has made (see Engine.CallAhead), and its link; nil: there is none. It may be
	// nil itself.
	Ready func(raftstate.ProcessID) (conn net.Conn, link int)
	// Disks are the guest's at the moment: one may be plugged in or out. Nil: it has none.
	Disks func() []Disk
	// Record says what was written to them since the replica's had the same. Nil: they are always compared as a whole.
	Record Record
	// Checksums may be nil: this host's disks then count as good.
	Checksums Checksums
	// Boot is the digest of what the guest boots from (checkpoint.BootDigest).
	Boot checkpoint.Digest
	// Console takes what the guest wrote to its console, when it may be seen. Nil drops it.
	Console func(p []byte)
	// Agent takes what the guest's agent said, when it may be heard. Nil drops it.
	Agent func(p []byte)
	// Account is told once, when nothing can leave any more, what has left. It must not block. It may be nil.
	Account func(Account)
	// Vitals returns this host's health, and Degraded logs a slow part. They must not block. Either both are nil or neither.
	Vitals   func() degradation.Host
	Degraded func(why string)
	// MACs are the addresses that the guest's network cards have now, for announcements. It must not wait
	// for a pause. Nil announces nothing.
	MACs func() []net.HardwareAddr
	// SlotState is the state that epochs without memory carry (vmm.Machine.SlotState). It must not block. It may be nil.
	SlotState func() []byte
	Log       *zap.Logger
	// OneProcessor says that this host has no second one: what the guest's clients do here, and what it does itself, waits for the Engine.
	OneProcessor bool

	// Heartbeat is the engine's pulse: how often a silent stream hears of us, and the unit of the
	// epoch policy. Silence is when the peer's silence makes us ask Raft.
	Heartbeat time.Duration
	Silence   time.Duration
	// MaxEpoch bounds an epoch that nobody waits for. A guest that does next to nothing is left
	// alone for up to ten times as long.
	MaxEpoch time.Duration
	// AskAgain is when a question without an answer is put again.
	AskAgain time.Duration
	// SwitchoverLimit is when a switchover without an outcome is given up.
	SwitchoverLimit time.Duration
	// AckLimit is when a replica that lives but acknowledges nothing counts as lost, ipc.SyncSilences times longer while
	// it is being filled.
	AckLimit time.Duration
	// DecideEvery is how often it is decided between checkpoints and lockstep, for a guest whose mode allows both.
	DecideEvery time.Duration

	InFlight       int // epochs captured and not acknowledged
	DemandInFlight int // with so many in flight waiting output does not end an epoch, an Ack will
	DirtyBudget    int // pages that end an epoch
	FillPages      int // pages of a synchronization that travel in one epoch
	HoldBytes      int // output held at most; more is dropped, as by a full network card
	WriteBytes     int // disk writes of one epoch that end it; four times as many stop the guest
	Lanes          int // additional connections for large epochs, up to checkpoint.MaxLanes; 0: none
	LaneBytes      int // size from which an epoch takes them
	CachePages     int // of the encoder
	ScrubPages     int // a second, that are compared with the replica's; negative: none
	ScrubBytes     int // of disks a second, the same; large disks get more

	// Now is a clock that never steps and counts suspends. It is never 0.
	Now func() time.Duration
}

const defaultDirtyBudget = 4096

func (c *Config) setDefaults() error {
	if c.Machine == nil || c.Host == nil || c.Dial == nil {
		return errors.New("lockstep: machine, host and dial must be given")
	}
	if c.Self.IsZero() || c.Guest == "" {
		return errors.New("lockstep: guest and own party must be named")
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
	setDuration(&c.AskAgain, ipc.DefaultAskAgain)
	setDuration(&c.SwitchoverLimit, 2*time.Second)
	setDuration(&c.AckLimit, 5*time.Second)
	setDuration(&c.DecideEvery, governor.Every)
	setInt(&c.InFlight, 3)
	setInt(&c.DemandInFlight, 1)
	setInt(&c.DirtyBudget, defaultDirtyBudget)
	setInt(&c.FillPages, 4096)
	setInt(&c.HoldBytes, 32<<20)
	setInt(&c.WriteBytes, 8<<20)
	setInt(&c.LaneBytes, 1<<20)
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
