package replica

import (
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/checkpoint"
)

// digests tells the primary what the disks hold, so that it sends only what differs. First it names the base of this
// host's record. If the primary's record reaches back to the same base, only the regions that either host has changed
// since need digests.
func (x *session) digests() {
	base := x.s.cfg.Disks.Base()
	err := x.write(&checkpoint.DiskBase{Base: base})
	var there *checkpoint.DiskChanges
	if err == nil && !base.IsZero() {
		select {
		case there = <-x.changes:
			if there.Base.IsZero() {
				x.s.log.Info("disks are compared as a whole", zap.String("why", there.Why))
			}
		case <-x.gone:
			return
		}
	}
	if err == nil {
		x.scope.Store(x.s.cfg.Disks.Scope(there))
		err = x.s.cfg.Disks.Digests(there, x.sendDigests)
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

// changed takes the primary's answer to the base that digests has named.
func (x *session) changed(m *checkpoint.DiskChanges) error {
	select {
	case x.changes <- m:
		return nil
	default:
		return fmt.Errorf("%w: changes of disks that nobody has asked for", checkpoint.ErrCorrupt)
	}
}

// takeBase starts the record of changes anew once the disks are as of the base that the primary has named, and tells
// the primary. Nothing waits for that.
func (x *session) takeBase() {
	if p, scope := x.partial, x.scope.Load(); p != nil && scope != nil && x.s.image.Epoch >= p.Epoch {
		x.partial = nil
		x.s.running.Go(func() {
			if scope.TakeBase(p.Base, p.Synced) {
				_ = x.write(&checkpoint.DiskBase{Base: p.Base}) // the next sync names it again
			}
		})
	}
	b := x.base
	if b == nil || !x.whole || x.s.image.Epoch < b.Epoch {
		return
	}
	x.base = nil
	x.s.running.Go(func() {
		if x.s.cfg.Disks.TakeBase(b.Base) {
			_ = x.write(&checkpoint.DiskBase{Base: b.Base}) // a primary that does not hear it asks again
		}
	})
}
