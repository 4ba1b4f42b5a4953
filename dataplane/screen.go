package dataplane

import (
	"context"
	"sync"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/display"
)

// screenQuestionsMax limits both the screen requests in progress and those queued. Further requests have their
// connection closed.
const screenQuestionsMax = 64

// screen serves the daemon's requests for the guest's screen.
type screen struct {
	questions chan ipc.Message // nil if the guest has no screen
}

// take queues a request. It never blocks, because the daemon's next message may be a failover.
func (s *screen) take(m ipc.Message) {
	if m.File == nil {
		return
	}
	select {
	case s.questions <- m:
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
	p.screen.questions = make(chan ipc.Message, screenQuestionsMax)
	p.watchers.Go(func() { monitor.Run(ctx) })
	p.watchers.Go(func() {
		var answers sync.WaitGroup
		defer answers.Wait()
		for places := make(chan struct{}, screenQuestionsMax); ; {
			select {
			case m := <-p.screen.questions:
				places <- struct{}{}
				answers.Go(func() {
					defer func() { <-places }()
					m.Order.Screen.Answer(ctx, monitor, m.File)
				})
			case <-ctx.Done():
				return
			}
		}
	})
}
