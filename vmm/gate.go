package vmm

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// gate is the barrier at which the vCPU threads wait while they must stay out of the guest. A pause has these steps:
//
//  1. Each thread, on arrival, saves the state that only its own vCPU changes.
//  2. Once all have done so, one thread saves the PIT and the interrupt controllers.
//  3. The rest of each vCPU is saved, which now includes every IPI. Either each thread
//     saves its own, or one saves all so that the others need not wake up (Machine.parallelSave).
//  4. The last thread runs OnPause. All then leave, unless something holds them.
//
// Its mutex is taken after the device lock, never before.
type gate struct {
	monitor
	arrived  int
	releases uint64 // how often all vCPUs have been released

	requested     bool      // a pause has been requested
	since         time.Time // when it was requested
	allOutAt      time.Time // when the last vCPU arrived
	saving        int       // threads that are saving state for the pause
	ownSaved      int       // vCPUs that have finished saveOwn
	commonClaimed bool      // a thread has begun to save the PIT and the interrupt controllers
	commonSaved   bool      // and has finished
	saved         int       // vCPUs that are completely saved
	round         uint64    // identifies the pause; see nextRound
	pausing       bool      // OnPause is running
	pauser        int       // ID of the thread that runs it
	job           *pageJob  // work that it wants help with; nil if none

	busy    bool   // exclusive is running its function
	claimed bool   // exclusive is waiting to do so
	runs    uint64 // how often Start was called

	started       bool // from Start until Stop
	keptPaused    bool // OnPause returned false; until Resume
	overdue       int  // disks with a guest request that has timed out
	holds         int  // callers of holdVCPUs
	closing       bool
	power         platform.PowerEvent
	powerReported bool // OnPower has been called
	broken        bool // OnFault has been called
}

// held reports whether the vCPUs must keep waiting.
func (g *gate) held() bool {
	return !g.started || g.keptPaused || g.overdue > 0 || g.holds > 0 || g.power != 0 || g.broken
}

// reserved reports whether exclusive prevents a pause from starting.
func (g *gate) reserved() bool { return g.busy || g.claimed && !g.keptPaused }

// nextRound invalidates the state saved so far.
func (g *gate) nextRound() {
	g.round++
	g.ownSaved, g.commonClaimed, g.commonSaved, g.saved = 0, false, false, 0
}

// exclusive runs fn while no vCPU runs or saves its state, and no pause is in progress or can start. The caller must
// have summoned the vCPUs, and something must hold them. If the guest is kept paused, exclusive waits until it is
// resumed. run is the value of gate.runs for the intended run: if that run has been stopped, exclusive returns
// ErrStopped without calling fn.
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
		if g.arrived == len(m.vcpus) && !g.pausing && g.saving == 0 && !g.keptPaused {
			break
		}
		g.claimed = true
		g.wait(false)
	}
	// State that was already saved for a pending pause must be saved again.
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

// RequestPause requests a pause and returns at once. All vCPUs leave the guest, and the last one calls OnPause.
// Requests made before that are coalesced. If the vCPUs are already held, because they are kept paused or after a power
// event, a request causes another pause without the guest running in between. A request made before Start takes effect
// after it; Stop cancels a request.
func (m *Machine) RequestPause() {
	g := &m.gate
	g.Lock()
	if !g.requested {
		g.requested, g.since = true, time.Now()
		m.summonVCPUs()
	}
	g.Unlock()
}

// RequestStaggeredPause is a RequestPause for tests. It kicks the vCPUs one at a time, and calls between once each is
// out while the remaining ones keep running, as happens on a busy host. It returns when all have been kicked.
func (m *Machine) RequestStaggeredPause(between func()) {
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
		if g.releases != release { // the others came by themselves, and the pause is over
			return
		}
		v.kick()
		if i == len(m.vcpus)-1 {
			return
		}
		for begun := time.Now(); g.arrived <= i && g.releases == release && time.Since(begun) < staggerTimeout; {
			g.Unlock()
			time.Sleep(staggerPollInterval)
			g.Lock()
		}
		g.Unlock()
		between()
		g.Lock()
	}
}

// RequestStaggeredPause waits only this long for each vCPU. The pause itself still waits for all.
const (
	staggerTimeout      = time.Second
	staggerPollInterval = 50 * time.Microsecond
)

// Resume restarts the devices and vCPUs after OnPause has returned false.
func (m *Machine) Resume() {
	m.Lock()
	defer m.Unlock()
	g := &m.gate
	g.Lock()
	staying := g.keptPaused && g.started
	g.Unlock()
	if !staying {
		return
	}
	m.activateOrCrash()
	g.Lock()
	g.keptPaused = false
	g.broadcast()
	g.Unlock()
}

// diskOverdue keeps the vCPUs out of the guest while one of its disks has a request that has timed out. Unlike when the
// guest is kept paused, the devices keep running. Pauses are still possible. The caller holds the device lock.
func (m *Machine) diskOverdue(waits bool) {
	g := &m.gate
	g.Lock()
	defer g.Unlock()
	if waits {
		if g.overdue++; g.overdue == 1 {
			m.log.Warn("the guest is paused: a request to one of its disks has timed out")
			m.devices.watchdog.Suspend()
			m.summonVCPUs()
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

// holdVCPUs returns when no vCPU is in the guest, and keeps them out until release is called. Devices and pauses are
// not affected.
func (m *Machine) holdVCPUs() (release func()) {
	g := &m.gate
	g.Lock()
	defer g.Unlock()
	g.holds++
	if g.started && !g.closing {
		m.summonVCPUs()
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

// summonVCPUs makes every vCPU thread come to the gate. The caller holds the gate's mutex.
func (m *Machine) summonVCPUs() {
	m.attention.Store(true)
	for _, v := range m.vcpus {
		v.kick()
	}
	m.gate.broadcast()
}

// passGate takes a vCPU's thread through the gate. It returns true when the vCPU may run, or false if the thread must
// exit.
func (m *Machine) passGate(v *vcpu) bool {
	v.complete()
	g := &m.gate
	g.Lock()
	defer g.Unlock()
	release := g.releases
	if g.arrived++; g.arrived == len(m.vcpus) {
		g.allOutAt = time.Now()
		if m.parallelSave || g.claimed || g.holds > 0 || !g.started { // another thread waits for this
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
		case v.wantSample.Load() && g.started && g.saving == 0 && !g.busy: // no thread is saving or loading the vCPU's state
			v.takeSample()
		case g.job.pending():
			m.help()
		case saves && v.ownRound <= g.round:
			if round, ok := m.saveInRound(v.saveOwn); ok {
				v.ownRound = round
				g.ownSaved++
			}
		case g.arrived < len(m.vcpus), g.pausing, g.reserved():
			g.wait(m.spin && g.requested && !g.reserved())
		case saves && (g.ownSaved < len(m.vcpus) || g.commonClaimed && !g.commonSaved): // others are saving, and the last one continues
			g.wait(m.spin)
		case saves && !g.commonSaved:
			m.saveCommon()
		case saves && v.savedRound <= g.round:
			if round, ok := m.saveInRound(v.saveRest); ok {
				v.savedRound = round
				g.saved++
				m.pauseOnceSaved()
			}
		case saves: // others are still saving
			g.wait(m.spin)
		case g.power != 0 && g.started && !g.powerReported:
			g.powerReported = true
			m.notifyPower(g.power)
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

// saveCommon saves the PIT and the interrupt controllers and, unless parallelSave is set, the rest of every vCPU. The
// caller holds the gate's mutex, which is released during the work.
func (m *Machine) saveCommon() {
	g := &m.gate
	g.commonClaimed = true
	round, ok := m.saveInRound(func() {
		m.saveSources()
		if !m.parallelSave {
			for _, v := range m.vcpus {
				v.saveRest()
			}
		}
	})
	if !ok {
		return
	}
	g.commonSaved = true
	if m.parallelSave {
		g.broadcast()
		return
	}
	for _, v := range m.vcpus {
		v.savedRound = round
	}
	g.saved = len(m.vcpus)
	m.pauseOnceSaved()
}

// pauseOnceSaved runs the pause on this thread if all state has been saved and the machine has not been stopped.
func (m *Machine) pauseOnceSaved() {
	if g := &m.gate; g.saved == len(m.vcpus) && g.started {
		m.runPause()
	}
}

// saveInRound runs save for the requested pause. The caller holds the gate's mutex, which is released during save. ok
// is false if the round ended in the meantime, as it does when the machine is stopped. round is the number with which
// to tag the saved state.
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
	if g.claimed || !g.started || !ok { // another thread waits for this
		g.broadcast()
	}
	return round + 1, ok
}

// runPause runs a pause on this thread. The caller holds the gate's mutex, which is released during the pause.
func (m *Machine) runPause() {
	g := &m.gate
	g.requested, g.pausing, g.pauser = false, true, unix.Gettid()
	if g.allOutAt.Before(g.since) { // the vCPUs were already at the gate
		g.allOutAt = g.since
	}
	m.pause.timings = CaptureTimings{Stop: g.allOutAt.Sub(g.since), State: time.Since(g.allOutAt)}
	wasKeptPaused := g.keptPaused
	g.Unlock()

	resume := true
	m.Lock()
	if onPause := m.onPause(); onPause != nil {
		m.pause.valid.Store(true)
		resume = onPause(&m.pause)
		m.pause.valid.Store(false)
	}
	switch {
	case !resume && !wasKeptPaused:
		m.suspend()
		g.Lock()
		if g.started { // not stopped by OnPause itself
			m.park()
		}
		g.Unlock()
	case resume && wasKeptPaused:
		m.activateOrCrash()
	}
	g.Lock()
	m.Unlock()
	g.keptPaused, g.pausing, g.pauser = !resume, false, 0
	g.nextRound()
	g.broadcast()
}

// activateOrCrash resumes the devices, and treats a failure as a host fault. The caller holds the device lock.
func (m *Machine) activateOrCrash() {
	if err := m.activate(); err != nil {
		m.hostFault(fmt.Errorf("a device does not continue: %w", err))
	}
}

// hostFault stops the guest permanently because this host can no longer run it.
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
	m.summonVCPUs()
	if b != nil {
		b.fail(err)
	} else {
		go m.cfg.OnFault(err)
	}
}
