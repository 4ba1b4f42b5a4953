package dataplane

import (
	"os"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const (
	sigtermPollInterval = 100 * time.Millisecond
	// powerButtonInterval is how often the power button is pressed, because a booting guest misses it.
	powerButtonInterval = 10 * time.Second
	// stopCommitTimeout is how long the process waits for the cluster to record that the guest is off.
	stopCommitTimeout = 3 * time.Second
)

// shutDown shuts a solo guest down cleanly, and returns when the process may exit. It handles SIGTERM, which the daemon
// never sends: it comes from a host that shuts down after its daemon was stopped, and allows a grace period (systemd:
// 90 s). For a guest with a replica it returns at once, since the replica takes over when this process exits. A second
// signal ends the wait.
func (p *process) shutDown(signals <-chan os.Signal) {
	t := time.NewTicker(sigtermPollInterval)
	defer t.Stop()
	var pressed, off time.Time
	for {
		a, e := p.roles.Applied()
		if e == nil || a.Mode != raftstate.Solo {
			return
		}
		now := time.Now()
		switch isOff := p.power.isOff(); {
		case isOff && off.IsZero():
			off = now
		case isOff && now.Sub(off) > stopCommitTimeout:
			return
		case !isOff && now.Sub(pressed) >= powerButtonInterval:
			if pressed.IsZero() {
				p.log.Info("SIGTERM: the guest shuts down", zap.Duration("pressed_again_every", powerButtonInterval))
				p.events.Note(audit.Operator, map[string]any{
					"order": "SIGTERM", "what": "nobody could go on with the guest, so it shuts down",
					incident.Key: incident.MarkShutdown, "process": a.Primary.String(),
				})
			}
			pressed = now
			p.power.terminated.Store(true)
			p.powerButton()
		}
		select {
		case <-t.C:
		case <-signals:
			return
		case <-p.stopped:
			return
		}
	}
}

func (l *powerState) isOff() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.offReason != ""
}
