package dataplane

import (
	"context"
	"sync"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/display"
)

// screenQuestionsMax bounds the questions about the screen that are answered at once, and those that wait. Of more, the connection is closed.
const screenQuestionsMax = 64

// screen answers the daemon's questions about the guest's screen.
type screen struct {
	questions chan ipc.Message // nil: the guest has none
}

// take never waits: what the daemon says next may be a takeover.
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

// openScreen has questions answered until ctx ends. The machine is there for as long as they are.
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
