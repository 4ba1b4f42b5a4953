// Package monitor polls its own host for problems, and moves guests away from a host that is worse than their
// replica's.
//
// Package sensors samples, and package diagnosis evaluates. This package runs the loops and reacts:
//
//	a network or NIC recovers       -> its guests announce their addresses again
//	a full file system has space    -> starts that failed for lack of space are retried
//	too many memory errors          -> the host's quarantine is proposed (package quarantine)
//	a guest is better off elsewhere -> it is switched over to its replica (Evacuator)
//
// Every daemon has one Monitor, including a witness's. A host's daemon also has one Evacuator.
package monitor

import (
	"iter"
	"path/filepath"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement/quarantine"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// Polling intervals.
const (
	networkInterval = time.Second
	memoryInterval  = 3 * time.Second
	spaceInterval   = 5 * time.Second
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config          *config.Config
	Role            pki.Role // the daemon's own
	Log             *zap.Logger
	Records         *eventqueue.Recorder
	Operators       *operations.Log
	Tasks           *taskgroup.Group
	Node            *consensus.Node
	Supervisors     *supervisor.Host
	Quarantine      *quarantine.Quarantine
	RemoteProcesses *peers.RemoteProcesses
	Peers           *peers.Client
}

// Monitor watches one host.
type Monitor struct {
	deps        Deps
	networks    *sensors.Networks
	fileSystems *sensors.FileSystems
	modules     *sensors.Modules
}

// New returns a Monitor that is not yet started.
func New(p Deps) *Monitor {
	return &Monitor{
		deps: p, networks: sensors.NewNetworks(p.Config, p.Log, p.Records), fileSystems: sensors.NewFileSystems(p.Config.StateDir, p.Log),
		modules: sensors.NewModules(p.Config, p.Log),
	}
}

// Start monitors the host until the daemon stops. On a witness it monitors only file systems.
func (l *Monitor) Start() {
	l.deps.Tasks.Go(l.watchSpace)
	if l.deps.Role != pki.RoleHost {
		return
	}
	l.deps.Tasks.Go(l.watchNetworks)
	l.deps.Tasks.Go(l.testPeers)
	if !l.deps.Config.Predict.Off {
		l.deps.Tasks.Go(l.watchMemory)
	}
}

// Networks returns the guest networks, by the guests' names for them, and the NICs that have a problem, by guest.
func (l *Monitor) Networks() (networks map[string]diagnosis.Network, nics map[string][]diagnosis.NIC) {
	return l.networks.Info()
}

// FileSystems returns the file systems that Pollux uses here. That of the state directory is the first.
func (l *Monitor) FileSystems() []hostinfo.FileSystem { return l.fileSystems.Info() }

// watchNetworks polls the networks and NICs of all guests that may run here.
func (l *Monitor) watchNetworks() {
	defer l.networks.Close()
	for throttle.Sleep(l.deps.Tasks.Context(), networkInterval) {
		runs := map[string]bool{}
		for _, p := range l.deps.Supervisors.Processes() {
			runs[p.Guest] = true
		}
		for _, guest := range l.networks.Poll(l.retag(l.connected()), runs, l.deps.RemoteProcesses.UplinkHosts()) {
			l.announce(guest)
		}
	}
}

// connected returns the guests that may run on this host and have a NIC.
func (l *Monitor) connected() (all []raftstate.Assignment) {
	for a := range l.deps.Node.CurrentGuestsOf(l.deps.Config.Name) {
		if len(a.Spec.Nets) > 0 {
			all = append(all, *a)
		}
	}
	return all
}

// announce makes a guest that runs here announce its addresses to its networks again.
func (l *Monitor) announce(guest string) {
	a, exists := l.deps.Node.Guest(guest)
	if !exists || a.Primary.Host != l.deps.Config.Name || !a.Runs() {
		return
	}
	if p := l.deps.Supervisors.Supervisor(guest).Process(a.Primary); p != nil && p.Supports(ipc.CommandAnnounce) { // before level 2 it may not support the command
		p.SendKind(ipc.CommandAnnounce)
	}
}

// watchSpace polls this host's file systems.
func (l *Monitor) watchSpace() {
	for more := true; more; more = throttle.Sleep(l.deps.Tasks.Context(), spaceInterval) {
		if !l.fileSystems.Poll(places(l.deps.Config, l.deps.Node.CurrentGuestsOf(l.deps.Config.Name))) {
			continue
		}
		for _, k := range l.deps.Supervisors.Supervisors() {
			k.Retry() // retry starts that failed for lack of space
		}
	}
}

// places lists the paths that need free space: the host's own, and those of the guests that may run there.
func places(cfg *config.Config, guests iter.Seq[*raftstate.Assignment]) []sensors.Place {
	all := []sensors.Place{{Path: cfg.StateDir, Use: "state_dir"}, {Path: cfg.RunDir, Use: "run_dir"}}
	for _, name := range cfg.StorageNames()[1:] {
		all = append(all, sensors.Place{Path: filepath.Clean(cfg.Storage[name]), Use: "storage " + name, Storage: true})
	}
	for a := range guests {
		if !slices.Contains(a.Spec.Hosts, cfg.Name) {
			continue
		}
		dir, idle := cfg.GuestDir(a.Guest), a.Mode == raftstate.Stopped && a.Desired != raftstate.DesiredRunning
		for i, disk := range a.Spec.AllDisks() {
			if !disk.ReadOnly {
				all = append(all, sensors.Place{Path: disks.Path(dir, a.Spec, i), Use: "guest " + a.Guest, Idle: idle})
			}
		}
	}
	return all
}
