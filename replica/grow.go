package replica

import (
	"errors"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
)

// growWait is how much later than the primary a replica may learn that a disk has grown.
const growWait = 5 * time.Second

// onceGrown is the verdict of fits on what the primary says of the disks. Each host learns of a new size from its own daemon, so the primary
// may use the new room before it is here. That is no corrupt stream, and no reason to lose protection: it is given some time to come.
func (x *session) onceGrown(fits func() error) error {
	err := fits()
	if x.s.cfg.Grown == nil || !errors.Is(err, checkpoint.ErrCorrupt) {
		return err
	}
	limit := time.NewTimer(growWait)
	defer limit.Stop()
	for errors.Is(err, checkpoint.ErrCorrupt) {
		select {
		case <-x.s.cfg.Grown:
			err = fits()
		case <-limit.C:
			return err
		case <-x.gone:
			return err
		}
	}
	return err
}
