package main

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// showMemoryCopy reports the progress of a mirrored guest's memory copy until stop is called: as a bar on a terminal,
// otherwise as often as the wait notices.
func (p *app) showMemoryCopy(ctx context.Context, to io.Writer, guest string) (stop func()) {
	terminal := terminalSize(unwatched(to)) != nil
	if !terminal && noticeOf(to) == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	client, bar := p.client(), newProgress(to)
	var polling sync.WaitGroup
	polling.Go(func() {
		for interval := time.Second; throttle.Sleep(ctx, interval); {
			g, err := client.Guest(ctx, guest)
			if err != nil {
				continue // the command itself reports errors
			}
			switch s := primaryStatus(g); {
			case s.Fact(ipc.FactMemoryCopy) == nil || s.SyncTotal == 0:
				bar.end()
			case terminal:
				bar.update(int64(s.SyncDone), int64(s.SyncTotal))
			default:
				fmt.Fprintf(to, "pollux: copying the memory of %s: %s of %s%s\n", textfmt.Text(guest), bytesText(s.SyncDone), bytesText(s.SyncTotal), s.Sync.Pace())
				interval = noticeRepeat
			}
		}
	})
	return func() {
		cancel()
		polling.Wait()
		bar.end()
	}
}
