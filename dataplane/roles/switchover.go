package roles

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// preconnectTimeout is how long a switchover waits for the spare connection, which is only an optimization. The guest runs
// meanwhile.
const preconnectTimeout = time.Second

// Switchover requests an exchange of roles if this process is the primary. It first opens the connection that the
// replica will use to reach this host once it is the primary. Both ends treat that as a stream without a first message,
// so a version that lacks this feature drops it after a while and dials again.
func (r *Roles) Switchover() {
	r.evacuation.Store(nil)
	e := r.Engine()
	if e == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), preconnectTimeout)
	defer cancel()
	conn, to, err := e.Preconnect(ctx)
	switch {
	case err != nil:
		r.log.Info("the new primary of the switchover must open its own connection", zap.Error(err))
	case conn != nil:
		go r.side.Serve(conn, to.Host)
	}
	e.Switchover()
}

// evacuation records why this process started a switchover on its own.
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
