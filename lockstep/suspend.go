package lockstep

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/epochs"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

// SuspendedState is a suspended guest's machine state, apart from its memory and disks.
type SuspendedState struct {
	State []byte        // for Machine.LoadState; nil while the guest may still run
	At    time.Duration // when it was saved, on the clock of Config.Now
}

// Suspend stops the guest like a power-off: its last epoch is acknowledged and its output is released. The Stop command
// asks to keep the guest's memory, and is proposed only after the machine state has been saved.
func (e *Engine) Suspend() {
	e.mu.Lock()
	defer e.unlock()
	e.suspending = true
	e.step(primaryfsm.PoweredOff{Why: "an operator has suspended the guest", Suspend: true})
	if e.begun && !e.ending {
		e.cfg.Machine.RequestPause() // needed even if the vCPUs are already paused
	}
}

// SuspendedState returns the machine state that was saved when the guest was suspended.
func (e *Engine) SuspendedState() SuspendedState {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.suspendedState
}

// saveSuspendedState saves the machine state at the end of a pause, if the guest is being suspended. A solo guest has
// no final epoch that would hold the state. The caller must hold e.mu.
func (e *Engine) saveSuspendedState(p Pause) {
	e.suspendedState = SuspendedState{}
	if e.epochs.Mode() != epochs.Pause {
		return
	}
	state, err := p.State()
	if err != nil {
		e.step(primaryfsm.Faulty{Why: "the guest can't be suspended: " + err.Error(), Cause: raftstate.CauseHost})
		return
	}
	e.suspendedState = SuspendedState{State: state, At: e.cfg.Now()}
}
