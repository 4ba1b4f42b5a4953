package diskjobs

import (
	"context"
	"errors"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/qga"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const (
	// freezeLimit is when a guest's process thaws its file systems if this daemon does not. agentTimeout is a backstop
	// beyond the agent client's own limits.
	freezeLimit  = 30 * time.Second
	agentTimeout = qga.SetupTimeout + qga.FreezeTimeout + time.Minute
)

// freeze has a guest's agent freeze its file systems around the point in time of a backup or snapshot, which is at the
// start of the copy. A nil freeze does nothing.
type freeze struct {
	d               *Manager
	guest, operator string
	frozen          bool  // this freeze has frozen them
	held            bool  // they stayed frozen until after the point in time
	err             error // why not
}

func (d *Manager) newFreeze(guest, operator string, disabled bool) *freeze {
	if disabled {
		return nil
	}
	return &freeze{d: d, guest: guest, operator: operator}
}

func (f *freeze) agentCommand(command string, limit time.Duration) (answer string, err error) {
	ctx, cancel := context.WithTimeout(f.d.deps.Tasks.Context(), agentTimeout) // a job that is cancelled thaws, too
	defer cancel()
	r, err := f.d.deps.Agents.Execute(ctx, f.guest, command, limit, f.operator)
	return string(r.Answer), err
}

// checkFrozen returns an error unless the file systems are frozen.
func (f *freeze) checkFrozen() error {
	state, err := f.agentCommand("freeze-status", 0)
	if err == nil && state != `"frozen"` {
		err = errors.New("the guest has thawed its file systems before the copy was done")
	}
	return err
}

func (f *freeze) begin(a raftstate.Assignment) {
	if f == nil || !f.d.deps.Agents.Responds(a) {
		return
	}
	if _, f.err = f.agentCommand("freeze", freezeLimit); f.err != nil {
		return
	}
	// A replica acknowledges an epoch before it writes it to its disks. This reply arrives with a later epoch, so by
	// then the freeze's epoch has been written.
	f.frozen, f.err = true, f.checkFrozen()
}

func (f *freeze) end() {
	if f == nil || !f.frozen {
		return
	}
	f.err = errors.Join(f.err, f.checkFrozen())
	_, err := f.agentCommand("thaw", 0)
	f.err = errors.Join(f.err, err)
	f.held = f.err == nil
}
