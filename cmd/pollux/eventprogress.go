package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

const logProgressInterval = 2 * time.Second

var errLogWorkInterrupted = errors.New("interrupted before completion")

// logProgress reports the progress of long work on event logs to standard error, and aborts the work when the command
// is interrupted.
type logProgress struct {
	ctx  context.Context
	to   io.Writer
	next time.Time // when the next line is due
}

func newLogProgress(cmd *cobra.Command) *logProgress {
	return &logProgress{cmd.Context(), cmd.ErrOrStderr(), time.Now().Add(logProgressInterval)}
}

// report prints a percentage, or done itself if total is 0.
func (p *logProgress) report(step string, done, total int64) error {
	if p.ctx.Err() != nil {
		return errLogWorkInterrupted
	}
	if now := time.Now(); now.After(p.next) {
		unit := ""
		if p.next = now.Add(logProgressInterval); total > 0 {
			done, unit = 100*done/total, "%"
		}
		fmt.Fprintf(p.to, "%s: %d%s\n", textfmt.Text(step), done, unit)
	}
	return nil
}

// waiting prints the elapsed seconds of a step that has no measurable progress, until stop is called.
func (p *logProgress) waiting(step string) (stop func()) {
	ended, began := make(chan struct{}), time.Now()
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-time.After(logProgressInterval):
				fmt.Fprintf(p.to, "%s: %.0f s\n", step, time.Since(began).Seconds())
			case <-ended:
				return
			}
		}
	})
	return func() {
		close(ended)
		wg.Wait()
	}
}

// downloadMeter counts the bytes of an archive.
type downloadMeter struct {
	progress *logProgress
	bytes    int64
}

func (m *downloadMeter) Write(p []byte) (int, error) {
	m.bytes += int64(len(p))
	return len(p), m.progress.report("MiB received", m.bytes>>20, 0)
}
