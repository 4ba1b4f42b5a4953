package vmm

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// gate is where the vCPU threads meet when they are to be out of the guest. For a pause each saves, as it comes, what only its own
// vCPU changes. Once all have, one saves the timer and the interrupt controllers, and then the rest of the vCPUs is saved, which
// holds every interrupt that one of them sent to another: by each thread, or by one for all, so that no other has to wake up
// (Machine.eachItsOwn). The last one runs OnPause; all leave, unless something holds them. Its mutex is taken after the
// device lock, never before.
type gate struct {
	monitor
	arrived  int
	releases uint64 // how often all have left

	requested bool      // a pause is asked for
	since     time.Time // of the request
	out       time.Time // when the last vCPU arrived
	saving    int       // threads that are saving state for it
	own       int       // vCPUs of which the first part is saved
	common    bool      // a thread sees to the timer and the interrupt controllers, or has
	ready     bool      // these are saved
	saved     int       // vCPUs of which all is saved
	round     uint64    // of pauses, from 1 on
	pausing   bool      // OnPause runs
	pauser    int       // on this thread
	job       *pageJob  // with which it wants help; nil: none

	busy    bool   // whoever holds the machine exclusively is at work
	claimed bool   // somebody waits for that
	runs    uint64 // how often Start was called

	started bool // by Start, until Stop
	staying bool // by an OnPause that said so, until Resume
	overdue int  // disks that keep a request of the guest waiting for too long
	holds   int  // callers of holdVCPUs
	closing bool
	power   platform.PowerEvent
	told    bool // OnPower has been called
	broken  bool // OnFault has been called
}

// held says whether the vCPUs have to wait.
func (g *gate) held() bool {
	return !g.started || g.staying || g.overdue > 0 || g.holds > 0 || g.power != 0 || g.broken
}

// reserved says that no pause may begin.
func (g *gate) reserved() bool { return g.busy || g.claimed && !g.staying }

// nextRound forgets what was saved.
func (g *gate) nextRound() {
	g.round++
	g.own, g.common, g.ready, g.saved = 0, false, false, 0
}

// exclusive runs fn while no vCPU runs, none saves its state and no pause is under way or begins. The vCPUs
// have been called out, and something holds them. It waits for the end of a stay. run is the gate's runs of the
// guest that is meant: once that one has been stopped fn is not called any more.
func (m *Machine) exclusive(run uint64, fn func() error) error {
	g := &m.gate
	g.Lock()
	for {
		if g.closing || !g.started || g.runs != run {
			g.claimed = false
			g.broadcast()
			g.Unlock()
			return ErrStopped
		}
		if g.arrived == len(m.vcpus) && !g.pausing && g.saving == 0 && !g.staying {
			break
		}
		g.claimed = true
		g.wait(false)
	}
	// What was saved for a pause that has not come yet is saved again.
	g.busy, g.claimed = true, false
	g.nextRound()
	g.Unlock()
	err := fn()
	g.Lock()
	g.busy = false
	g.broadcast()
	g.Unlock()
	return err
}

// RequestPause asks for a pause and returns at once. All vCPUs leave the guest; the last one to do
// so calls OnPause. Requests that come before that are one. While the vCPUs are held anyway, by a
// stay or after a power event, a request makes another pause with no run of the guest between.
// Before Start it waits for Start; Stop forgets it.
func (m *Machine) RequestPause() {
	g := &m.gate
	g.Lock()
	if !g.requested {
		g.requested, g.since = true, time.Now()
		m.callOut()
	}
	g.Unlock()
}

// RequestPauseInTurn is RequestPause for tests of the machine. It calls the vCPUs out one after the other. When one is out it calls
// between, while those that are left run on, as they do where a host's processors have other work. It returns when all have been called.
func (m *Machine) RequestPauseInTurn(between func()) {
	g := &m.gate
	g.Lock()
	defer g.Unlock()
	if g.requested {
		return
	}
	g.requested, g.since = true, time.Now()
	release := g.releases
	m.attention.Store(true)
	g.broadcast()
	for i, v := range m.vcpus {
		if g.releases != release { // they have come by themselves, and left
			return
		}
		v.kick()
		if i == len(m.vcpus)-1 {
			return
		}
		for begun := time.Now(); g.arrived <= i && g.releases == release && time.Since(begun) < inTurnTime; {
			g.Unlock()
			time.Sleep(inTurnLook)
			g.Lock()
		}
		g.Unlock()
		between()
		g.Lock()
	}
}

// A vCPU that does not come is not waited for, but by who asked for the pause.
const (
	inTurnTime = time.Second
	inTurnLook = 50 * time.Microsecond
)

// Resume ends a stay that an OnPause began by returning false: the devices and the vCPUs go on.
func (m *Machine) Resume() {
	m.Lock()
	defer m.Unlock()
	g := &m.gate
	g.Lock()
	staying := g.staying && g.started
	g.Unlock()
	if !staying {
		return
	}
	m.activateOrCrash()
	g.Lock()
	g.staying = false
	g.broadcast()
	g.Unlock()
}

// diskOverdue keeps the vCPUs out of the guest while one of its disks has a request that waits for too long. Unlike in a stay the
// devices go on, and pauses are possible. The device lock is held.
func (m *Machine) diskOverdue(waits bool) {
	g := &m.gate
	g.Lock()
	defer g.Unlock()
	if waits {
		if g.overdue++; g.overdue == 1 {
			m.log.Warn("the guest is paused: a request to one of its disks has timed out")
			m.devices.watchdog.Suspend()
			m.callOut()
		}
		return
	}
	if g.overdue--; g.overdue > 0 {
		return
	}
	m.log.Info("the guest's disks are responding again")
	if !m.devices.suspended {
		_ = m.devices.watchdog.Activate() // it never fails
	}
	for _, v := range m.vcpus {
		v.kvm.ClockPaused()
	}
	g.broadcast()
}

// holdVCPUs returns when no vCPU is in the guest, and keeps them out until release is called. Devices and pauses go on.
func (m *Machine) holdVCPUs() (release func()) {
	g := &m.gate
	g.Lock()
	defer g.Unlock()
	g.holds++
	if g.started && !g.closing {
		m.callOut()
	}
	for g.started && !g.closing && g.arrived < len(m.vcpus) {
		g.wait(false)
	}
	return func() {
		g.Lock()
		defer g.Unlock()
		g.holds--
		g.broadcast()
	}
}

// callOut makes every vCPU thread come to the gate. The gate's mutex is held.
func (m *Machine) callOut() {
	m.attention.Store(true)
	for _, v := range m.vcpus {
		v.kick()
	}
	m.gate.broadcast()
}

// attend takes a vCPU's thread through the gate. It returns when the vCPU may run, or false when
// the thread is to end.
func (m *Machine) attend(v *vcpu) bool {
	v.complete()
	g := &m.gate
	g.Lock()
	defer g.Unlock()
	release := g.releases
	if g.arrived++; g.arrived == len(m.vcpus) {
		g.out = time.Now()
		if m.eachItsOwn || g.claimed || g.holds > 0 || !g.started { // somebody waits for that
			g.broadcast()
		}
	}
	for {
		saves := g.requested && g.started && !g.pausing && !g.reserved()
		switch {
		case g.releases != release:
			v.kvm.SetImmediateExit(false)
			return true
		case g.closing:
			return false
		case v.wantSample.Load() && g.started && g.saving == 0 && !g.busy: // nobody reads or loads the vCPU's state
			v.takeSample()
		case g.job.pending():
			m.help()
		case saves && v.ownRound <= g.round:
			if round, ok := m.saveInRound(v.saveOwn); ok {
				v.ownRound = round
				g.own++
			}
		case g.arrived < len(m.vcpus), g.pausing, g.reserved():
			g.wait(m.spin && g.requested && !g.reserved())
		case saves && (g.own < len(m.vcpus) || g.common && !g.ready): // others are at it, and the last one goes on
			g.wait(m.spin)
		case saves && !g.ready:
			m.saveCommon()
		case saves && v.savedRound <= g.round:
			if round, ok := m.saveInRound(v.saveRest); ok {
				v.savedRound = round
				g.saved++
				m.pauseOnceSaved()
			}
		case saves: // others are still saving
			g.wait(m.spin)
		case g.power != 0 && g.started && !g.told:
			g.told = true
			m.tellPower(g.power)
		case g.held():
			g.wait(false)
		default:
			g.arrived = 0
			g.releases++
			m.attention.Store(false)
			g.broadcast()
		}
	}
}

// saveCommon saves the timer and the interrupt controllers, and the rest of all vCPUs where their threads would have to wake up for it.
// The gate's mutex is held, but not meanwhile.
func (m *Machine) saveCommon() {
	g := &m.gate
	g.common = true
	round, ok := m.saveInRound(func() {
		m.saveSources()
		if !m.eachItsOwn {
			for _, v := range m.vcpus {
				v.saveRest()
			}
		}
	})
	if !ok {
		return
	}
	g.ready = true
	if m.eachItsOwn {
		g.broadcast()
		return
	}
	for _, v := range m.vcpus {
		v.savedRound = round
	}
	g.saved = len(m.vcpus)
	m.pauseOnceSaved()
}

// pauseOnceSaved runs a pause on this thread if all state has been saved for it, and the machine was not stopped meanwhile.
func (m *Machine) pauseOnceSaved() {
	if g := &m.gate; g.saved == len(m.vcpus) && g.started {
		m.pauseHere()
	}
}

// saveInRound runs save for the pause that is asked for, without the gate's mutex, which is held. ok says that the machine
// was not stopped meanwhile; round is the number that marks what was saved.
func (m *Machine) saveInRound(save func()) (round uint64, ok bool) {
	g := &m.gate
	round = g.round
	g.saving++
	g.Unlock()
	if m.onPause() != nil {
		save()
	}
	g.Lock()
	g.saving--
	ok = round == g.round
	if g.claimed || !g.started || !ok { // somebody waits for that
		g.broadcast()
	}
	return round + 1, ok
}

// pauseHere runs a pause on this thread. The gate's mutex is held, but not meanwhile.
func (m *Machine) pauseHere() {
	g := &m.gate
	g.requested, g.pausing, g.pauser = false, true, unix.Gettid()
	if g.out.Before(g.since) { // they were here already
		g.out = g.since
	}
	m.pause.timings = CaptureTimings{Stop: g.out.Sub(g.since), State: time.Since(g.out)}
	wasStaying := g.staying
	g.Unlock()

	goOn := true
	m.Lock()
	if onPause := m.onPause(); onPause != nil {
		m.pause.valid.Store(true)
		goOn = onPause(&m.pause)
		m.pause.valid.Store(false)
	}
	switch {
	case !goOn && !wasStaying:
		m.suspend()
		g.Lock()
		if g.started { // not stopped by OnPause itself
			m.park()
		}
		g.Unlock()
	case goOn && wasStaying:
		m.activateOrCrash()
	}
	g.Lock()
	m.Unlock()
	g.staying, g.pausing, g.pauser = !goOn, false, 0
	g.nextRound()
	g.broadcast()
}

// activateOrCrash lets the devices go on. The device lock is held.
func (m *Machine) activateOrCrash() {
	if err := m.activate(); err != nil {
		m.hostFault(fmt.Errorf("a device does not continue: %w", err))
	}
}

// hostFault stops the guest for good: it is this host that can't go on with it.
func (m *Machine) hostFault(err error) {
	m.log.Error("this host can't run the guest any more", zap.Error(err))
	b := m.branch.Load()
	if b == nil && m.cfg.OnFault == nil {
		m.PowerEvent(platform.Crashed)
		return
	}
	g := &m.gate
	g.Lock()
	defer g.Unlock()
	if g.broken {
		return
	}
	g.broken = true
	m.callOut()
	if b != nil {
		b.fail(err)
	} else {
		go m.cfg.OnFault(err)
	}
}
