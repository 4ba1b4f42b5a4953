package dataplane

import (
	"context"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/host/qga"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/dataplane/roles"
	"github.com/pollux-ha/pollux/lockstep"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/vmm"
)

const (
	// statusInterval is how often a process checks its status for changes.
	statusInterval = 250 * time.Millisecond
	// maxUnchangedChecks is how many checks may find no change before the status is sent anyway.
	maxUnchangedChecks = 3
)

// process is a data-plane process.
type process struct {
	cfg      ipc.ProcessConfig
	log      *zap.Logger
	identity *pki.Identity // nil if there are no streams
	store    *store.Store
	grown    chan struct{} // signals that the disks have grown
	// diskWatch monitors the guest's disk operations.
	diskWatch    store.Watch
	config       vmm.Config
	boot         checkpoint.Digest // digest of what the guest boots from
	machine      *vmm.Machine
	roles        roles.Roles
	console      *consoleLog   // may be nil
	consoleInput *consoleInput // console input
	screen       screen
	agent        *qga.Socket // may be nil
	events       *events
	control      *control
	streams      *streams
	links        linkSockets
	stop         context.CancelFunc // ends the watchers
	watchers     sync.WaitGroup
	exit         chan int
	stopped      chan struct{} // closed when the process ends
	endOnce      sync.Once
	exports      exports
	power        powerState
	thaw         thawer
	backups      backups
	preseeder    preseeder
	saved        savedMemory
	nextPause    nextPause
	exitReason   string // the exit reason; set before sending on exit
	// confinement describes the process's sandbox for users.
	confinement string
	sandboxGaps []ipc.SandboxGap

	changed         chan struct{} // capacity 1: the status has changed
	replicaComplete chan struct{} // capacity 1: the replica has become complete

	diagnostics diagnostics

	clock    *clockRecorder
	cdrom    cdrom
	hotplug  hotplugState
	tpm      guestTPM
	commands chan ipc.Message // queued operator commands

	mu    sync.Mutex
	disks []*guestDisk // by disk number
	// notice describes a recent event concerning a command, a disk or the event log. It is reported until noticedAt +
	// noticeDuration.
	notice       string
	noticeCause  string // its ipc.Fact.Cause
	noticedAt    time.Duration
	booting      booting
	timeline     ipc.Timeline // dates the facts reported to the daemon
	switchFrames switchFrames
	runLoad      runLoad

	diskFailed bool          // a guest's disk access has failed, and that was logged
	diskHung   bool          // a guest's disk access has hung, and that was logged
	slow       time.Duration // duration of a slow disk operation, observed at slowAt
	slowAt     time.Duration
	diskSpace  shortage
}

// start creates the process with its disks locked, its machine ready and its sockets open, but without a role.
func start(ctx context.Context, cfg ipc.ProcessConfig, log *zap.Logger, openTap tapOpener) (_ *process, err error) {
	p := &process{cfg: cfg, log: log, exit: make(chan int, 1), changed: make(chan struct{}, 1), replicaComplete: make(chan struct{}, 1), grown: make(chan struct{}, 1), commands: make(chan ipc.Message, 16), stopped: make(chan struct{}), thaw: newThawer(), consoleInput: newConsoleInput()}
	p.clock = newClockRecorder(p.proposeClock)
	p.diagnostics.requests = make(chan ipc.Message, diagnoseQueue)
	p.hotplug.open(cfg.Spec)
	var undo []func()
	defer func() {
		if err != nil {
			for _, u := range slices.Backward(undo) {
				u()
			}
		}
	}()
	// Open the event log first, because actions are logged before they are taken.
	if p.events, err = newEvents(cfg, log, p.roles.Term); err != nil {
		return nil, err
	}
	undo = append(undo, p.events.Close)
	image, err := p.saved.open(cfg)
	if err != nil {
		return nil, err
	}
	undo = append(undo, func() { image.Close() })
	if err := p.openStore(ctx); err != nil {
		return nil, err
	}
	undo = append(undo, func() { p.store.Close() })
	if cfg.ConsoleLog != "" {
		if p.console, err = openConsoleLog(cfg.ConsoleLog, log); err != nil {
			return nil, err
		}
		undo = append(undo, p.console.close)
	}
	undo = append(undo, p.tpm.close)
	if err := p.makeMachine(openTap); err != nil {
		return nil, err
	}
	undo = append(undo, func() { p.machine.Close() })
	if cfg.PKI != "" {
		if p.identity, err = pki.Load(cfg.PKI); err != nil {
			return nil, err
		}
	}
	p.boot = bootDigest(p.cfg.Spec.Kernel, p.config) // computed now, off the critical path
	p.openThawer()
	p.openRoles()
	undo = append(undo, p.roles.Close)
	if err := p.listen(&undo); err != nil {
		return nil, err
	}
	// Everything is open, and no input has been accepted yet.
	if p.confinement, p.sandboxGaps, err = enterSandbox(cfg, log); err != nil {
		return nil, err
	}
	watch, stop := context.WithCancel(context.Background())
	p.stop = stop
	p.watchers.Go(func() { p.roles.Watch(watch) })
	p.watchers.Go(func() { p.premapMemory(watch) })
	p.watchers.Go(func() { p.diskWatch.Run(watch.Done(), store.DefaultHangLimit, p.diskHangs) })
	p.watchers.Go(func() { p.reportStatus(watch) })
	p.watchers.Go(func() { p.runCommands(watch) })
	p.watchers.Go(func() { p.changeMedia(watch) })
	p.watchers.Go(func() { p.runHotplug(watch) })
	p.watchers.Go(func() { p.clock.run(watch, cfg.ProcessID, clockSettleDelay) })
	p.watchers.Go(func() { p.thaw.run(watch) })
	p.watchers.Go(func() { p.watchTPM(watch) })
	p.watchers.Go(func() { p.serveDiagnostics(watch) })
	p.openScreen(watch)
	p.control.run()
	if p.streams != nil {
		p.streams.run()
	}
	if image != nil {
		p.watchers.Go(func() { p.load(watch, image) })
	}
	log.Info("ready", zap.Int("pid", os.Getpid()), zap.String("stream_address", p.streamAddress()))
	return p, nil
}

// openRoles makes the process a candidate replica.
func (p *process) openRoles() {
	p.roles.Open(roles.Config{
		Guest: p.cfg.Guest, Self: p.cfg.ProcessID, Timeouts: p.cfg.Timeouts, Machine: p.machine, Store: p.store, GuestIO: &p.diskWatch, Events: p.events,
		Boot: p.boot, Loadable: p.checkLoadable, Admit: p.admit, Grown: p.grown, Generation: func(a raftstate.Assignment) {
			p.machine.SetGeneration(generation(p.cfg.Cluster, a))
			if a.Boots() { // otherwise the clock continues from a saved state
				p.machine.SetClockOffset(clockOffset(a.Spec, time.Now()))
			}
		},
		Engine: lockstep.Config{
			Dial: p.dial, SpareConn: p.spareConn, Console: p.writeConsole, Agent: p.agentOutput, SlotState: p.machine.SlotState,
			CachePages: p.cfg.Sizes().Cache, DirtyBudget: p.cfg.Sizes().DirtyBudget, SingleCPU: runtime.NumCPU() == 1,
			Lanes: lockstep.LanesFor(runtime.NumCPU()), LaneBytes: lockstep.LaneBytesFor(runtime.NumCPU(), p.cfg.Spec.CPUs),
		},
		Propose: func(c raftstate.Command) { p.control.send(ipc.Message{Proposal: &c}) }, Changed: p.notifyChange,
		RoleChanged: func() { p.power.begin(0); p.thaw.moved(); p.saved.set(nil); p.hotplug.forgetEpochs() }, End: p.end, Log: p.log,
		Save: p.save, Resumes: p.cfg.Resumes, Replay: func(g ipc.Gap) { p.control.send(ipc.Message{Gap: &g}) },
	})
}

func (p *process) openStore(ctx context.Context) (err error) {
	c := store.Config{Guest: p.cfg.Guest, Journal: p.cfg.Journal, JournalBytes: p.cfg.JournalBytes, OnDamage: p.diskDamaged, TrustDevices: p.cfg.TrustDevices}
	c.ShiftsKnown = p.cfg.Spec.NextDiskID != 0
	c.OnPreviousLost = func(err error) {
		p.events.Note(audit.Fault, map[string]any{"what": "the resync continues without the previous disk copy", "reason": err.Error()})
	}
	for i, d := range p.cfg.Spec.AllDisks() {
		_, own := p.cfg.Spec.DiskNumber(i)
		c.Disks = append(c.Disks, store.DiskConfig{Path: p.cfg.Disks[i], Size: int64(d.SizeBytes), ReadOnly: d.ReadOnly, Preallocated: !own, Grown: d.Grown, Since: d.Since, Shifted: d.Shifted})
	}
	ctx, cancel := context.WithTimeout(ctx, p.cfg.Timeouts.DiskLock)
	defer cancel()
	p.store, err = store.Open(ctx, c)
	return err
}

func (p *process) makeMachine(openTap tapOpener) (err error) {
	if p.config, err = machineConfig(p.cfg, p.store.Disks(), openTap); err != nil {
		return err
	}
	p.config.Drive = p.cdrom.open(p.cfg.Spec.CDROM, p.cfg.BootFiles)
	if err := p.tpm.open(p.cfg, &p.config, p.logTPMEvent); err != nil {
		return err
	}
	p.wrapDisks(p.store.Disks())
	p.config.Output, p.config.ConsoleIn = &p.roles.Outlet, p.consoleInput
	p.config.OnPause = func(s *vmm.Pause) bool { p.nextPause.runPending(s); return p.roles.Outlet.Pause(s) }
	p.config.Log = p.log.Named("vmm")
	p.config.HotPages = p.cfg.Sizes().Hot
	p.config.OnPower = p.handlePowerEvent
	p.config.OnCrashLoaded = p.crashLoaded
	p.config.OnClockSet = p.clock.onClockSet
	p.config.ClockOffset = clockOffset(p.cfg.Spec, time.Now()) // now, while the time zone file is still readable
	p.config.OnMemoryFault = p.memoryFault
	p.config.OnFault = p.hostFault
	p.config.OnDiskError = p.diskError
	p.machine, err = vmm.New(p.config)
	return err
}

func (p *process) listen(undo *[]func()) error {
	l, err := listenControl(p.cfg.ControlSocket)
	if err != nil {
		return err
	}
	*undo = append(*undo, func() { l.Close() })
	if err := p.listenAgent(); err != nil {
		return err
	}
	if p.agent != nil {
		*undo = append(*undo, func() { p.agent.Close() })
	}
	p.control = &control{l: l, log: p.log.Named("link"), hello: p.hello, handle: p.handleMessage, onConnect: p.roles.Connected}
	if p.cfg.StreamListen == "" {
		return nil
	}
	if p.streams, err = listenStreams(p.cfg.StreamListen, p.cfg.ExtraStreamListen, p.cfg.StreamPorts, p.identity, p.roles.Side(), &p.links, p.log.Named("stream")); err != nil {
		return err
	}
	*undo = append(*undo, func() { p.streams.close() })
	return nil
}

func (p *process) streamAddress() string {
	if p.streams == nil {
		return ""
	}
	return p.streams.listeners[0].Addr().String()
}

// extraStreamAddresses returns the listening addresses on the additional links.
func (p *process) extraStreamAddresses() (all []string) {
	if p.streams != nil {
		for _, l := range p.streams.listeners[1:] {
			all = append(all, l.Addr().String())
		}
	}
	return all
}

// wait blocks until the process has finished, and returns its exit code.
func (p *process) wait(ctx context.Context) int {
	select {
	case code := <-p.exit:
		return code
	case <-ctx.Done():
	}
	// SIGTERM is not a routine way to end a data plane. Whatever still runs here stops (shutDown has handled a solo
	// guest), the stream closes, and the assigned replica of a protected guest takes over.
	p.events.Note(audit.Fault, map[string]any{"reason": "SIGTERM", incident.Key: incident.MarkExit, "process": p.cfg.ProcessID.String()})
	p.roles.Side().Step(replicafsm.Failed{Err: "terminated by a signal"})
	return <-p.exit
}

// end stops everything and lets wait return.
func (p *process) end(code int, why string) {
	p.endOnce.Do(func() {
		p.log.Info("ending", zap.String("why", why))
		p.exitReason = why
		p.roles.Stop()
		p.sendStatus()
		go p.finish(p.saved.exitCode(code))
	})
}

// finish releases the resources that the Side's goroutines may still be using when end is called.
func (p *process) finish(code int) {
	close(p.stopped)
	p.stop()
	if p.streams != nil {
		p.streams.close()
	}
	p.roles.Close()
	p.watchers.Wait()
	p.control.close() // spares the host from fencing, so it must follow roles.Stop and precede the slow machine.Close
	p.backups.close()
	p.preseeder.close()
	if p.agent != nil {
		p.agent.Close()
	}
	p.events.Close()
	if err := p.machine.Close(); err != nil {
		p.log.Error("free the machine", zap.Error(err))
	}
	p.tpm.close()
	p.consoleInput.close()
	p.cdrom.close()
	if p.console != nil {
		p.console.close()
	}
	_ = os.Remove(p.cfg.ControlSocket)
	p.exit <- code
}
