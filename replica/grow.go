package replica

import (
	"errors"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
)

// growWait is how much later than the primary a replica may learn that a disk has grown.
const growWait = 5 * time.Second

// retryAfterGrow returns the result of validate, which checks a message from the primary against the disk sizes. Each
// host learns of a resize from its own daemon, so the primary may use the new space before it exists here. That is
// neither corruption nor a reason to lose protection, so retryAfterGrow waits up to growWait for the resize.
func (x *session) retryAfterGrow(validate func() error) error {
	err := validate()
	if x.s.cfg.Grown == nil || !errors.Is(err, checkpoint.ErrCorrupt) {
		return err
	}
	limit := time.NewTimer(growWait)
	defer limit.Stop()
	for errors.Is(err, checkpoint.ErrCorrupt) {
		select {
		case <-x.s.cfg.Grown:
			err = validate()
		case <-limit.C:
			return err
		case <-x.gone:
			return err
		}
	}
	return err
}
