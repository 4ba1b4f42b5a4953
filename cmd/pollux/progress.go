package main

import (
	"fmt"
	"io"
	"time"
)

// progress shows the progress of a long task on one terminal line, which it redraws.
type progress struct {
	to         io.Writer
	begun      time.Time
	first      int64 // bytes already done at begun, by an earlier attempt
	done       int64
	shown      time.Time
	now        func() time.Time
	lineIsOpen bool
}

func newProgress(to io.Writer) *progress { return &progress{to: to, now: time.Now} }

// update sets the number of bytes done. A smaller number than before means that a new step has begun.
func (p *progress) update(done, total int64) {
	now := p.now()
	if p.begun.IsZero() || done < p.done {
		p.begun, p.first, p.shown = now, done, time.Time{}
	}
	p.done = done
	if total <= 0 || now.Sub(p.shown) < 200*time.Millisecond {
		return
	}
	p.shown, p.lineIsOpen = now, true
	line := fmt.Sprintf("%3d%% of %s", min(100, int64(float64(done)/float64(total)*100)), bytesText(uint64(total)))
	// The rate is unknown at first.
	if took := now.Sub(p.begun); took > 2*time.Second && done > p.first {
		rate := float64(done-p.first) / took.Seconds()
		left := time.Duration(float64(total-done) / rate * float64(time.Second))
		line += fmt.Sprintf(", %s/s, %s left", bytesText(uint64(rate)), timeLeft(left))
	}
	fmt.Fprintf(p.to, "\r\x1b[K%s", line)
}

// end removes the line.
func (p *progress) end() {
	if p.lineIsOpen {
		fmt.Fprint(p.to, "\r\x1b[K")
		p.lineIsOpen = false
	}
}

// timeLeft formats a remaining time at a precision that suits its length.
func timeLeft(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%d s", int(d.Seconds())+1)
	case d < time.Hour:
		return fmt.Sprintf("%d min", int(d.Minutes())+1)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h %d min", int(d.Hours()), int(d.Minutes())%60)
	}
	return fmt.Sprintf("%d days", int(d.Hours())/24)
}
