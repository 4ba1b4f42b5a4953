package dataplane

import (
	"context"
	"errors"
	"io"
	"os"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/replica/fork"
)

var errForkTimeout = errors.New("the fork timed out")

// serveFork serves a fork of this replica to the process at the other end of socket, or sends it the reason why it
// can't. It takes ownership of socket.
func (p *process) serveFork(limits *ipc.ForkLimits, socket *os.File) {
	if socket == nil || limits == nil {
		socket.Close()
		p.roles.Refused("the fork request lacks its socket or its limits")
		return
	}
	ctx, cancel := context.WithTimeoutCause(context.Background(), limits.Time, errForkTimeout)
	ram := p.machine.RAM()
	o := fork.NewOrigin(ctx, socket, io.NewSectionReader(ram, 0, int64(ram.Size())), p.store, limits.BufferBytes)
	if limits.Compare > 0 {
		o.Follow()
	}
	if p.exports.running() != nil {
		o.Drop(ipc.ErrExported)
	} else {
		p.roles.Side().Fork(o)
	}
	p.watchers.Go(func() {
		defer cancel()
		p.log.Info("a fork is over", zap.NamedError("why", o.Serve()))
	})
}
