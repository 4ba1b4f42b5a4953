package main

import (
	"context"
	"os"
	"time"

	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/space"
)

// relayClaim repeats on the host the disk space claim that a sandboxed import has made in an output directory, because
// neither side sees the other's claims. It returns when ctx is done, or with an error if the import does not fit
// together with other jobs.
func relayClaim(ctx context.Context, output string) error {
	claim, err := space.Open(output)
	if err != nil {
		return err
	}
	defer claim.Close()
	for held := uint64(0); throttle.Sleep(ctx, 100*time.Millisecond); {
		var wanted uint64
		if dir, missing := os.Open(output); missing == nil {
			wanted = space.ClaimedOn(dir)
			dir.Close()
		}
		if wanted <= held {
			claim.Set(wanted)
		} else if err := claim.Take(wanted); err != nil {
			return err
		}
		held = wanted
	}
	return nil
}
