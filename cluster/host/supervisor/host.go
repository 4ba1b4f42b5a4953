// Package supervisor keeps the guests of one host: it starts and ends their processes as the cluster's log says, prepares disks and taps for them, has
// them meet their peers, passes their proposals on, and stops a guest that should stop.
//
// Each guest has a Supervisor with a loop of its own, so that a disk or a process that hangs holds up no other guest. What a loop does is decided by
// package plan; the way is
//
//	assignment, marks, processes -> reconcile.Decide -> a process is started or ended, a command is proposed
//
// The daemon makes a Host, tells it of applied entries (Changed) and passes on operators' orders. For what neither this host's log nor its disks
// say, a Host asks the daemon back in four places only: Outlook, IsUp, BootHold and ImagePath. It decides nothing about who runs a guest.
package supervisor

import (
	"errors"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/failover/netreplay"
	"github.com/pollux-ha/pollux/cluster/failover/stonith"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/encryption"
)

// Deps are what a Host gets from the daemon that makes it.
type Deps struct {
	Config   *config.Config
	Log      *zap.Logger
	Tasks    *taskgroup.Group // all that a Host does ends with them
	Records  *eventqueue.Recorder
	Watchdog *stonith.Watchdog // nil: none
	Memory   *sensors.Memory   // of this host
	// Outlook tells what the cluster's other hosts mean for a guest here.
	Outlook func(raftstate.Assignment) Outlook
	// IsUp asks the host on which a guest runs whether the guest has booted. watched is for how long it has been seen to run.
	IsUp func(a raftstate.Assignment, watched time.Duration) bool
	// BootHold returns why a guest must not boot or resume yet, or "". It does not block, and a failover never calls it.
	BootHold func(raftstate.Assignment) string
	// ImagePath returns this host's file of a library image, or why there is none. It does not block.
	ImagePath func(name string) (string, error)
	// Keys returns the encryption keys. It does not block. nil: there are none.
	Keys func() encryption.Keys
	// LinkWorks tests whether this host reaches other members without packet loss. nil: it does.
	LinkWorks func() bool
	// DiskReplaced reports whether one of a guest's disk files was recently found to be another copy. It does not block, and may be nil.
	DiskReplaced func(guest string) bool
}

// Outlook is what this host can't tell of a guest by its own log and disks.
type Outlook struct {
	// Chosen says that, of the guest's hosts, this is where a replica is wanted.
	Chosen bool
	// Ahead says that the guest's replica is to move here, and that its disks come first.
	Ahead bool
	// Resumes says that this host is to resume the guest, which is suspended.
	Resumes bool
	// Booter is the host that is to boot the guest.
	Booter string
	// Unfit says why this host can't run the guest; "": it can.
	Unfit string
	// Peer is where the replica of a guest listens that runs here; zero: nowhere.
	Peer ipc.Peer
}

// Host keeps all guests of one host. It has a Supervisor for each guest that has something to do with the host.
type Host struct {
	Deps
	processes *process.Host
	standby   *netreplay.Buffer
	node      atomic.Pointer[consensus.Node] // nil before Begin
	cluster   string                         // its ID
	events    *audit.Log

	mu          sync.Mutex
	supervisors map[string]*Supervisor

	queue queue

	busy sync.Map // supervisors with living processes: few of thousands may have any

	held sync.Map // why no process may start, by guest: Hold

	forwarding sync.Mutex // processes are told assignments in the order of the log

	ending atomic.Bool // ShutDown
	bye    atomic.Bool // GiveUpReplicas
}

// New makes a Host that keeps nothing yet.
func New(p Deps) *Host {
	return &Host{Deps: p, processes: process.NewHost(p.Config, p.Log), standby: netreplay.New(p.Config, p.Log), supervisors: map[string]*Supervisor{}}
}

// Adopt takes up the processes of an earlier daemon. Before that nobody may be told that a process has ended.
func (h *Host) Adopt() error {
	found, err := h.processes.Adopt(h.Tasks.Context(), func(guest string) func(any) { return h.Supervisor(guest).tellFrom })
	if err != nil {
		return err
	}
	for _, p := range found {
		k := h.Supervisor(p.Guest)
		k.mu.Lock()
		select {
		case <-p.Done(): // its end was told before it was known
		default:
			k.hold(append(k.procs, p))
		}
		k.mu.Unlock()
	}
	return nil
}

// Begin has the guests kept as node's log says. cluster is the cluster's ID. events gets what may be done only once it is recorded.
func (h *Host) Begin(node *consensus.Node, cluster string, events *audit.Log) {
	h.cluster, h.events = cluster, events
	h.node.Store(node)
	h.Tasks.Begin(func() { h.processes.KeepCertificates(h.Tasks.Context()) })
	h.Tasks.Begin(h.findLeftovers)
	h.Tasks.Begin(func() { h.standby.Run(h.Tasks.Context(), node.GuestsOf) })
}

// guest returns a guest's assignment as this host's log has it. It is false before Begin, too.
func (h *Host) guest(name string) (raftstate.Assignment, bool) {
	if node := h.node.Load(); node != nil {
		return node.Guest(name)
	}
	return raftstate.Assignment{}, false
}

// current says whether this host's log has caught up with the cluster since the daemon's start. What it says before may be long past.
func (h *Host) current() bool {
	node := h.node.Load()
	return node != nil && node.Current()
}

// Supervisor finds the supervisor of a guest, or makes it.
func (h *Host) Supervisor(guest string) *Supervisor {
	h.mu.Lock()
	defer h.mu.Unlock()
	k, ok := h.supervisors[guest]
	if !ok {
		k = newSupervisor(h, guest)
		if !h.Tasks.Begin(func() { k.run(h.Tasks.Context()) }) {
			close(k.done) // the daemon is ending; nobody keeps anything any more
			return k
		}
		h.supervisors[guest] = k
	}
	return k
}

// Supervisors are those of all guests that have something to do with this host.
func (h *Host) Supervisors() []*Supervisor {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Values(h.supervisors))
}

// Fails is why this host can't start processes of a guest, or why they end at once, where that has been so several times in a row; "": it is not.
func (h *Host) Fails(guest string) string {
	k := h.kept(guest)
	if k == nil {
		return ""
	}
	why, _ := k.fails.Load().(string)
	return why
}

// Processes are all guests' living processes on this host.
func (h *Host) Processes() (all []*process.Process) {
	h.busy.Range(func(k, _ any) bool {
		all = append(all, k.(*Supervisor).Processes()...)
		return true
	})
	return all
}

// Outdated says whether a process runs another program than one that is started now would.
func (h *Host) Outdated(p *process.Process) bool { return h.processes.Outdated(p.PID()) }

// Nudge has all supervisors look again, as after a change of which no log tells.
func (h *Host) Nudge() {
	for _, k := range h.Supervisors() {
		k.Nudge()
	}
}

// NudgeBusy has the supervisors of some guests look again, if they have something to do.
func (h *Host) NudgeBusy(guests []string) {
	for _, guest := range guests {
		if k := h.kept(guest); k != nil && !k.rests.Load() {
			k.Nudge()
		}
	}
}

// Changed tells of an assignment that an applied entry has touched. It reports whether the guest has something to do with this host.
func (h *Host) Changed(a raftstate.Assignment, exists bool) bool {
	h.mu.Lock()
	k, ok := h.supervisors[a.Guest]
	h.mu.Unlock()
	if !ok {
		if !exists || !slices.Contains(a.Spec.Hosts, h.Config.Name) {
			return false
		}
		k = h.Supervisor(a.Guest)
	}
	h.standby.Refresh()
	for _, p := range k.Processes() {
		h.forward(p)
	}
	k.Nudge()
	return true
}

// forward tells a process the newest assignment that this host's own log has led to.
func (h *Host) forward(p *process.Process) {
	if !h.current() {
		return
	}
	h.forwarding.Lock()
	defer h.forwarding.Unlock()
	if a, ok := h.guest(p.Guest); ok {
		p.EncryptTo(h.keys().Current)
		p.Assign(a)
		h.insert(p, a)
	}
}

// ShutDown has no guest started here any more, for good: the machine is about to be switched off.
func (h *Host) ShutDown() { h.ending.Store(true) }

// ShutsDown reports whether ShutDown was called.
func (h *Host) ShutsDown() bool { return h.ending.Load() }

// GiveUpReplicas ends the replicas on a host that shuts down.
func (h *Host) GiveUpReplicas() {
	h.bye.Store(true)
	h.Nudge()
}

// gone ends the supervisor of a guest that was deleted, and puts away what the guest has left on this host.
func (h *Host) gone(k *Supervisor, last raftstate.Assignment) {
	created := last.Created
	if last.Guest == "" { // it was deleted while this daemon was away, if there ever was one
		created, _ = disks.Created(h.Config.GuestDir(k.Guest))
	}
	if created != 0 {
		if err := errors.Join(taps.Remove(last), disks.SetAside(h.Config, k.Guest, created)); err != nil {
			h.Log.Error("clean up a deleted guest", zap.String("guest", k.Guest), zap.Error(err))
		}
	}
	// Only now may a later guest of this name have a supervisor: its taps and its directory have the same names.
	h.mu.Lock()
	if h.supervisors[k.Guest] == k {
		delete(h.supervisors, k.Guest)
	}
	h.mu.Unlock()
	if a, exists := h.guest(k.Guest); exists {
		h.Changed(a, true) // this supervisor was told of it
	}
}

// findLeftovers has the disks put away of guests that were deleted while this daemon was away, and finds old copies of those that have
// other hosts now.
func (h *Host) findLeftovers() {
	for !h.current() {
		if !throttle.Sleep(h.Tasks.Context(), reconcileInterval) {
			return
		}
	}
	entries, err := os.ReadDir(h.Config.GuestsDir())
	if err != nil {
		h.Log.Error("look for the disks of deleted guests", zap.Error(err))
	}
	for _, e := range entries {
		if raftstate.ValidGuestName(e.Name()) {
			h.Supervisor(e.Name()) // one that finds no guest ends (gone)
		}
	}
}
