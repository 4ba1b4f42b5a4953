package initialsync

import (
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/checkpoint"
)

var errStalled = errors.New("the copy makes no progress")

// salvage returns the parts of a range that may be copied. The caller does not hold f.mu.
func (f *Sync) salvage(disk int, r span, readErr error) ([]span, error) {
	if d, ok := f.cfg.Disks[disk].(Fixed); ok && d.Fixed() || f.cfg.Salvage == nil {
		return []span{r}, readErr
	}
	skip, err := f.cfg.Salvage(disk, r.from, r.to-r.from, readErr)
	return without([]span{r}, skip), err
}

// salvageStalled removes unreadable sectors from stalled copies. The comparison does not read everything that it queues
// for copying, so it can miss them.
func (f *Sync) salvageStalled() error {
	stalled := f.stalled
	if f.stalled = nil; f.cfg.Salvage == nil {
		return nil
	}
	for _, r := range stalled {
		skip, err := f.cfg.Salvage(r.disk, r.from, r.to-r.from, errStalled)
		if err != nil && !errors.Is(err, errStalled) {
			return fmt.Errorf("copy disk %d: %w", r.disk, err)
		}
		f.mu.Lock()
		d := &f.disks[r.disk]
		rest := without(d.jobs, skip)
		f.left -= min(f.left, length(d.jobs)-length(rest))
		d.jobs = rest
		f.mu.Unlock()
	}
	return nil
}

// without cuts ranges out of spans.
func without(spans []span, skip []checkpoint.BlockRange) []span {
	for _, cut := range skip {
		var rest []span
		for _, s := range spans {
			for _, part := range []span{{s.from, min(s.to, cut.Offset)}, {max(s.from, cut.Offset+int64(cut.Bytes)), s.to}} {
				if part.from < part.to {
					rest = append(rest, part)
				}
			}
		}
		spans = rest
	}
	return spans
}

func length(spans []span) (bytes uint64) {
	for _, s := range spans {
		bytes += uint64(s.to - s.from)
	}
	return bytes
}
