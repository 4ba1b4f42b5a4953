package demo

import (
	"context"
	"fmt"
	"time"
)

// longWait is how long a wait lasts before it is logged, and the interval of further messages.
const longWait = 20 * time.Second

// defaultWaitTimeout bounds a wait whose caller has set no deadline.
const defaultWaitTimeout = 5 * time.Minute

// bounded keeps the deadline of ctx, or adds the default one.
func (c *cluster) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, c.timeout(defaultWaitTimeout))
}

// logWhileWaiting logs the result of what every longWait, until done is called. logf may be nil.
func logWhileWaiting(logf func(format string, a ...any), what func() string) (done func()) {
	if logf == nil {
		return func() {}
	}
	stop, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		begin, tick := time.Now(), time.NewTicker(longWait)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				logf("still waiting after %.0f s %s", time.Since(begin).Seconds(), what())
			case <-stop:
				return
			}
		}
	}()
	return func() {
		close(stop)
		<-ended
	}
}

// LogWhileWaiting periodically logs what a long wait is for ("for …", "until …"), until done is called.
func (s *Stage) LogWhileWaiting(what func() string) (done func()) {
	return logWhileWaiting(s.cluster.logf, what)
}

// state describes the guest's latest status, for messages.
func (m *monitor) state() string {
	g := m.latest()
	if g == nil {
		return "no member is responding"
	}
	return fmt.Sprintf("%s, primary %s, replica %s, term %d: %s", g.State, g.Primary, g.Replica, g.Term, g.Detail)
}
