// Package supervisor manages the guests of one host. It starts and stops their processes as the cluster's log requires,
// prepares their disks and taps, connects them to their peers, forwards their proposals, and shuts down guests that
// should stop.
//
// Each guest has a Supervisor with its own loop, so a hung disk or process delays no other guest. Package reconcile
// decides what a loop does:
//
//	assignment, disk markers, processes -> reconcile.Decide -> start or stop a process, propose a command
//
// The daemon creates a Host, notifies it of applied entries (Changed) and passes on operators' requests. For what
// neither the local log nor the local disks can answer, a Host calls back into the daemon through Deps, chiefly
// Outlook, IsUp, BootHold and ImagePath. It never decides which host runs a guest.
package supervisor

import (
	"cmp"
	"context"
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
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/encryption"
)

// Deps are a Host's dependencies, which the daemon provides.
type Deps struct {
	Config   *config.Config
	Log      *zap.Logger
	Tasks    *taskgroup.Group // runs all of the Host's goroutines
	Records  *eventqueue.Recorder
	Watchdog *stonith.Watchdog // nil if there is none
	Memory   *sensors.Memory   // of this host
	// Outlook returns what the cluster's other hosts imply for a guest on this one.
	Outlook func(raftstate.Assignment) Outlook
	// IsUp asks the host that runs a guest whether the guest has booted. watched is how long it has been observed
	// running.
	IsUp func(a raftstate.Assignment, watched time.Duration) bool
	// BootHold returns why a guest must not boot or resume yet, or "". It does not block, and a failover never calls it.
	BootHold func(raftstate.Assignment) string
	// ImagePath returns this host's file for a library image, or an error if there is none. It does not block.
	ImagePath func(name string) (string, error)
	// Keys returns the encryption keys. It does not block, and is nil if there are none.
	Keys func() encryption.Keys
	// LinkWorks tests whether this host reaches other members without packet loss. If it is nil, that is assumed.
	LinkWorks func() bool
	// DiskReplaced reports whether one of a guest's disk files was recently found to be another copy. It does not
	// block, and may be nil.
	DiskReplaced func(guest string) bool
	// Ask sends a query to another member.
	Ask netreplay.AskFunc
}

// Outlook is what this host can't derive about a guest from its own log and disks.
type Outlook struct {
	// Chosen is true if this is the host, among the guest's, where a replica is wanted.
	Chosen bool
	// Preseed is true if the guest's replica is to move here, and its disks are copied first.
	Preseed bool
	// Resumes is true if this host should resume the suspended guest.
	Resumes bool
	// Booter is the host that should boot the guest.
	Booter string
	// Unfit is why this host can't run the guest, or "".
	Unfit string
	// Peer is the replica's process for a guest that runs here, or zero if there is none.
	Peer ipc.Peer
	// Pair is zero unless the guest is stopped.
	Pair reconcile.Pair
}

// Host manages all guests of one host. It has a Supervisor for each guest that involves the host.
type Host struct {
	Deps
	processes *process.Host
	frames    *netreplay.Buffer
	node      atomic.Pointer[consensus.Node] // nil before Start
	cluster   string                         // the cluster's ID
	events    *audit.Log

	mu          sync.Mutex
	supervisors map[string]*Supervisor

	queue     queue
	copyTurns copyTurns

	busy sync.Map // the supervisors with live processes, which may be few among thousands

	held sync.Map // the reason given to Hold, by guest

	forwarding sync.Mutex // ensures that processes get assignments in log order

	shuttingDown atomic.Bool // set by ShutDown
	dropReplicas atomic.Bool // set by GiveUpReplicas
}

// New returns a Host without guests.
func New(p Deps) *Host {
	return &Host{Deps: p, processes: process.NewHost(p.Config, p.Log), frames: netreplay.New(p.Config, p.Log, p.Ask), supervisors: map[string]*Supervisor{}}
}

// Adopt attaches to the processes of an earlier daemon. No process may be reported as exited before that.
func (h *Host) Adopt() error {
	found, err := h.processes.Adopt(h.Tasks.Context(), func(guest string) func(any) { return h.Supervisor(guest).handleProcessEvent })
	if err != nil {
		return err
	}
	for _, p := range found {
		k := h.Supervisor(p.Guest)
		k.mu.Lock()
		select {
		case <-p.Done(): // its exit event arrived before it was registered
		default:
			k.setProcesses(append(k.procs, p))
		}
		k.mu.Unlock()
	}
	return nil
}

// Start begins to manage guests according to node's log. cluster is the cluster's ID. events records the actions that
// must be logged before they happen.
func (h *Host) Start(node *consensus.Node, cluster string, events *audit.Log) {
	h.cluster, h.events = cluster, events
	h.node.Store(node)
	h.Tasks.Go(func() { h.processes.RefreshCertificates(h.Tasks.Context()) })
	h.Tasks.Go(h.findLeftovers)
	h.Tasks.Go(func() { h.frames.Run(h.Tasks.Context(), node.GuestsOf) })
}

// AnswerFrames handles netreplay.Call.
func (h *Host) AnswerFrames(_ context.Context, from pki.Peer, body []byte) (any, error) {
	return h.frames.Answer(from.Name, body, h.guest)
}

// guest returns a guest's assignment from this host's log. Before Start it finds none.
func (h *Host) guest(name string) (raftstate.Assignment, bool) {
	if node := h.node.Load(); node != nil {
		return node.Guest(name)
	}
	return raftstate.Assignment{}, false
}

// caughtUp reports whether this host's log has caught up with the cluster since the daemon started. Until then it may
// be far behind.
func (h *Host) caughtUp() bool {
	node := h.node.Load()
	return node != nil && node.Current()
}

// Supervisor returns a guest's supervisor, creating it if needed.
func (h *Host) Supervisor(guest string) *Supervisor {
	h.mu.Lock()
	defer h.mu.Unlock()
	k, ok := h.supervisors[guest]
	if !ok {
		k = newSupervisor(h, guest)
		if !h.Tasks.Go(func() { k.run(h.Tasks.Context()) }) {
			close(k.done) // the daemon is stopping, so the loop never runs
			return k
		}
		h.supervisors[guest] = k
	}
	return k
}

// Supervisors returns the supervisors of all guests that involve this host.
func (h *Host) Supervisors() []*Supervisor {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Values(h.supervisors))
}

// StartFailure returns why a guest's processes have repeatedly failed to start or exited at once on this host, or "".
func (h *Host) StartFailure(guest string) string {
	k := h.lookup(guest)
	if k == nil {
		return ""
	}
	why, _ := k.failure.Load().(string)
	return why
}

// Processes returns the live processes of all guests on this host.
func (h *Host) Processes() (all []*process.Process) {
	h.busy.Range(func(k, _ any) bool {
		all = append(all, k.(*Supervisor).Processes()...)
		return true
	})
	return all
}

// Outdated reports whether an upgrade has replaced the binary that a process runs.
func (h *Host) Outdated(p *process.Process) bool { return h.processes.Outdated(p.PID()) }

// Wake makes all supervisors reconcile, for example after a change that is not in the log.
func (h *Host) Wake() {
	for _, k := range h.Supervisors() {
		k.Wake()
	}
}

// WakeBusy wakes the supervisors of the given guests, unless they are idle.
func (h *Host) WakeBusy(guests []string) {
	for _, guest := range guests {
		if k := h.lookup(guest); k != nil && !k.isIdle.Load() {
			k.Wake()
		}
	}
}

// Changed notifies the Host that an applied entry has touched an assignment. It reports whether the guest involves this
// host.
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
	h.frames.Refresh()
	for _, p := range k.Processes() {
		h.forward(p)
	}
	k.Wake()
	return true
}

// forward sends a process the newest assignment from this host's own log.
func (h *Host) forward(p *process.Process) {
	if !h.caughtUp() {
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

// ShutDown permanently stops guests from starting here, because the host is about to power off.
func (h *Host) ShutDown() { h.shuttingDown.Store(true) }

// ShuttingDown reports whether ShutDown was called.
func (h *Host) ShuttingDown() bool { return h.shuttingDown.Load() }

// GiveUpReplicas stops the replicas on a host that is shutting down.
func (h *Host) GiveUpReplicas() {
	h.dropReplicas.Store(true)
	h.Wake()
}

// removeGuest unregisters the supervisor of a deleted guest, removes the guest's taps and sets its disks aside. Those
// of a renamed guest are parked. It returns false if that must be tried again.
func (h *Host) removeGuest(k *Supervisor, last raftstate.Assignment) bool {
	moved, err := h.vacate(k.Guest)
	if err != nil {
		k.SetNote("the directory of a renamed guest can't be moved: " + err.Error())
		return false
	}
	created, _ := disks.Created(h.Config.GuestDir(k.Guest)) // last is zero if it was deleted while this daemon was down
	_, renamed := h.node.Load().RenamedGuest(cmp.Or(created, last.Created))
	if created = cmp.Or(created, last.Created); moved || renamed {
		err = taps.RemoveFrom(k.Guest, 0)
	} else if created != 0 {
		err = errors.Join(taps.Remove(last), disks.SetAside(h.Config, k.Guest, created))
	}
	if err != nil {
		h.Log.Error("clean up a deleted guest", zap.String("guest", k.Guest), zap.Error(err))
	}
	// Only now may a later guest of this name get a supervisor, because its taps and directory have the same names.
	h.mu.Lock()
	if h.supervisors[k.Guest] == k {
		delete(h.supervisors, k.Guest)
	}
	h.mu.Unlock()
	if a, exists := h.guest(k.Guest); exists {
		h.Changed(a, true) // the old supervisor received its notification
	}
	h.findParked()
	return true
}

// findLeftovers starts a supervisor for each guest directory. These set aside the disks of guests that were deleted
// while this daemon was down, and find old copies of guests that have moved to other hosts.
func (h *Host) findLeftovers() {
	for !h.caughtUp() {
		if !throttle.Sleep(h.Tasks.Context(), reconcileInterval) {
			return
		}
	}
	defer h.findParked()
	entries, err := os.ReadDir(h.Config.GuestsDir())
	if err != nil {
		h.Log.Error("look for the disks of deleted guests", zap.Error(err))
	}
	for _, e := range entries {
		if raftstate.ValidGuestName(e.Name()) {
			h.Supervisor(e.Name()) // it exits if there is no such guest (removeGuest)
		}
	}
}
