package lockstep

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/epochs"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

// SuspendedState is the machine of a guest that is suspended, beside its memory and disks.
type SuspendedState struct {
	State []byte        // for Machine.LoadState; nil: the guest may still run
	At    time.Duration // when it was taken, on the clock of Config.Now
}

// Suspend ends the guest as a power-off does: its last epoch is acknowledged and its output leaves. The Stop asks that its memory be kept, and is
// not proposed before the machine's state has been taken.
func (e *Engine) Suspend() {
	e.mu.Lock()
	defer e.unlock()
	e.suspends = true
	e.step(primaryfsm.PoweredOff{Why: "an operator has suspended the guest", Suspend: true})
	if e.begun && !e.over {
		e.cfg.Machine.RequestPause() // also where the vCPUs stand still already
	}
}

// SuspendedState returns what a suspended guest's machine was when it stood still.
func (e *Engine) SuspendedState() SuspendedState {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.standstill
}

// saveSuspendedState is the end of a pause of a guest that is to be suspended. A lone guest has no final epoch that would hold its state. e.mu is held.
func (e *Engine) saveSuspendedState(p Pause) {
	e.standstill = SuspendedState{}
	if e.epochs.Ordered() != epochs.Stand {
		return
	}
	state, err := p.State()
	if err != nil {
		e.step(primaryfsm.Faulty{Why: "the guest can't be suspended: " + err.Error(), Cause: raftstate.CauseHost})
		return
	}
	e.standstill = SuspendedState{State: state, At: e.cfg.Now()}
}
