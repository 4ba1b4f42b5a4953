// Package diskjobs runs a host's jobs that restore a guest's disks, clone a guest, and create and delete snapshots.
// Each copies the disks as of one point in time:
//
//	from   a backup in a directory, a snapshot, a stopped guest, or a running guest (through a temporary backup)
//	to     a stopped guest, a new guest (restore.go), a snapshot (snapshot.go), or a backup (backup.go)
//
// Jobs run in the background. Package guests chooses the host and defines the new guest.
//
// Invariants: A guest's disks are changed only after the cluster has committed to the new ones, which are complete and
// durable by then (disks.Staged). No job leaves a lock behind: the next daemon finishes what was committed and discards
// the rest. A job stops before its file system is full.
package diskjobs

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/backup/catalog"
	"github.com/pollux-ha/pollux/cluster/backup/keyring"
	"github.com/pollux-ha/pollux/cluster/backup/settings"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotstore"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/guests/guestagent"
	"github.com/pollux-ha/pollux/cluster/host/diskusage"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site/standby"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/storage/space"
)

// Call is the name of the RPC between members.
const Call = "disk-job"

// Kinds of Request besides the jobs of package hostinfo.
const (
	Inspect        = "look"            // describe the origin; changes nothing
	Cancel         = "cancel-disk-job" // cancel the guest's job
	DeleteSnapshot = "delete-snapshot"
	Import         = "scan-backups" // add the backups in a directory to the restore points
)

// Origin identifies the source disks. Without Directory, Snapshot and Standby, they are the guest's current disks.
type Origin struct {
	Guest     string `json:"guest"`
	Directory string `json:"directory,omitempty"`
	Backup    int    `json:"backup,omitempty"` // its number in Directory; 0 for the newest
	Snapshot  string `json:"snapshot,omitempty"`
	// Standby names the site whose standby disks these are.
	Standby string `json:"standby,omitempty"`
	// FormerName is the name that the backup's files bear, if it is not Guest.
	FormerName string `json:"former_name,omitempty"`
	// Point is the ID that the backup or snapshot must have: another one may have taken its place.
	Point string `json:"point,omitempty"`
	// Salvage reads zeros where the backup or snapshot is damaged.
	Salvage bool `json:"salvage,omitempty"`
}

// Request is an operator's request to the host that must carry it out.
type Request struct {
	Kind string `json:"kind"`
	ID   string `json:"id,omitempty"` // of the job
	From Origin `json:"from"`
	// Guest gets the disks, or the snapshot. Created and Term are as the operator saw them.
	Guest   string         `json:"guest"`
	Created uint64         `json:"created,omitempty"`
	Term    raftstate.Term `json:"term,omitempty"`
	// Spec is that of a guest that is created once its disks are complete.
	Spec     *raftstate.Spec `json:"spec,omitempty"`
	Isolated bool            `json:"isolated,omitempty"`
	Start    bool            `json:"start,omitempty"`
	// Settings and StartAfter are for a guest that is recreated. Spec.StartAfter has only guests that exist.
	Settings   settings.Settings `json:"settings,omitzero"`
	StartAfter []string          `json:"start_after,omitempty"`
	// Snapshot is the name of a new snapshot. The next three fields are its options.
	Snapshot string        `json:"snapshot,omitempty"`
	Note     string        `json:"note,omitempty"`
	Keep     time.Duration `json:"keep,omitempty"`
	NoFreeze bool          `json:"no_freeze,omitempty"`
	// Memory makes a snapshot include the guest's memory, and a revert restore it.
	Memory   bool `json:"memory,omitempty"`
	planned  bool // made by the guest's schedule on this host
	frequent bool // see snapshotstore.Frequent

	// UndoHost keeps the disks that a restore replaces. If it is empty, they are not kept.
	UndoHost  string      `json:"undo_host,omitempty"`
	UndoNeeds space.Needs `json:"undo_needs,omitempty"`
	// NewHosts replace the guest's hosts, which don't include the restoring one.
	NewHosts []string `json:"new_hosts,omitempty"`
	// Storage is where a new guest's disks go, or where Disk moves to on MoveHosts.
	Storage   string   `json:"storage,omitempty"`
	Disk      int      `json:"disk,omitempty"`
	MoveHosts []string `json:"move_hosts,omitempty"`
	// StorageMap renames the storage of a new guest's disks (site.Mapping).
	StorageMap map[string]string `json:"storage_map,omitempty"`
	// Needs is the space that the job claims. UsesReserve exempts a restore that frees space from the budget.
	Needs       space.Needs `json:"needs,omitempty"`
	UsesReserve bool        `json:"uses_reserve,omitempty"`
	// List makes an Inspect return only Found.Points.
	List   bool   `json:"list,omitempty"`
	target string // directory of a backup
	undo   bool   // the snapshot is an undo point
	held   bool   // a restore on this host holds the guest already
	// Index is the log index that the host must have applied first, because the guest may just have been created,
	// changed or stopped.
	Index    uint64 `json:"index,omitempty"`
	Operator string `json:"operator,omitempty"`
}

// Detail returns the request's details for the event log.
func (o Request) Detail() map[string]any {
	detail := map[string]any{"from": o.From}
	if o.Spec != nil {
		detail["hosts"], detail["memory_bytes"], detail["cpus"] = o.Spec.Hosts, o.Spec.MemoryBytes, o.Spec.CPUs
	}
	if o.Settings != (settings.Settings{}) {
		detail["settings"] = o.Settings
	}
	if o.Snapshot != "" {
		detail["snapshot"] = o.Snapshot
	}
	if o.Storage != "" {
		detail["storage"] = o.Storage
	}
	if o.Kind == hostinfo.JobMoveDisk {
		detail["disk"] = strconv.Itoa(o.Disk)
	}
	if o.Memory {
		detail["memory"] = true
	}
	if o.Isolated {
		detail["isolated"] = true
	}
	return detail
}

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config      *config.Config
	Role        pki.Role // the daemon's own
	Cluster     string   // cluster ID
	Logger      *zap.Logger
	Tasks       *taskgroup.Group
	Node        *consensus.Node
	Keyring     *keyring.Keyring
	Supervisors *supervisor.Host
	Agents      *guestagent.Agents
	Storage     *diskusage.Watch
	Catalog     *catalog.Catalog
	Standbys    *standby.Store
	Peers       *peers.Client
	Records     *eventqueue.Recorder
	Log         *operations.Log
	Signatures  *operations.Signatures
}

// Manager routes requests to any host, and executes those for this host.
type Manager struct {
	deps  Deps
	store *snapshotstore.Store

	mu      sync.Mutex
	jobs    map[string]*job   // the last one of each guest
	subjobs map[string]subjob // likewise
	targets sync.Map          // the *watchedTarget of each guest's running backup
}

// New returns a Manager that has resumed what an earlier daemon left unfinished. It must be called before any guest's
// process is started.
func New(p Deps) *Manager {
	d := &Manager{deps: p, jobs: map[string]*job{}, subjobs: map[string]subjob{}}
	var err error
	if d.store, err = snapshotstore.Open(p.Config.Name, p.Config.StateDir); err != nil {
		d.fault("snapshots can't be read, and are not listed", err)
	}
	p.Catalog.AddSource(d.locations)
	d.recoverVolumes(true)
	d.resume()
	p.Tasks.Go(d.expiryLoop)
	return d
}

var jobCall = operations.Call[Request]{Name: Call, Roles: func(Request) []auth.Role { return []auth.Role{auth.Administrator} }}

// Send delivers a request to a host. It returns once a job has started. For Inspect it returns what was found.
func (d *Manager) Send(ctx context.Context, host string, o Request) (f Found, err error) {
	if host == d.deps.Config.Name {
		return d.execute(ctx, o)
	}
	if o.Kind != Cancel {
		o.Index = d.deps.Node.Applied()
	}
	send := d.deps.Peers.Command
	if slices.Contains([]string{Inspect, saveUndo, CheckMove, copyDisk}, o.Kind) {
		send = d.deps.Peers.Ask
	}
	err = jobCall.Send(ctx, d.deps.Signatures, send, host, o, &f)
	return f, err
}

// Answer executes a request that another member has forwarded.
func (d *Manager) Answer(ctx context.Context, from pki.Peer, body []byte) (any, error) {
	o, g, err := jobCall.Receive(d.deps.Signatures, from, body)
	if err != nil {
		return nil, err
	}
	if !slices.Contains([]string{Inspect, Import, saveUndo, discardUndo, CheckMove, copyDisk, abortMove}, o.Kind) {
		if err := d.deps.Log.RecordFor(ctx, g, o.Guest, o.Kind, o.Detail(), o.Kind != Cancel); err != nil {
			return nil, err
		}
	}
	o.Operator = g.Actor()
	return d.execute(ctx, o)
}

func (d *Manager) execute(ctx context.Context, o Request) (Found, error) {
	if d.deps.Role != pki.RoleHost {
		return Found{}, errdefs.ErrNoGuests
	}
	if err := o.Check(); err != nil {
		return Found{}, err
	}
	if err := d.deps.Node.WaitApplied(ctx, o.Index); err != nil {
		return Found{}, errdefs.Behind(err)
	}
	switch o.Kind {
	case Inspect:
		if o.List {
			return d.list(ctx, o.From)
		}
		return d.inspect(ctx, o)
	case Import:
		if _, err := d.list(ctx, o.From); err != nil {
			return Found{}, err
		}
		err := d.deps.Catalog.Import(ctx, o.Guest, o.From.Directory)
		return Found{Index: d.deps.Node.Applied()}, err
	case saveUndo:
		return Found{Undo: d.saveUndo(o)}, nil
	case discardUndo:
		return Found{}, d.discardUndo(ctx, o)
	case CheckMove:
		return taskgroup.UnlessHung(ctx, func() (Found, error) { return d.checkMove(o) })
	case copyDisk:
		return Found{Undo: d.runSubjob(o, hostinfo.JobMoveDisk, d.moveLocal)}, nil
	case abortMove:
		d.stopSubjob(ctx, o)
		return Found{}, nil
	case hostinfo.JobMoveDisk:
		return Found{}, d.begin(ctx, o, d.moveDisk)
	case Cancel:
		return Found{}, d.cancel(ctx, o.Guest, o.Operator)
	case DeleteSnapshot:
		return Found{}, d.deleteSnapshot(ctx, o)
	case hostinfo.JobSnapshot:
		return Found{}, d.begin(ctx, o, d.snapshot)
	case hostinfo.JobRestore, hostinfo.JobRevert, hostinfo.JobClone:
		return Found{}, d.begin(ctx, o, d.restore)
	}
	return Found{}, errdefs.UnknownOperation(o.Kind)
}
