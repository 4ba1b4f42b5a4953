package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"

	"github.com/pollux-ha/pollux/checkpoint"
)

const (
	// sharedPages is about what PostgreSQL dirties in one epoch for 16 clients.
	sharedPages  = 2000
	sharedCPUs   = 4
	sharedTarget = 0.5
)

// pageWork measures how much additional vCPU threads speed up the comparison of dirty pages (P9).
func (b *bench) pageWork(ctx context.Context) error {
	one, err := b.patchTimes(ctx, 1)
	if err != nil {
		return err
	}
	several, err := b.patchTimes(ctx, sharedCPUs)
	if err != nil {
		return err
	}
	r := row("P9", fmt.Sprintf("page work in the pause, %d pages, %d vCPUs", sharedPages, sharedCPUs), "ms", several).against(one.median())
	if runtime.NumCPU() >= sharedCPUs {
		r = r.atMost(sharedTarget)
	}
	b.add(r.withNote("baseline: 1 vCPU; the target requires one CPU per vCPU"))
	return nil
}

func (b *bench) patchTimes(ctx context.Context, cpus int) (times samples, err error) {
	p, err := newPauser(ctx, pauseMemory, cpus, sharedPages)
	if err != nil {
		return times, err
	}
	defer func() { err = errors.Join(err, p.guest.close()) }()
	encoder, patches := checkpoint.NewEncoder(checkpoint.EncoderConfig{CachePages: 2 * sharedPages}), &checkpoint.Patches{}
	p.full.Differ = patches
	for i := range 1 + b.count(100, 20) {
		encoder.Prepare(patches)
		if err := p.turn(ctx, false); err != nil {
			return times, err
		}
		sent, err := encoder.Encode(checkpoint.NewWriter(io.Discard), &checkpoint.Epoch{Pages: p.full.Pages, Data: p.full.Data, Patches: patches})
		switch {
		case err != nil:
			return times, err
		case i == 0: // the first round fills the cache
		case sent.Delta < sharedPages:
			return times, fmt.Errorf("%d pages were patched, but the guest writes to %d", sent.Delta, sharedPages)
		default:
			times.addTime(p.full.Timings.Copy)
		}
	}
	return times, nil
}
