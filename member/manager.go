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

// manager is the service manager of this machine, if one started the daemon (sd_notify(3)). It kills a daemon that takes too long to start or to
// end, so it is told all the time that more is needed (EXTEND_TIMEOUT_USEC): a log may be long, a disk slow, and guests need minutes to shut down.
type manager struct {
	socket  string // "": there is none
	log     *zap.Logger
	started func() // ends the requests for time to start
}

const (
	needsEvery = 10 * time.Second
	needsFor   = time.Minute
)

// newManager says that the daemon is starting, until it is ready.
func newManager(socket string, log *zap.Logger) *manager {
	m := &manager{socket: socket, log: log}
	m.started = m.needsTime()
	return m
}

// ready says that the daemon has started, and what it waits for; "": nothing. One that may wait for long is ready, too: others than the service
// manager end that, and nothing that starts after it should wait.
func (m *manager) ready(waitsFor string) {
	m.started()
	m.tell("READY=1\nSTATUS=" + textfmt.Text(waitsFor))
}

// ends says that the daemon is ending, until the function that it returns is called.
func (m *manager) ends() (done func()) {
	m.started()
	m.tell("STOPPING=1")
	return m.needsTime()
}

// needsTime has the service manager wait until the function that it returns is called.
func (m *manager) needsTime() (done func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var over sync.WaitGroup
	over.Go(func() {
		for ctx.Err() == nil {
			m.tell(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", needsFor.Microseconds()))
			select {
			case <-ctx.Done():
			case <-time.After(needsEvery):
			}
		}
	})
	return func() {
		cancel()
		over.Wait()
	}
}

// notifyTimeout bounds a word to the service manager.
const notifyTimeout = time.Second

// tell tells the service manager something.
func (m *manager) tell(state string) {
	if m.socket == "" {
		return
	}
	c, err := net.Dial("unixgram", m.socket)
	if err == nil {
		_ = c.SetDeadline(time.Now().Add(notifyTimeout)) // a service manager that hangs takes no more after a few messages
		_, err = c.Write([]byte(state))
		c.Close()
	}
	if err != nil {
		m.log.Warn("notify the service manager", zap.Error(err))
	}
}
