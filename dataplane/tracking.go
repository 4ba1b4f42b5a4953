package dataplane

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// refreshTracking updates the changed block tracking in the background, unless that is in progress.
func (p *process) refreshTracking() {
	if !p.backups.refreshing.CompareAndSwap(false, true) {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() { // the process does not wait for it, because a disk may hang
		defer cancel()
		scanned, err := p.store.RefreshTracking(ctx, time.Now())
		p.backups.refreshing.Store(false)
		if ctx.Err() == nil {
			p.reportTracking(scanned)
			p.log.Info("changed block tracking refreshed", zap.Int64("read_bytes", scanned.ReadBytes), zap.Error(err))
		}
	}()
	go func() {
		select {
		case <-p.stopped:
			cancel()
		case <-ctx.Done():
		}
	}()
}

// reportTracking logs what a pass has found wrong with the tracking, and returns it as warnings.
func (p *process) reportTracking(s store.Scanned) (warnings []string) {
	if s.Untracked != nil {
		p.log.Warn("no changed block tracking", zap.Error(s.Untracked))
		warnings = append(warnings, "the next backup will read all data: "+s.Untracked.Error())
	}
	if s.Mismatches > 0 {
		reason := cbt.MismatchError(s.Mismatches).Error()
		p.events.Note(audit.Fault, map[string]any{"what": cbt.MismatchFault, "reason": reason})
		warnings = append(warnings, cbt.MismatchFault+": "+reason)
	}
	return warnings
}
