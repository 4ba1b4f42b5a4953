package daemon

import (
	"context"
	"path/filepath"

	"github.com/pollux-ha/pollux/cluster/backup/backupjobs"
	"github.com/pollux-ha/pollux/cluster/backup/catalog"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/backup/exports"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/drill/drillrunner"
	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/guests/consoles"
	"github.com/pollux-ha/pollux/cluster/guests/cpumodel"
	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/cluster/guests/faultinject"
	"github.com/pollux-ha/pollux/cluster/guests/guestagent"
	"github.com/pollux-ha/pollux/cluster/guests/volumes"
	"github.com/pollux-ha/pollux/cluster/host/diskusage"
	"github.com/pollux-ha/pollux/cluster/images/library"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site/sitesync"
	"github.com/pollux-ha/pollux/cluster/site/standby"
)

// Guests holds the components that implement guest operations.
type Guests struct {
	Register   *guests.Registry    // creates, deletes and reconfigures guests
	Control    *guests.Control     // starts, stops and moves guests
	Places     *guests.Relocator   // changes a guest's hosts
	Agents     *guestagent.Agents  // talks to guest agents
	Consoles   *consoles.Consoles  // reads console output
	Backups    *backupjobs.Jobs    // runs backup plans
	Exports    *exports.Exports    // exports point-in-time disks to backup software
	Faults     *faultinject.Faults // injects faults
	Trials     *faultinject.Trials // manages trial guests, which exist to test failover
	Drills     *drillrunner.Drills // runs forks of replicas
	Hosts      *admission.Hosts    // checks which hosts can accept a guest
	Restores   *guests.Restores    // plans restores, clones and snapshots
	DiskJobs   *diskjobs.Manager   // runs what Restores has planned
	Sites      *sitesync.Sites     // exchanges backups with other clusters
	CPUs       *cpumodel.CPUs
	Dispatcher *dispatch.Dispatcher // routes operations to the hosts that execute them

	Snapshots *backupjobs.Snapshots // runs snapshot schedules
	Catalog   *catalog.Catalog      // lists and verifies restore points
	Points    *exports.Points       // opens restore points without restoring them
	Library   *library.Library      // holds ISO images
	Storage   *diskusage.Watch      // measures the usage of disk directories
	Volumes   *volumes.Service      // purges and abandons disk directories
}

// newGuests creates the components. d.node must be set.
func (d *Daemon) newGuests() (g Guests) {
	g.CPUs = cpumodel.New(d.name, d.cpu, d.node)
	g.Catalog = catalog.New(catalog.Deps{Keyring: d.keyring, Config: d.cfg, Cluster: d.cluster.ID, Log: d.log, Node: d.node, Gossip: d.gossip, Records: d.records})
	g.Agents = guestagent.New(guestagent.Deps{
		Host: d.name, Role: d.role, Tasks: d.tasks, Node: d.node, Supervisors: d.supervisors, Peers: d.peers, Reports: d.reports, Log: d.operators,
		Signatures: d.signatures,
	})
	g.Storage = d.newStorage()
	standbys := standby.NewStore(filepath.Join(d.cfg.StateDir, "standby"))
	g.DiskJobs = diskjobs.New(diskjobs.Deps{
		Config: d.cfg, Role: d.role, Cluster: d.cluster.ID, Logger: d.log, Tasks: d.tasks, Node: d.node, Supervisors: d.supervisors, Agents: g.Agents, Peers: d.peers,
		Storage: g.Storage, Catalog: g.Catalog, Standbys: standbys, Keyring: d.keyring, Records: d.records, Log: d.operators, Signatures: d.signatures,
	})
	plans := backupjobs.Deps{
		Config: d.cfg, Cluster: d.cluster.ID, Log: d.log, Tasks: d.tasks, Node: d.node, Gossip: d.gossip, Peers: d.peers, Supervisors: d.supervisors,
		Operators: d.operators, Records: d.records, Events: d.audit, DiskJobs: g.DiskJobs, Catalog: g.Catalog, Keyring: d.keyring,
	}
	g.Backups = backupjobs.New(plans)
	g.Catalog.AddSource(g.Backups.Locations)
	g.Drills = drillrunner.New(drillrunner.Deps{Config: d.cfg, Log: d.log, Tasks: d.tasks, Node: d.node, Supervisors: d.supervisors, Records: d.records, Operators: d.operators, SavesMemory: g.DiskJobs.SavesMemory})
	g.Dispatcher = dispatch.New(dispatch.Deps{Config: d.cfg, Role: d.role, Node: d.node, Supervisors: d.supervisors, Evacuation: d.evacuation, Backups: g.Backups, Drills: g.Drills, Done: d.Done(), Peers: d.peers, Log: d.operators, Signatures: d.signatures})
	g.Library = library.New(library.Deps{
		Config: d.cfg, Role: d.role, Log: d.log, Node: d.node, Gossip: d.gossip, Peers: d.peers, Changed: d.supervisors.ImageChanged,
	})
	g.Hosts = admission.New(admission.Deps{
		Config: d.cfg, Role: d.role, Log: d.log, Node: d.node, Gossip: d.gossip, Supervisors: d.supervisors, Peers: d.peers, Reports: d.reports,
		CPUs: g.CPUs, Quarantine: d.quarantine, Library: g.Library, Storage: g.Storage,
	})
	g.Volumes = &volumes.Service{
		Config: d.cfg, Node: d.node, Storage: g.Storage, Hosts: g.Hosts, Catalog: g.Catalog, Peers: d.peers, Log: d.operators, Signatures: d.signatures,
		AwaitSetAside: g.DiskJobs.AwaitSetAside,
	}
	parts := guests.Deps{
		Config: d.cfg, Role: d.role, Node: d.node, Gossip: d.gossip, Reports: d.reports, Log: d.operators, Logger: d.log, Dispatcher: g.Dispatcher, Hosts: g.Hosts,
		CPUs: g.CPUs, Quarantine: d.quarantine, Evacuation: d.evacuation, Fencer: d.fencer, Supervisors: d.supervisors, Records: d.records,
	}
	g.Register, g.Control, g.Places = guests.NewRegistry(parts), guests.NewControl(parts), guests.NewRelocator(parts)
	g.Exports = &exports.Exports{Host: d.name, Node: d.node, Supervisors: d.supervisors, Log: d.operators, RefreshTracking: g.DiskJobs.RefreshTracking}
	g.Points = &exports.Points{Config: d.cfg, Tasks: d.tasks, Catalog: g.Catalog, Peers: d.peers, Log: d.operators, Records: d.records, Signatures: d.signatures}
	g.Consoles = consoles.New(consoles.Deps{Config: d.cfg, Host: d.name, Node: d.node, Supervisors: d.supervisors, Peers: d.peers, Log: d.operators, Signatures: d.signatures})
	g.Snapshots = backupjobs.NewSnapshots(plans)
	g.Restores = guests.NewRestores(parts, g.DiskJobs, g.Catalog)
	g.Sites = sitesync.New(sitesync.Deps{
		Config: d.cfg, Identity: d.id, Log: d.log, Tasks: d.tasks, Node: d.node, Gossip: d.gossip, Backups: g.Backups, DiskJobs: g.DiskJobs,
		Operators: d.operators, Records: d.records, Events: d.audit, Catalog: g.Catalog, Keyring: d.keyring,
		Cluster: d.cluster.ID, Standbys: standbys, Peers: d.peers, Supervisors: d.supervisors,
	})
	g.Catalog.AddSource(g.Sites.Locations)
	g.Catalog.OnDamage = func(ctx context.Context, p restorepoint.Point) {
		g.Sites.OnDamage(p)
		g.Backups.OnDamage(ctx, p)
	}
	g.Faults = faultinject.NewFaults(d.node, d.operators, g.Dispatcher)
	g.Trials = faultinject.New(faultinject.Deps{
		Config: d.cfg, Role: d.role, Log: d.log, Tasks: d.tasks, Node: d.node, Reports: d.reports, Register: g.Register, Control: g.Control,
	})
	return g
}

// bootHold returns why a guest must not boot here yet, or "".
func (d *Daemon) bootHold(a raftstate.Assignment) string {
	if why := d.guests.Library.BootHold(a); why != "" {
		return why
	}
	return d.guests.Sites.BootHold(a) // last, because it treats its own "" as the start of a boot
}
