package dataplane

import (
	"context"
	"sync"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/display"
)

// maxScreenRequests limits both the screen requests in progress and those queued. Further requests have their
// connection closed.
const maxScreenRequests = 64

// screen serves the daemon's requests for the guest's screen.
type screen struct {
	requests chan ipc.Message // nil if the guest has no screen
}

// enqueue queues a request. It never blocks, because the daemon's next message may be a failover.
func (s *screen) enqueue(m ipc.Message) {
	if m.File == nil {
		return
	}
	select {
	case s.requests <- m:
	default:
		m.File.Close()
	}
}

// openScreen serves screen requests in the background until ctx ends. The machine is not closed before they have
// finished.
func (p *process) openScreen(ctx context.Context) {
	if !p.cfg.Spec.Screen {
		return
	}
	monitor := display.NewMonitor(p.machine, func() display.Commit {
		if e := p.roles.Engine(); e != nil {
			return e.Committed
		}
		return nil
	})
	p.screen.requests = make(chan ipc.Message, maxScreenRequests)
	p.watchers.Go(func() { monitor.Run(ctx) })
	p.watchers.Go(func() {
		var handlers sync.WaitGroup
		defer handlers.Wait()
		for slots := make(chan struct{}, maxScreenRequests); ; {
			select {
			case m := <-p.screen.requests:
				slots <- struct{}{}
				handlers.Go(func() {
					defer func() { <-slots }()
					m.Command.Screen.Serve(ctx, monitor, m.File)
				})
			case <-ctx.Done():
				return
			}
		}
	})
}
