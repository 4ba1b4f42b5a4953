package vmm

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// gate is the barrier at which the vCPU threads wait while they must stay out of the guest. Only the last one to arrive,
// the leader, takes the mutex and decides what happens (see crew). A pause has these steps:
//
//  1. Each thread, before it counts as arrived, saves the state that only its own vCPU changes.
//  2. The leader saves the PIT and the interrupt controllers.
//  3. The rest of each vCPU is saved, which now includes every IPI. Either each thread
//     saves its own, or the leader saves all so that the others need not wake up (Machine.parallelSave).
//  4. The leader runs OnPause. All then leave, unless something holds them.
//
// Its mutex is taken after the device lock, never before.
type gate struct {
	monitor
	crew crew

	saveOnArrival atomic.Bool // a pause is expected; if it is not set in time, the leader makes up for step 1

	requested bool      // a pause has been requested
	since     time.Time // when it was requested
	saving    bool      // the leader is at steps 2 and 3
	round     uint64    // identifies the pause; see nextRound
	pausing   bool      // OnPause is running
	pauser    int       // ID of the thread that runs it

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

// maySample reports whether a vCPU at the gate may be read, because no other thread is saving or loading its state.
func (g *gate) maySample() bool { return g.started && !g.saving && !g.busy }

// allArrived reports whether every vCPU thread is at the gate. They stay there while the caller holds its mutex.
func (m *Machine) allArrived() bool { return int(m.gate.crew.arrived.Load()) == len(m.vcpus) }

// nextRound invalidates the state saved so far. All vCPU threads must be at the gate.
func (m *Machine) nextRound() {
	m.gate.round++
	for _, v := range m.vcpus {
		v.ownSaved = false
	}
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
		if m.allArrived() && !g.pausing && !g.saving && !g.keptPaused {
			break
		}
		g.claimed = true
		g.wait()
	}
	// State that was already saved for a pending pause must be saved again.
	g.busy, g.claimed = true, false
	m.nextRound()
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
		g.request()
		m.summonVCPUs()
	}
	g.Unlock()
}

func (g *gate) request() {
	g.requested, g.since = true, time.Now()
	g.saveOnArrival.Store(g.started)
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
	g.request()
	release := g.crew.releases.Load()
	released := func() bool { return g.crew.releases.Load() != release }
	m.attention.Store(true)
	g.broadcast()
	for i, v := range m.vcpus {
		if released() { // the others came by themselves, and the pause is over
			return
		}
		v.kick()
		if i == len(m.vcpus)-1 {
			return
		}
		for begun := time.Now(); int(g.crew.arrived.Load()) <= i && !released() && time.Since(begun) < staggerTimeout; {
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
	for g.started && !g.closing && !m.allArrived() {
		g.wait()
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
	out := time.Now()
	if v.ownSaved = false; m.gate.saveOnArrival.Load() {
		v.ensureOwnSaved()
	}
	if m.arrive(v) {
		m.lead(v, out)
	}
	v.kvm.SetImmediateExit(false)
	return !m.gate.crew.dismissed.Load()
}

// lead does what the vCPUs were summoned for, and releases them when nothing holds them. v left the guest at out.
func (m *Machine) lead(v *vcpu, out time.Time) {
	g := &m.gate
	g.Lock()
	defer g.Unlock()
	g.broadcast() // all have arrived
	for !g.closing {
		switch {
		case v.wantSample.Load() && g.maySample():
			v.takeSample()
		case g.reserved():
			g.wait()
		case g.requested && g.started:
			g.saving = true
			g.Unlock()
			m.saveVCPUs(v)
			g.Lock()
			if g.saving = false; g.started {
				m.runPause(out)
			}
			g.broadcast()
		case g.power != 0 && g.started && !g.powerReported:
			g.powerReported = true
			m.notifyPower(g.power)
		case g.held():
			g.wait()
		default:
			m.attention.Store(false)
			g.crew.release()
			return
		}
	}
}

// saveVCPUs completes the state of the vCPUs and the interrupt controllers for a pause.
func (m *Machine) saveVCPUs(leader *vcpu) {
	if m.onPause() == nil {
		return
	}
	if slices.ContainsFunc(m.vcpus, func(v *vcpu) bool { return !v.ownSaved }) {
		m.onEachThread(leader, (*vcpu).ensureOwnSaved)
	}
	m.saveSources()
	if m.parallelSave {
		m.onEachThread(leader, (*vcpu).saveRest)
		return
	}
	for _, v := range m.vcpus {
		v.saveRest()
	}
}

// ensureOwnSaved runs on the vCPU's thread.
func (v *vcpu) ensureOwnSaved() {
	if !v.ownSaved && v.m.onPause() != nil {
		v.saveOwn()
		v.ownSaved = true
	}
}

// runPause runs a pause on this thread. The caller holds the gate's mutex, which is released during the pause.
func (m *Machine) runPause(allOutAt time.Time) {
	g := &m.gate
	g.requested, g.pausing, g.pauser = false, true, unix.Gettid()
	g.saveOnArrival.Store(false)
	if allOutAt.Before(g.since) { // the vCPUs were already at the gate
		allOutAt = g.since
	}
	m.pause.timings = CaptureTimings{Stop: allOutAt.Sub(g.since), State: time.Since(allOutAt)}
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
	m.nextRound()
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
