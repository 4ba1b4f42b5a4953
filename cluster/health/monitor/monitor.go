// Package monitor looks at its own host for signs of trouble, again and again, and moves guests away from a host that is worse than the other one.
//
// Package host/watch does the looking and package diagnosis judges. This package has the loops, and what follows from a sign:
//
//	a network or a card is back     -> its guests announce their addresses again
//	a full file system has room     -> what could not start for want of room is tried again
//	too many memory errors          -> the cluster is asked to keep this host out (package quarantine)
//	a guest is better off elsewhere -> it is switched over to its replica (Relief)
//
// The daemon makes one Monitor, a witness's too, and, on a host, one Relief.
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

// How often this host is looked at.
const (
	networkEvery = time.Second
	memoryEvery  = 3 * time.Second
	roomEvery    = 5 * time.Second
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
	p        Deps
	networks *sensors.Networks
	rooms    *sensors.FileSystems
	modules  *sensors.Modules
}

// New makes a Monitor that has not looked yet.
func New(p Deps) *Monitor {
	return &Monitor{
		p: p, networks: sensors.NewNetworks(p.Config, p.Log, p.Records), rooms: sensors.NewFileSystems(p.Config.StateDir, p.Log),
		modules: sensors.NewModules(p.Config, p.Log),
	}
}

// Begin has the host watched until the daemon ends. A witness has file systems only.
func (l *Monitor) Begin() {
	l.p.Tasks.Begin(l.watchRoom)
	if l.p.Role != pki.RoleHost {
		return
	}
	l.p.Tasks.Begin(l.watchNetworks)
	l.p.Tasks.Begin(l.testPeers)
	if !l.p.Config.Predict.Off {
		l.p.Tasks.Begin(l.watchMemory)
	}
}

// Networks returns the networks of guests, by the guests' names for them, and the cards that have a problem, by guest.
func (l *Monitor) Networks() (networks map[string]diagnosis.Network, cards map[string][]diagnosis.Card) {
	return l.networks.Info()
}

// FileSystems returns those that the product uses here. That of the state directory is the first.
func (l *Monitor) FileSystems() []hostinfo.FileSystem { return l.rooms.Info() }

// watchNetworks watches the networks and cards of all guests that may run here.
func (l *Monitor) watchNetworks() {
	defer l.networks.Close()
	for throttle.Sleep(l.p.Tasks.Context(), networkEvery) {
		runs := map[string]bool{}
		for _, p := range l.p.Supervisors.Processes() {
			runs[p.Guest] = true
		}
		for _, guest := range l.networks.Look(l.retag(l.connected()), runs, l.p.RemoteProcesses.LeadOut()) {
			l.announce(guest)
		}
	}
}

// connected returns the guests that may run on this host and have a network card.
func (l *Monitor) connected() (all []raftstate.Assignment) {
	for a := range l.p.Node.CurrentGuestsOf(l.p.Config.Name) {
		if len(a.Spec.Nets) > 0 {
			all = append(all, *a)
		}
	}
	return all
}

// announce has a guest that runs here announce its addresses to its networks again.
func (l *Monitor) announce(guest string) {
	a, exists := l.p.Node.Guest(guest)
	if !exists || a.Primary.Host != l.p.Config.Name || !a.Runs() {
		return
	}
	if p := l.p.Supervisors.Supervisor(guest).Process(a.Primary); p != nil && p.Follows(ipc.OrderAnnounce) { // before level 2: it may not know the order
		p.Order(ipc.OrderAnnounce)
	}
}

// watchRoom watches this host's file systems.
func (l *Monitor) watchRoom() {
	for more := true; more; more = throttle.Sleep(l.p.Tasks.Context(), roomEvery) {
		if !l.rooms.Look(places(l.p.Config, l.p.Node.CurrentGuestsOf(l.p.Config.Name))) {
			continue
		}
		for _, k := range l.p.Supervisors.Supervisors() {
			k.Retry() // what could not be started for want of room
		}
	}
}

// places lists what needs room on a host, for itself and for those of the guests that may run there.
func places(cfg *config.Config, guests iter.Seq[*raftstate.Assignment]) []sensors.Place {
	all := []sensors.Place{{Path: cfg.StateDir, Use: "state_dir"}, {Path: cfg.RunDir, Use: "run_dir"}}
	for _, name := range cfg.StorageNames()[1:] {
		all = append(all, sensors.Place{Path: filepath.Clean(cfg.Storage[name]), Use: "storage " + name, Storage: true})
	}
	for a := range guests {
		if !slices.Contains(a.Spec.Hosts, cfg.Name) {
			continue
		}
		dir, rests := cfg.GuestDir(a.Guest), a.Mode == raftstate.Stopped && a.Desired != raftstate.DesiredRunning
		for i, disk := range a.Spec.AllDisks() {
			if !disk.ReadOnly {
				all = append(all, sensors.Place{Path: disks.Path(dir, a.Spec, i), Use: "guest " + a.Guest, Rests: rests})
			}
		}
	}
	return all
}
