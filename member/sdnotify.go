package member

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// manager notifies the service manager, if one started the daemon (sd_notify(3)). The service manager kills a daemon
// that starts or stops too slowly, so the timeout is extended repeatedly (EXTEND_TIMEOUT_USEC): a log may be long, a
// disk slow, and guests need minutes to shut down.
type manager struct {
	socket  string // empty if there is no service manager
	log     *zap.Logger
	started func() // stops extending the start timeout
}

const (
	extendInterval = 10 * time.Second
	extendBy       = time.Minute
)

// newManager returns a manager that extends the start timeout until the daemon is ready.
func newManager(socket string, log *zap.Logger) *manager {
	m := &manager{socket: socket, log: log}
	m.started = m.extendTimeout()
	return m
}

// ready reports that the daemon has started, with what it is waiting for, if anything. A daemon that may wait for long
// also reports ready: the service manager can't end that wait, and units ordered after it should not be delayed.
func (m *manager) ready(waitsFor string) {
	m.started()
	m.notify("READY=1\nSTATUS=" + textfmt.Text(waitsFor))
}

// stopping reports that the daemon is stopping, and extends the timeout until done is called.
func (m *manager) stopping() (done func()) {
	m.started()
	m.notify("STOPPING=1")
	return m.extendTimeout()
}

// extendTimeout keeps extending the service manager's timeout until done is called.
func (m *manager) extendTimeout() (done func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			m.notify(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", extendBy.Microseconds()))
			select {
			case <-ctx.Done():
			case <-time.After(extendInterval):
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// notifyTimeout limits the time to send one notification.
const notifyTimeout = time.Second

// notify sends a state to the service manager.
func (m *manager) notify(state string) {
	if m.socket == "" {
		return
	}
	c, err := net.Dial("unixgram", m.socket)
	if err == nil {
		_ = c.SetDeadline(time.Now().Add(notifyTimeout)) // writes to a hung service manager block after a few messages
		_, err = c.Write([]byte(state))
		c.Close()
	}
	if err != nil {
		m.log.Warn("notify the service manager", zap.Error(err))
	}
}
