package replica

import (
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/checkpoint"
)

// exchangeDigests sends the primary digests of the disks, so that it sends only what differs. It first sends the base
// of this host's write-intent record. If the primary's record has the same base, only the regions that either host has
// changed since then need digests.
func (x *session) exchangeDigests() {
	base := x.s.cfg.Disks.Base()
	err := x.write(&checkpoint.DiskBase{Base: base})
	var remote *checkpoint.DiskChanges
	if err == nil && !base.IsZero() {
		select {
		case remote = <-x.changes:
			if remote.Base.IsZero() {
				x.s.log.Info("disks are compared as a whole", zap.String("why", remote.Why))
			}
		case <-x.gone:
			return
		}
	}
	if err == nil {
		x.scope.Store(x.s.cfg.Disks.Scope(remote))
		err = x.s.cfg.Disks.Digests(remote, x.sendDigests)
	}
	if err == nil {
		return
	}
	select {
	case <-x.gone:
	default:
		x.s.log.Warn("disk digests", zap.Error(err))
		x.abort()
	}
}

func (x *session) sendDigests(m *checkpoint.DiskDigests) error {
	for x.paused.Load() && !x.aborted() {
		time.Sleep(x.s.cfg.Heartbeat)
	}
	return x.write(m)
}

// handleDiskChanges handles the primary's reply to the base that exchangeDigests sent.
func (x *session) handleDiskChanges(m *checkpoint.DiskChanges) error {
	select {
	case x.changes <- m:
		return nil
	default:
		return fmt.Errorf("%w: unsolicited disk changes", checkpoint.ErrCorrupt)
	}
}

// takeBase restarts the write-intent record once the disks have reached the base announced by the primary, and then
// confirms that base. The work is done in the background.
func (x *session) takeBase() {
	if p, scope := x.partial, x.scope.Load(); p != nil && scope != nil && x.s.image.Epoch >= p.Epoch {
		x.partial = nil
		x.s.running.Go(func() {
			if scope.TakeBase(p.Base, p.Synced) {
				_ = x.write(&checkpoint.DiskBase{Base: p.Base}) // the next sync sends it again
			}
		})
	}
	b := x.base
	if b == nil || !x.complete || x.s.image.Epoch < b.Epoch {
		return
	}
	x.base = nil
	x.s.running.Go(func() {
		if x.s.cfg.Disks.TakeBase(b.Base) {
			_ = x.write(&checkpoint.DiskBase{Base: b.Base}) // the primary asks again if this is lost
		}
	})
}
