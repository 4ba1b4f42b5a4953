package dataplane

import (
	"context"
	"os"
	"runtime"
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
	// statusEvery is how often a process looks whether there is something new to tell the daemon.
	statusEvery = 250 * time.Millisecond
	// statusRests is how many times it may find nothing before it tells the daemon all the same.
	statusRests = 3
)

// process is a data-plane process.
type process struct {
	cfg      ipc.ProcessConfig
	log      *zap.Logger
	identity *pki.Identity // nil: no streams
	store    *store.Store
	grown    chan struct{} // has a token when its disks have become larger
	// diskWatch looks at what the guest does to its disks.
	diskWatch store.Watch
	config    vmm.Config
	boot      checkpoint.Digest // of what the guest boots from
	machine   *vmm.Machine
	roles     roles.Roles
	console   *consoleLog // nil: none
	keys      *keys       // that people type there
	screen    screen
	agent     *qga.Socket // nil: none
	events    *events
	control   *control
	streams   *streams
	wires     wires
	stop      context.CancelFunc // ends the watchers
	watchers  sync.WaitGroup
	exit      chan int
	stopped   chan struct{} // closed when the process ends
	ending    sync.Once
	exports   exports
	life      life
	thaw      thawer
	backups   backups
	copier    copier
	saved     savedMemory
	nextPause nextPause
	why       string // it ends; set before exit
	// confinement is how the process is shut in, for people.
	confinement string
	sandboxGaps []ipc.SandboxGap

	changed chan struct{} // capacity 1: there is something to tell the daemon
	whole   chan struct{} // capacity 1: this is a whole replica now

	diagnostics diagnostics

	clock  *clockRecorder
	cdrom  cdrom
	plugs  plugs
	tpm    guestTPM
	orders chan ipc.Message // of operators, that wait for their turn

	mu    sync.Mutex
	disks []*guestDisk // by their numbers
	// notice is what has just happened to an order, a disk or the event log, as people are told until noticed + noticeFor.
	notice      string
	noticeCause string // its ipc.Fact.Cause
	noticed     time.Duration
	booting     booting
	timeline    ipc.Timeline // of the facts that the daemon is told
	// switchFrames is what the guest's network cards have dropped.
	switchFrames switchFrames
	runLoad      runLoad

	diskFailed bool          // under the guest, and it is in the event log
	diskHung   bool          // the same of one that did not answer
	slow       time.Duration // an operation on a disk has taken, as was found at slowAt
	slowAt     time.Duration
	room       shortage
}

// start makes the process: disks locked, machine ready, sockets open, no right to anything.
func start(ctx context.Context, cfg ipc.ProcessConfig, log *zap.Logger, openTap tapOpener) (_ *process, err error) {
	p := &process{cfg: cfg, log: log, exit: make(chan int, 1), changed: make(chan struct{}, 1), whole: make(chan struct{}, 1), grown: make(chan struct{}, 1), orders: make(chan ipc.Message, 16), stopped: make(chan struct{}), thaw: newThawer(), keys: newKeys()}
	p.clock = newClockRecorder(p.proposeClock)
	p.diagnostics.requests = make(chan ipc.Message, diagnoseQueue)
	p.plugs.open(cfg.Spec)
	var undo []func()
	defer func() {
		if err != nil {
			for i := len(undo) - 1; i >= 0; i-- {
				undo[i]()
			}
		}
	}()
	// Logged before done needs a log first of all.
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
	p.boot = bootDigest(p.cfg.Spec.Kernel, p.config) // here, where nobody waits for it
	p.openThawer()
	p.openRoles()
	undo = append(undo, p.roles.Close)
	if err := p.listen(&undo); err != nil {
		return nil, err
	}
	// All that has to be opened is open, and nobody has been heard yet.
	if p.confinement, p.sandboxGaps, err = shutIn(cfg, log); err != nil {
		return nil, err
	}
	watch, stop := context.WithCancel(context.Background())
	p.stop = stop
	p.watchers.Go(func() { p.roles.Watch(watch) })
	p.watchers.Go(func() { p.mapAhead(watch) })
	p.watchers.Go(func() { p.diskWatch.Run(watch.Done(), store.DefaultHangLimit, p.diskHangs) })
	p.watchers.Go(func() { p.tell(watch) })
	p.watchers.Go(func() { p.followOrders(watch) })
	p.watchers.Go(func() { p.changeMedia(watch) })
	p.watchers.Go(func() { p.followPlugs(watch) })
	p.watchers.Go(func() { p.clock.run(watch, cfg.ProcessID, clockSettles) })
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

// openRoles makes the process a would-be replica.
func (p *process) openRoles() {
	p.roles.Open(roles.Config{
		Guest: p.cfg.Guest, Self: p.cfg.ProcessID, Timeouts: p.cfg.Timeouts, Machine: p.machine, Store: p.store, GuestIO: &p.diskWatch, Events: p.events,
		Boot: p.boot, Loadable: p.loadable, Admit: p.admit, Grown: p.grown, Generation: func(a raftstate.Assignment) {
			p.machine.SetGeneration(generation(p.cfg.Cluster, a))
			if a.BaseTerm == 0 || a.Restarts() { // otherwise the clock goes on from a saved state
				p.machine.SetClockOffset(clockOffset(a.Spec, time.Now()))
			}
		},
		Engine: lockstep.Config{
			Dial: p.dial, Ready: p.ready, Console: p.writeConsole, Agent: p.agentSaid, SlotState: p.machine.SlotState,
			CachePages: p.cfg.Sizes().Cache, DirtyBudget: p.cfg.Sizes().DirtyBudget, OneProcessor: runtime.NumCPU() == 1,
			Lanes: lockstep.LanesFor(runtime.NumCPU()),
		},
		Propose: func(c raftstate.Command) { p.control.say(ipc.Message{Proposal: &c}) }, Changed: p.change,
		Turned: func() { p.life.begin(0); p.thaw.moved(); p.saved.set(nil); p.plugs.forgetEpochs() }, End: p.end, Log: p.log,
		Save: p.save, Resumes: p.cfg.Resumes, Replay: func(g ipc.Gap) { p.control.say(ipc.Message{Gap: &g}) },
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
		c.Disks = append(c.Disks, store.DiskConfig{Path: p.cfg.Disks[i], Size: int64(d.SizeBytes), ReadOnly: d.ReadOnly, Whole: !own, Grown: d.Grown, Since: d.Since, Shifted: d.Shifted})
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
	if err := p.tpm.open(p.cfg, &p.config, p.tellOfTPM); err != nil {
		return err
	}
	p.watchReads(p.store.Disks())
	p.config.Output, p.config.ConsoleIn = &p.roles.Outlet, p.keys
	p.config.OnPause = func(s *vmm.Pause) bool { p.nextPause.attend(s); return p.roles.Outlet.Pause(s) }
	p.config.Log = p.log.Named("vmm")
	p.config.HotPages = p.cfg.Sizes().Hot
	p.config.OnPower = p.power
	p.config.OnCrashLoaded = p.crashLoaded
	p.config.OnClockSet = p.clock.heard
	p.config.ClockOffset = clockOffset(p.cfg.Spec, time.Now()) // here, where the time zone can still be read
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
	p.control = &control{l: l, log: p.log.Named("link"), hello: p.hello, take: p.take, up: p.roles.Connected}
	if p.cfg.StreamListen == "" {
		return nil
	}
	if p.streams, err = listenStreams(p.cfg.StreamListen, p.cfg.StreamAlso, p.identity, p.roles.Side(), &p.wires, p.log.Named("stream")); err != nil {
		return err
	}
	*undo = append(*undo, func() { p.streams.close() })
	return nil
}

func (p *process) streamAddress() string {
	if p.streams == nil {
		return ""
	}
	return p.streams.all[0].Addr().String()
}

// streamAlso are the addresses on further links.
func (p *process) streamAlso() (all []string) {
	if p.streams != nil {
		for _, l := range p.streams.all[1:] {
			all = append(all, l.Addr().String())
		}
	}
	return all
}

// wait returns the exit code once the process has nothing to do any more.
func (p *process) wait(ctx context.Context) int {
	select {
	case code := <-p.exit:
		return code
	case <-ctx.Done():
	}
	// Nobody ends a data-plane process by SIGTERM as a matter of routine. What still runs here stops (shutDown has seen to a
	// guest without a replica), its stream closes, and a replica that is entitled takes over.
	p.events.Note(audit.Fault, map[string]any{"reason": "SIGTERM", incident.Key: incident.MarkExit, "process": p.cfg.ProcessID.String()})
	p.roles.Side().Step(replicafsm.Failed{Err: "terminated by a signal"})
	return <-p.exit
}

// end stops everything and lets wait return.
func (p *process) end(code int, why string) {
	p.ending.Do(func() {
		p.log.Info("ending", zap.String("why", why))
		p.why = why
		p.roles.Stop()
		p.announceStatus()
		go p.finish(p.saved.exitCode(code))
	})
}

// finish closes what the Side's own goroutines may still be using.
func (p *process) finish(code int) {
	close(p.stopped)
	p.stop()
	if p.streams != nil {
		p.streams.close()
	}
	p.roles.Close()
	p.watchers.Wait()
	p.control.close()
	p.backups.close()
	p.copier.close()
	if p.agent != nil {
		p.agent.Close()
	}
	p.events.Close()
	if err := p.machine.Close(); err != nil {
		p.log.Error("free the machine", zap.Error(err))
	}
	p.tpm.close()
	p.keys.close()
	p.cdrom.close()
	if p.console != nil {
		p.console.close()
	}
	_ = os.Remove(p.cfg.ControlSocket)
	p.exit <- code
}
