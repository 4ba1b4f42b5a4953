package roles

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// callAheadLimit bounds how long a switchover waits for a connection that only makes it quicker. The guest runs meanwhile.
const callAheadLimit = time.Second

// Switchover asks for the roles to be exchanged, if this process is the primary. First it opens the connection over which the replica will
// call this host once it runs the guest. Both ends take it for a stream on which nobody has spoken yet, so that a version that does not know
// of this drops it after a while, and calls anew.
func (r *Roles) Switchover() {
	r.evacuation.Store(nil)
	e := r.Engine()
	if e == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), callAheadLimit)
	defer cancel()
	conn, to, err := e.CallAhead(ctx)
	switch {
	case err != nil:
		r.log.Info("the new primary of the switchover must open its own connection", zap.Error(err))
	case conn != nil:
		go r.side.Serve(conn, to.Host)
	}
	e.Switchover()
}

// evacuation is why this process has started a switchover by itself.
type evacuation struct {
	primaryTerm raftstate.Term
	cause       raftstate.Cause
	why         string
}

// Evacuate switches the guest over because a part of this host is failing, which makes the move an incident.
func (r *Roles) Evacuate(cause raftstate.Cause, why string) {
	if a, e := r.Applied(); e != nil {
		r.evacuation.Store(&evacuation{a.PrimaryTerm, cause, why})
		e.Switchover()
	}
}
