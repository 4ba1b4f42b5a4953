package roles

import (
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/lockstep"
	"github.com/pollux-ha/pollux/replica"
)

var errNotExchanged = errors.New("the primary that this process was has kept no final epoch")

// finalImage returns the image at the final epoch of an engine that has handed its guest over.
func finalImage(e *lockstep.Engine) (*replica.Image, error) {
	f, ok := e.Final()
	if !ok {
		return nil, fmt.Errorf("become the replica: %w", errNotExchanged)
	}
	i := &replica.Image{Epoch: f.Epoch, Digest: f.Digest, State: f.State, Arrived: f.Captured}
	i.AddResend(f.Frames)
	return i, nil
}
