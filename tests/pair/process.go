package pair

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/dataplane/roles"
	"github.com/pollux-ha/pollux/lockstep"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// process is a data-plane process: the product's roles with this package's machine, network and daemon around them.
type process struct {
	w         *world
	host      *host
	processID raftstate.ProcessID
	cold      bool
	disks     *shim.Volume

	store   *store.Store
	guestIO store.Watch
	m       *machine
	roles   roles.Roles
	inbox   chan ipc.Message // from the daemon

	killed   atomic.Bool
	exited   atomic.Bool // by itself; a goroutine that was frozen in the meantime would have ended with it
	ending   sync.Once
	stop     context.CancelFunc
	watchers sync.WaitGroup

	freeze  sync.Mutex
	stands  chan struct{} // closed when it goes on; nil: it runs
	stood   atomic.Int64  // since when on its clock; 0: it runs
	unasked atomic.Int64  // when it resumed as the primary after a stall, if it has received no decision since; otherwise 0

	from    atomic.Pointer[guestState] // from which it went on as the primary; nil: it did not, or from its disk
	wasUsed atomic.Bool
	marked  atomic.Uint64 // primary term in which its disk was seen to be marked before output left
}

func (p *process) String() string {
	return fmt.Sprintf("%s%d", p.processID.Host, p.processID.Incarnation)
}

// dead reports whether the process can no longer have any effect.
func (p *process) dead() bool { return p.killed.Load() || p.disks.Off() }

func (p *process) frozen() bool { return p.stood.Load() != 0 }

// now is the host's clock as the process sees it.
func (p *process) now() time.Duration {
	if at := p.stood.Load(); at != 0 {
		return time.Duration(at)
	}
	return p.w.now()
}

// stand keeps the process from running for a while.
func (p *process) stand(d time.Duration) {
	p.freeze.Lock()
	defer p.freeze.Unlock()
	if p.stands != nil || p.dead() {
		return
	}
	p.w.trace("%v stands still for %v", p, d)
	thaw := make(chan struct{})
	p.stands = thaw
	p.stood.Store(int64(p.w.now()))
	go func() {
		p.w.wait(d)
		if p.w.now()-time.Duration(p.stood.Load()) > silence && p.roles.Engine() != nil {
			p.unasked.Store(int64(p.w.now()))
		}
		p.freeze.Lock()
		p.stood.Store(0)
		p.stands = nil
		p.freeze.Unlock()
		close(thaw)
		p.w.net.turnAll()
	}()
}

// thawed waits until the process runs.
func (p *process) thawed() {
	p.freeze.Lock()
	stands := p.stands
	p.freeze.Unlock()
	if stands != nil {
		<-stands
	}
}

// start makes a process on a host's disks.
func (h *host) start(a raftstate.Assignment, processID raftstate.ProcessID, volume *shim.Volume, disks []string, journal string, cold bool) (*process, error) {
	w := h.w
	p := &process{w: w, host: h, processID: processID, cold: cold, disks: volume, inbox: make(chan ipc.Message, 1024)}
	c := store.Config{Guest: a.Guest, Journal: journal, JournalBytes: 256 << 10, RegionBytes: blockStep}
	c.WrapJournal, c.Intercept, p.guestIO.Intercept = h.wrapJournal, h.storage, h.storage
	if w.hardware != nil {
		c.JournalBytes = 16 << 20 // as with the default size, the store's queue fills first
	}
	for i, path := range disks {
		c.Disks = append(c.Disks, store.DiskConfig{Path: path, Size: int64(a.Spec.Disks[i].SizeBytes), Grown: a.Spec.Disks[i].Grown})
	}
	ctx, cancel := context.WithTimeout(context.Background(), ipc.DefaultDiskLock)
	defer cancel()
	var err error
	if p.store, err = store.Open(ctx, c); err != nil {
		return nil, err
	}
	if p.m, err = newMachine(p, p.store.Disks()[0]); err != nil {
		return nil, err
	}
	m, err := p.store.Marker()
	if err != nil {
		return nil, err
	}
	w.checkDisk(p, m)
	scrub := 0
	if w.hurts { // here a damaged page can be read, and the scrub would
		scrub = -1
	}
	log := w.log.Named(p.String())
	p.roles.Open(roles.Config{
		Guest: a.Guest, Self: processID, Machine: p.m, Store: p.store, Events: (*eventLog)(p), Loadable: p.m.LoadState,
		Timeouts: ipc.ProcessTimeouts{Silence: silence, Heartbeat: ipc.DefaultHeartbeat, MaxEpoch: ipc.DefaultMaxEpoch, Retry: ipc.DefaultRetry},
		Engine: lockstep.Config{Dial: p.dial, SpareConn: p.ready, CachePages: 32, SyncPages: w.syncPages, DirtyBudget: 48, WriteBytes: 64 << 10, ScrubPages: scrub, ScrubBytes: 512 << 10, DecideInterval: w.decideEvery(),
			Lanes: int(w.seed / 2 % 3), LaneBytes: 32 << 10},
		Propose: func(c raftstate.Command) { go w.propose(p, c) },
		Changed: func(string) {}, RoleChanged: func() {}, End: p.end, Clock: p.now, Log: log,
		GuestIO: &p.guestIO, CPUTime: func() time.Duration { return 0 },
	})
	run, stop := context.WithCancel(context.Background())
	p.stop = stop
	p.watchers.Go(func() { p.roles.Watch(run) })
	p.watchers.Go(func() { p.listen(run) })
	p.watchers.Go(p.m.run)
	if w.hardware != nil {
		p.watchers.Go(p.m.serve)
	}
	return p, nil
}

// listen handles the daemon's messages.
func (p *process) listen(ctx context.Context) {
	for {
		select {
		case m := <-p.inbox:
			p.thawed()
			if p.dead() {
				continue
			}
			if m.Answer != nil || m.Assignment != nil && m.Assignment.Term > p.roles.Term() {
				p.unasked.Store(0)
			}
			if !p.roles.Handle(m) && m.Command.Kind == ipc.CommandBoot {
				p.roles.Side().Step(replicafsm.MayBoot{})
			}
		case <-ctx.Done():
			return
		}
	}
}

// end is dataplane's: the process has nothing to do any more.
func (p *process) end(code int, why string) {
	if p.ends() {
		p.w.trace("%v ends with code %d: %s", p, code, why)
		if code == ipc.ExitFailed && !p.dead() && !p.host.hurt.Load() {
			p.w.violation("fault", "nothing of %s has failed, and %v ends: %s", p.host.name, p, why)
		}
		p.roles.Stop()
		p.w.checkCleanEnd(p)
		go p.finish(code)
	}
}

// ends reports whether the caller is the one to end it.
func (p *process) ends() (first bool) {
	p.ending.Do(func() { first = true })
	return first
}

func (p *process) finish(code int) {
	p.stop()
	p.w.net.hangUp(p, true)
	p.roles.Close()
	close(p.m.over)
	p.watchers.Wait()
	if errors.Is(p.store.Err(), store.ErrHung) { // the process exits, and releases its locks, once the disk responds
		for p.w.hardware.broken(p.host.name) {
			time.Sleep(time.Millisecond)
		}
		_ = p.m.disk.Close()
	}
	p.exited.Store(true)
	p.host.ended(p, code)
}

// kill is SIGKILL, or the end of the host's power.
func (p *process) kill(power bool) {
	p.killed.Store(true)
	p.w.net.hangUp(p, !power)
	p.host.ended(p, -1)
	if p.ends() {
		go func() { // what is left of it in the test process
			p.thawed()
			p.roles.Stop()
			p.stop()
			p.roles.Close()
			if e := p.roles.Engine(); e != nil {
				e.Close() // it may have begun meanwhile
			}
			close(p.m.over)
			p.watchers.Wait()
		}()
	}
}

// eventLog is the host's.
type eventLog process

func (l *eventLog) Log(kind audit.Kind, detail map[string]any) error {
	if l.host.mutes.Load() {
		return syscall.ENOSPC
	}
	if err := l.w.hardware.use(l.host.name, stateDir, flushTime); err != nil {
		return err
	}
	l.Note(kind, detail)
	return nil
}

func (l *eventLog) Note(kind audit.Kind, detail map[string]any) {
	p := (*process)(l)
	if !p.dead() {
		p.w.noted(p, kind, detail)
	}
}
