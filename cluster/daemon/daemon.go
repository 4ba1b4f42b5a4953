// Package daemon is the control plane of one member. It joins Raft and gossip, starts the components listed in
// cluster/README.md, notifies them of what Raft has applied, and closes them. Each operation is implemented by the
// component that it concerns.
//
// Invariants: The daemon never decides who runs a guest. It proposes, and forwards to processes only what its own log
// has applied. It reports that a process has exited only once the kernel confirms it. A guest has at most one process
// per host. Guests survive the daemon's exit: their processes run in their own sessions, and the next daemon adopts
// them. Every operation is written to the event log before it is carried out.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/auth/users"
	"github.com/pollux-ha/pollux/cluster/availability/observer"
	"github.com/pollux-ha/pollux/cluster/backup/keyring"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/events/cosign"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/events/history"
	"github.com/pollux-ha/pollux/cluster/failover/evacuation"
	"github.com/pollux-ha/pollux/cluster/failover/stonith"
	"github.com/pollux-ha/pollux/cluster/guests/cpumodel"
	"github.com/pollux-ha/pollux/cluster/health/monitor"
	"github.com/pollux-ha/pollux/cluster/health/preflight"
	"github.com/pollux-ha/pollux/cluster/health/selfcheck"
	"github.com/pollux-ha/pollux/cluster/host/memguard"
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/incident/blackbox"
	"github.com/pollux-ha/pollux/cluster/membership"
	"github.com/pollux-ha/pollux/cluster/membership/rotation"
	"github.com/pollux-ha/pollux/cluster/metrics/collector"
	"github.com/pollux-ha/pollux/cluster/net/addressbook"
	"github.com/pollux-ha/pollux/cluster/net/discovery"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/net/pathmtu"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/placement/quarantine"
	"github.com/pollux-ha/pollux/cluster/placement/scheduler"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/cpuyield"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/logging"
	"github.com/pollux-ha/pollux/internal/periodic"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/encryption"
)

// Daemon is a running control plane.
type Daemon struct {
	cfg     *config.Config
	name    string
	role    pki.Role
	version string
	log     *zap.Logger
	// recentLog is the tail of log, for support bundles.
	recentLog *logging.Recent

	audit           *audit.Log
	id              *pki.Identity
	site            *pki.Site // API certificate for browsers; nil to use the member's own
	cluster         *pki.Cluster
	issuer          *pki.Issuer
	port            *rpc.Port
	server          *rpc.Server
	client          *rpc.Client
	node            *consensus.Node
	gossip          *gossip.List
	addresses       *addressbook.Table // addresses of the other members
	discovery       *discovery.Discovery
	peers           *peers.Client // sends queries and operations to other members
	reports         *peers.Reports
	remoteProcesses *peers.RemoteProcesses
	paths           *pathmtu.Paths
	series          *collector.Recorder // recent metrics of guests and hosts
	load            *sensors.Load       // of this host
	// availability records each guest's protection state over time.
	availability *observer.Availability
	// cosigner seals this member's logs and keeps copies of the other members' logs.
	cosigner *cosign.Cosigner

	ctx    context.Context
	cancel context.CancelFunc
	tasks  *taskgroup.Group
	up     atomic.Bool // all components are initialized

	cpu    cpumodel.Local // this host's
	guests Guests         // components that implement guest operations

	membershipChanged chan struct{} // signals a change of members or their certificates

	records   *eventqueue.Recorder
	blackBox  *blackbox.Recorder
	events    *audit.History
	history   *history.History // of all members
	operators *operations.Log  // records operations in the event log
	// signatures handles the users' signatures on operations that members forward.
	signatures *operations.Signatures
	users      *users.Users
	// certificates manages this member's certificate and those that it signs.
	certificates *rotation.Certificates
	gossipKey    *rotation.GossipKey
	keyring      *keyring.Keyring
	// logCondition tracks problems with the event log.
	logCondition *eventqueue.Condition

	supervisors *supervisor.Host // of this host's guests
	quarantine  *quarantine.Quarantine
	fencer      *stonith.Fencer
	watchdog    *stonith.Watchdog // nil if there is none
	monitor     *monitor.Monitor
	memory      sensors.Memory
	pace        durable.LatencyMonitor // write latency of the event log and the Raft log
	selfcheck   *selfcheck.Check
	alarms      alarms.Tracker
	preflight   *preflight.Preflight
	evacuation  *evacuation.Evacuation
	members     *membership.Members
	placer      *scheduler.Scheduler
	offers      *admission.Offers
	givenUp     chan error  // see GivenUp
	stalled     chan error  // see Stalled
	removed     atomic.Bool // this member was removed from the cluster
}

// Open starts the daemon. role must match the member's certificate. cpu probes which CPU features guests can use here,
// and may be nil.
func Open(cfg *config.Config, role pki.Role, version string, cpu cpumodel.Probe, log *zap.Logger) (*Daemon, error) {
	var guard *memguard.Guard
	if role == pki.RoleHost {
		guard = memguard.New("/")
	}
	return OpenWithGuard(cfg, role, version, cpu, guard, log)
}

// OpenWithGuard is like Open with a custom guard for guest memory. If guard is nil, the host's settings are neither
// changed nor checked.
func OpenWithGuard(cfg *config.Config, role pki.Role, version string, cpu cpumodel.Probe, guard *memguard.Guard, log *zap.Logger) (*Daemon, error) {
	log, recentLog := logging.Remember(log)
	d := &Daemon{
		cfg: cfg, name: cfg.Name, role: role, version: version, log: log, recentLog: recentLog,
		membershipChanged: make(chan struct{}, 1), records: eventqueue.New(log),
		givenUp: make(chan error, 2), stalled: make(chan error, 1), load: sensors.NewLoad("/proc", "/sys"),
	}
	d.series = d.newRecorder()
	d.events = audit.OpenHistory(cfg.EventLog())
	d.blackBox = d.newBlackBox()
	d.memory.Guard = guard
	if err := d.memory.Protect(); err != nil { // before any helper is started
		log.Error("this host can't run guests", zap.Error(err))
	}
	d.memory.Poll() // take a baseline, so that earlier events do not count
	if d.isHost() {
		d.watchdog = stonith.NewWatchdog(cfg, log, d.records)
	}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	d.tasks = taskgroup.New(d.ctx)
	propose := func(ctx context.Context, c raftstate.Command) (raftstate.Verdict, error) {
		return d.node.Propose(ctx, c)
	} // d.node is not set yet
	d.quarantine = quarantine.New(quarantine.Deps{
		Host: d.name, Flapping: cfg.Flapping, Log: log, Records: d.records, Tasks: d.tasks, Propose: propose,
		Out:      func() []raftstate.Quarantine { return d.node.Quarantines() },
		Document: func(kind, name string) docstore.Document { return d.node.Document(kind, name) },
		Unfit:    func(a raftstate.Assignment, host string) string { return d.guests.CPUs.Unfit(a, host) }, // d.guests is not set yet
	})
	d.supervisors = supervisor.New(supervisor.Deps{
		Config: cfg, Log: log, Tasks: d.tasks, Records: d.records, Watchdog: d.watchdog, Memory: &d.memory, Outlook: d.outlook,
		IsUp:         func(a raftstate.Assignment, watched time.Duration) bool { return d.guests.Agents.IsUp(a, watched) }, // d.guests is not set yet
		Keys:         func() encryption.Keys { return d.keyring.Keys() },
		BootHold:     d.bootHold,
		LinkWorks:    func() bool { return !d.up.Load() || d.gossip.LinkWorks() },
		ImagePath:    func(name string) (string, error) { return d.guests.Library.Path(name) },
		DiskReplaced: func(guest string) bool { return d.up.Load() && d.guests.Storage.Replaced(guest) },
		Ask: func(ctx context.Context, member, call string, in, out any) error {
			return d.peers.Ask(ctx, member, call, in, out)
		},
	})
	if err := d.open(cpu); err != nil {
		d.cancel()
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (d *Daemon) open(cpu cpumodel.Probe) error {
	// Start the watchdog first: a previous daemon may have left it armed, and the rest of startup can outlast its
	// timeout. Close does not wait for this goroutine, because the device may hang.
	go d.watchdog.Run(d.ctx)
	if err := d.loadIdentity(); err != nil {
		return err
	}
	// Start even if the event log is unwritable: guests then keep running, and operations are refused.
	d.audit = audit.OpenPatient(d.cfg.EventLog(), d.name, audit.Limits{SegmentBytes: d.cfg.Events.SegmentBytes, KeepSegments: d.cfg.Events.KeepSegments})
	d.audit.Watch(d.pace.Do)
	d.operators = operations.NewLog(d.name, d.audit, d.records, d.log)
	started := audit.Event{Time: time.Now(), Kind: audit.DaemonStart, Actor: "daemon", Detail: map[string]any{"version": d.version, "role": string(d.role)}}
	var late []audit.Event
	if err := d.audit.Record(d.ctx, started); err != nil {
		d.log.Error("the event log can't be written; guests keep running, but operations are refused", zap.Error(err))
		late = append(late, started)
	}
	d.tasks.Go(func() { d.records.Run(d.ctx, d.audit, late) })
	d.logCondition = eventqueue.NewCondition(d.cfg.EventLog(), d.audit, d.records)
	d.tasks.Go(func() { d.logCondition.Tend(d.ctx, d.events) })
	if d.isHost() {
		d.cpu = cpumodel.Detect(cpu, d.log, d.records)
	}

	var err error
	var node atomic.Pointer[consensus.Node]
	allowed := func(p pki.Peer) error {
		if n := node.Load(); n != nil {
			return n.Allowed(p)
		}
		return nil
	}
	if d.addresses, err = addressbook.Open(d.cfg.Contacts(), d.id, d.cfg.ClusterAddress, d.cfg.GossipAddress); err != nil {
		return err
	}
	d.client = rpc.NewClient(d.id)
	d.discovery = discovery.New(discovery.Deps{Config: d.cfg, Identity: d.id, Cluster: d.cluster, Addresses: d.addresses, Client: d.client, Log: d.log, Tasks: d.tasks})
	d.issuer.Seeds = d.discovery.Seeds
	if d.port, err = rpc.Listen(d.cfg.ClusterAddress, d.id, d.issuer, allowed, d.log.Named("port")); err != nil {
		return err
	}
	d.client.Find, d.port.Find = d.addresses.ClusterAddress, d.addresses.ClusterAddress
	d.paths = pathmtu.New(pathmtu.Deps{
		Identity: d.id, Address: d.cfg.ClusterAddress, Log: d.log, Records: d.records, Tasks: d.tasks,
		Alive: func(member string) bool { return d.up.Load() && d.gossip.State(member) == gossip.Alive },
	})
	d.client.DialVia, d.port.DialVia = d.paths.Dial, d.paths.Dial
	d.client.OnTimeout, d.port.OnTimeout = d.paths.Silent, d.paths.Silent
	if d.isHost() {
		// Adopt the running processes before any process can be reported as exited.
		if err := d.supervisors.Adopt(); err != nil {
			return err
		}
	}
	d.gossip, err = gossip.Open(gossip.Options{
		Name: d.name, Address: d.cfg.GossipAddress, Key: d.cluster.GossipKey, Log: d.log, Changed: d.memberChanged,
		Meta: gossip.Meta{Role: string(d.role), Version: d.version, ClusterAddress: d.cfg.ClusterAddress, Cluster: d.cluster.ID},
	})
	if err != nil {
		return err
	}
	d.node, err = consensus.Open(consensus.Options{
		Identity: d.id, Port: d.port, Client: d.client, Dir: d.cfg.RaftDir(), Timeouts: d.cfg.Timeouts,
		Self: consensus.Member{
			Name: d.name, Role: d.role, ClusterAddress: d.cfg.ClusterAddress, GossipAddress: d.cfg.GossipAddress,
			ReplicationAddress: d.cfg.ReplicationAddress, Version: d.version, CPU: d.cpu.Text(),
		},
		Bootstrap: d.cluster.Founder, Seeds: d.cluster.Seeds, Log: d.log.Named("consensus"),
		Bootstrapped: func() error {
			d.cluster.Founder = false
			return d.cluster.Store(d.cfg.PKIDir())
		},
		Changed: d.assignmentChanged, Decided: d.recordAssignments(), SuffrageChanged: d.voterChanged, Pace: &d.pace,
		Location: discovery.MachineFingerprint(d.cfg), Peers: d.cfg.Peers, Movable: d.cfg.Movable, Cloned: d.discovery.ReportClone,
		Removed:   func(why error) { go d.handleRemoval(why) }, // asynchronous: it leads to Close, which waits for the caller
		Forwarded: d.operators.RecordDecided,
		Stalled:   func(why error) { d.stalled <- why },
		Reverted: func(why error, aside string) {
			d.records.Note(audit.Membership, "", 0, map[string]any{"member": d.name, "state": "joins anew", "reason": why.Error(), "old_log": aside})
		},
		MembershipChanged: func() {
			select {
			case d.membershipChanged <- struct{}{}:
			default:
			}
		},
	})
	if errors.Is(err, consensus.ErrRemoved) {
		d.handleRemoval(err)
	}
	if err != nil {
		return err
	}
	node.Store(d.node)
	d.fencer = stonith.New(stonith.Deps{
		Host: d.name, Config: d.cfg.Fencing, Log: d.log, Records: d.records, Tasks: d.tasks, Operators: d.operators, Watchdog: d.watchdog, Grace: supervisor.Grace,
		Guests: d.node.Guests, Out: d.node.Quarantines, Propose: d.node.Propose, Acting: d.activeProcesses, Fenced: d.fencedBy,
	})
	d.peers = peers.New(d.node, d.client)
	d.reports = peers.NewReports(d.peers, peers.Deps{
		Name: d.name, Identity: d.id, Log: d.log, Records: d.records, Paths: d.paths, Standby: d.cfg.Timeouts.Standby.D(), Own: d.Info, Snapshots: d.snapshotsOf, OnReport: d.series.Record,
	})
	d.history = d.newHistory()
	d.remoteProcesses = peers.NewRemoteProcesses(d.reports, d.supervisors)
	d.availability = d.newAvailability()
	d.cosigner = d.newCosigner()
	d.monitor = monitor.New(monitor.Deps{
		Config: d.cfg, Role: d.role, Log: d.log, Records: d.records, Operators: d.operators, Tasks: d.tasks, Node: d.node, Supervisors: d.supervisors,
		Quarantine: d.quarantine, RemoteProcesses: d.remoteProcesses, Peers: d.peers,
	})
	d.evacuation = evacuation.New(evacuation.Deps{
		Config: d.cfg, Operators: d.operators, Role: d.role, Log: d.log, Records: d.records, Tasks: d.tasks, Node: d.node, Supervisors: d.supervisors, Quarantine: d.quarantine,
		Ask: func(ctx context.Context, host string) (peers.HostInfo, error) {
			return d.reports.Of(ctx, host, pollTimeout)
		},
	})
	d.preflight = preflight.New(preflight.Deps{
		Config: d.cfg, Role: d.role, Version: d.version, Identity: d.id, Log: d.log, Tasks: d.tasks, Node: d.node, Peers: d.peers, CPU: d.cpu,
	})
	d.certificates = rotation.NewCertificates(rotation.Deps{
		Dir: d.cfg.PKIDir(), Identity: d.id, Issuer: d.issuer, Log: d.log, Events: d.audit, Operators: d.operators,
		Node: d.node, Peers: d.peers, Reports: d.reports, MembershipChanged: d.membershipChanged,
	})
	d.gossipKey = rotation.NewGossipKey(d.node, d.gossip, d.reports, d.log, d.discovery.Others, func(key []byte) error {
		return d.discovery.UpdateCluster(func(c *pki.Cluster) { c.GossipKey = key })
	})
	d.users = users.New(d.node, d.id.CAFingerprint(), d.operators)
	d.signatures = operations.NewSignatures(d.name, d.node.SignedBy, d.records, d.log)
	d.keyring = keyring.Open(keyring.Deps{Config: d.cfg, Role: d.role, Node: d.node, Peers: d.peers, Supervisors: d.supervisors})
	d.guests = d.newGuests()
	d.placer, d.offers = d.newPlacer(), admission.NewOffers(d.guests.Hosts)
	d.members = membership.New(membership.Deps{
		Host: d.name, Address: d.cfg.ClusterAddress, Issuer: d.issuer, Events: d.audit, Operators: d.operators, Node: d.node, Gossip: d.gossip,
		Client: d.client, Reports: d.reports, Quarantine: d.quarantine,
		Admission: d.guests.Hosts, Control: d.guests.Control, Relocator: d.guests.Places, Others: d.discovery.Others,
		Pool: d.placer, Backups: d.guests.Backups, Catalog: d.guests.Catalog,
	})
	d.alarms.ClearAfter = alarmClearFactor * d.cfg.Timeouts.Standby.D()
	d.selfcheck = selfcheck.New(selfcheck.Deps{
		Config: d.cfg, Log: d.log, Records: d.records, Tasks: d.tasks, EventLog: d.logCondition, Pace: &d.pace, Memory: &d.memory,
		Node: d.node, Supervisors: d.supervisors, Monitor: d.monitor, Discovery: d.discovery, Paths: d.paths, Site: d.site, Seals: d.cosigner.Faults,
		Busy: d.series.Busy, Keys: d.keyring.Faults, Storage: d.guests.Storage.Faults,
	})
	h := d.node.Handlers()
	maps.Copy(h, handlers(d.calls()))
	d.server = d.port.Serve(h)
	if d.isHost() {
		d.supervisors.Start(d.node, d.cluster.ID, d.audit)
	}
	d.discovery.Begin(d.node, d.gossip)
	d.up.Store(true)
	d.replayAssignments()
	d.tasks.Go(func() { d.gossipKey.Follow(d.ctx) })
	d.tasks.Go(func() { d.certificates.SyncRevokedLoop(d.ctx) })
	d.tasks.Go(func() { d.certificates.SummarizeRefusals(d.ctx) })
	d.tasks.Go(func() { d.certificates.RenewLoop(d.ctx) })
	d.tasks.Go(d.watchQuarantine)
	d.selfcheck.Start()
	d.tasks.Go(func() { d.reports.Run(d.ctx) })
	d.tasks.Go(func() { d.availability.Run(d.ctx) })
	d.tasks.Go(func() { d.availability.Watch(d.ctx) })
	d.tasks.Go(func() { d.cosigner.Run(d.ctx) })
	d.beginLoad()
	d.beginBlackBox()
	d.tasks.Go(d.runFencer)
	planned := []periodic.Job{{Name: "maintenance", StartDue: d.members.AdvanceWindows}, {Name: "backup policies", Interval: time.Second / 2, StartDue: d.guests.Backups.ApplyPolicies}}
	planned = append(planned, periodic.Job{Name: "retention clock", Interval: 5 * time.Second, StartDue: d.guests.Catalog.AdvanceClock})
	d.tasks.Go(func() { d.placer.Run(d.ctx) })
	d.monitor.Start()
	if d.isHost() {
		d.tasks.Go(func() { d.remoteProcesses.Run(d.ctx) })
		evacuator := monitor.Evacuator{
			Host: d.name, Log: d.log, Events: d.audit, Node: d.node, Supervisors: d.supervisors, Reports: d.reports, Evacuation: d.evacuation, Quarantine: d.quarantine,
		}
		d.tasks.Go(func() { evacuator.Run(d.ctx) })
		planned = append(planned,
			periodic.Job{Name: "backups", Interval: time.Second / 2, StartDue: d.guests.Backups.StartDue},
			periodic.Job{Name: "snapshots", Interval: time.Second / 2, StartDue: d.guests.Snapshots.StartDue},
			periodic.Job{Name: "restore points in use", Interval: time.Second / 2, StartDue: d.guests.Catalog.PublishUse},
			periodic.Job{Name: "throttling", Interval: time.Second / 4, StartDue: func(context.Context) error {
				cpuyield.NoGuests.Store(len(d.supervisors.Processes()) == 0)
				return nil
			}},
			periodic.Job{Name: "drills", Interval: 2 * time.Second, StartDue: d.guests.Drills.StartDue})
		d.tasks.Go(func() { d.keyring.Run(d.ctx) })
		d.tasks.Go(func() { d.guests.Catalog.Run(d.ctx) })
		d.tasks.Go(func() { d.guests.Sites.Run(d.ctx) })
		go d.offers.Run(d.ctx, d.placer.IsPool) // not awaited by Close: a file system may hang
		go d.guests.Library.Run(d.ctx)          // likewise
		d.tasks.Go(func() { d.guests.Storage.Run(d.ctx) })
		d.tasks.Go(d.guests.Trials.Watch)
		d.tasks.Go(func() { d.guests.Places.EvacuateReplicas(d.ctx) })
		d.tasks.Go(func() { d.guests.Places.RunMoves(d.ctx) })
	}
	d.tasks.Go(func() { d.guests.Sites.FollowReports(d.ctx) })
	d.tasks.Go(func() { periodic.Run(d.ctx, d.log, d.node.Current, planned...) })
	d.log.Info("daemon is up", zap.String("name", d.name), zap.String("role", string(d.role)), zap.String("cluster_address", d.cfg.ClusterAddress))
	return nil
}

func (d *Daemon) loadIdentity() error {
	var err error
	if d.cluster, err = pki.LoadCluster(d.cfg.PKIDir()); err != nil {
		return err
	}
	if d.id, err = pki.Load(d.cfg.PKIDir()); err != nil {
		return err
	}
	d.site = d.cfg.SiteCertificate()
	d.id.SetSite(d.site)
	if d.id.Name() != d.name {
		return fmt.Errorf("the configuration calls this machine %q, its certificate %q", d.name, d.id.Name())
	}
	if d.id.Role() != d.role {
		return fmt.Errorf("this machine's certificate is a %s's: run `pollux %s`", d.id.Role(), d.id.Role())
	}
	if d.isHost() && d.cfg.ReplicationAddress == "" {
		return errors.New("replication_address is not set: a host needs it for checkpoint streams")
	}
	d.issuer = pki.OpenIssuer(d.cfg.PKIDir(), d.id, d.cluster)
	d.issuer.GossipKey = func() []byte { return d.gossip.Key() }
	d.issuer.Admit = d.admit
	d.issuer.Refused = func(from, name string, err error, before int) {
		d.records.AccessDenied("stranger", map[string]any{"from": from, "what": "join", "name": name, "reason": err.Error(), "not_mentioned_before": before})
	}
	return nil
}

// Close shuts the daemon down gracefully. Guests keep running.
func (d *Daemon) Close() error {
	if d.issuer != nil {
		d.issuer.FlushRefused(true)
	}
	d.cancel() // no new work starts after this
	d.watchdog.Close()
	for _, p := range d.supervisors.Processes() {
		p.Resume()
	}
	var errs []error
	if d.node != nil {
		errs = append(errs, d.node.Close())
	}
	if d.gossip != nil {
		if err := d.gossip.Close(); err != nil {
			d.log.Info("leave gossip", zap.Error(err))
		}
	}
	if d.server != nil {
		errs = append(errs, d.server.Close())
	}
	if d.client != nil {
		d.client.Close()
	}
	if d.port != nil {
		errs = append(errs, d.port.Close())
	}
	d.tasks.Wait()
	if d.removed.Load() {
		d.killAll() // including processes that were starting during the removal
	}
	if d.audit != nil {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		errs = append(errs, d.audit.Record(ctx, audit.Event{Kind: audit.DaemonStop, Actor: "daemon"}), d.audit.Close())
	}
	return errors.Join(errs...)
}

func (d *Daemon) isHost() bool { return d.role == pki.RoleHost }

// Node and the following accessors are used by the API.
func (d *Daemon) Node() *consensus.Node           { return d.node }
func (d *Daemon) Gossip() *gossip.List            { return d.gossip }
func (d *Daemon) Name() string                    { return d.name }
func (d *Daemon) Role() pki.Role                  { return d.role }
func (d *Daemon) Identity() *pki.Identity         { return d.id }
func (d *Daemon) Version() string                 { return d.version }
func (d *Daemon) Preflight() *preflight.Preflight { return d.preflight }
func (d *Daemon) Discovery() *discovery.Discovery { return d.discovery }
func (d *Daemon) ClusterID() string               { return d.cluster.ID }
func (d *Daemon) Config() *config.Config          { return d.cfg }
func (d *Daemon) Operators() *operations.Log      { return d.operators }
func (d *Daemon) Users() *users.Users             { return d.users }
func (d *Daemon) Records() *eventqueue.Recorder   { return d.records }
func (d *Daemon) Done() <-chan struct{}           { return d.ctx.Done() }

// Certificates returns the manager of this member's certificate and those that it signs.
func (d *Daemon) Certificates() *rotation.Certificates { return d.certificates }

// Keyring returns the keys for backups and memory files.
func (d *Daemon) Keyring() *keyring.Keyring { return d.keyring }

// Events returns the reader of this member's event log.
func (d *Daemon) Events() *audit.History { return d.events }

// Series returns the recent metrics of the cluster's guests and hosts.
func (d *Daemon) Series() *collector.Recorder { return d.series }

// Fencer returns the component that powers other hosts off.
func (d *Daemon) Fencer() *stonith.Fencer { return d.fencer }

// Monitor returns the component that watches this host for faults.
func (d *Daemon) Monitor() *monitor.Monitor { return d.monitor }

// Members returns the component that changes the cluster's membership.
func (d *Daemon) Members() *membership.Members { return d.members }

// admit decides whether a machine may join. A request can arrive as soon as the port is open, so admit first waits for
// the daemon to finish starting.
func (d *Daemon) admit(name string, role pki.Role) error {
	ctx, cancel := context.WithTimeout(d.ctx, membership.LivenessTimeout)
	defer cancel()
	for !d.up.Load() {
		if !throttle.Sleep(ctx, catchUpInterval) {
			return fmt.Errorf("%w: this daemon is still starting", errdefs.ErrUnreachable)
		}
	}
	return d.members.Admit(d.ctx, name, role)
}

// Evacuation returns the component that moves guests off this host.
func (d *Daemon) Evacuation() *evacuation.Evacuation { return d.evacuation }

// Guests returns the components that implement guest operations.
func (d *Daemon) Guests() *Guests { return &d.guests }

// catchUpInterval is the polling interval while waiting for the daemon to start or for its log to catch up with the
// cluster.
const catchUpInterval = 250 * time.Millisecond

// assignmentChanged is called for every assignment that an applied entry has touched.
func (d *Daemon) assignmentChanged(a raftstate.Assignment, exists bool) {
	if !d.up.Load() {
		return
	}
	d.trackFaults(a, exists)
	d.reports.Changed(a, exists)
	own := d.isHost() && d.supervisors.Changed(a, exists)
	if own {
		d.remoteProcesses.Wake()
	}
	if own || d.reports.Oversees() {
		d.availability.Nudge()
	}
}

// replayAssignments passes all current assignments to the components at startup.
func (d *Daemon) replayAssignments() {
	for _, a := range d.node.Guests() {
		d.assignmentChanged(a, true)
	}
	d.supervisors.Wake()
}

// memberChanged handles a member's change of state in gossip.
func (d *Daemon) memberChanged(m gossip.Member) {
	if m.Name == d.name {
		return
	}
	d.log.Info("member", zap.String("name", m.Name), zap.String("state", string(m.State)), zap.String("address", m.Address))
	d.records.Note(audit.Membership, "", 0, map[string]any{"member": m.Name, "state": string(m.State), "role": m.Meta.Role, "version": m.Meta.Version})
	d.client.Forget(m.Name)
	if m.State == gossip.Gone {
		d.blackBox.Gone(m.Name)
	}
	if d.up.Load() {
		d.supervisors.Wake()
	}
}
