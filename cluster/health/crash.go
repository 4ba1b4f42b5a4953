package health

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Reported returns the health as users see it. Decisions about moves and replicas use h itself: a crashed guest is
// still replicated, and must not block its host's maintenance.
func (h Health) Reported() Health {
	if h.Crash != nil {
		h.State, h.activity = Crashed, ""
		h.Reasons, h.Against = append([]Reason{*h.Crash}, h.Reasons...), append([]Reason{*h.Crash}, h.Against...)
	}
	return h
}

// IsOutage reports whether a guest in this reported state should serve its clients, and does not.
func IsOutage(state string) bool { return IsDown(state) || state == Crashed }

func (f *Facts) crash() *Reason {
	a := f.Guest
	p := f.process(a.Primary) // of any term: a new replica does not end a crash
	if !a.Runs() || a.Desired != raftstate.DesiredRunning || f.liveness(a.Primary) != alive || p == nil || p.Status == nil {
		return nil
	}
	if p.Status.Kept != "" {
		return &Reason{
			Code: CrashPaused, Text: pausedText(p.Status.Kept),
			Remedy: fmt.Sprintf("save its memory with `pollux guest dump %s FILE`, then run `pollux guest reset %s`", textfmt.Shell(a.Guest), textfmt.Shell(a.Guest)),
		}
	}
	if loop := p.Status.Fact(ipc.FactCrashLoop); loop != nil {
		return &Reason{
			Code: CrashLoop, Text: loop.Text, Since: loop.Since,
			Remedy: fmt.Sprintf("look for the cause with `pollux guest console %s`, then repair or restore the guest", textfmt.Shell(a.Guest)),
		}
	}
	return nil
}

func pausedText(cause string) string {
	switch cause {
	case "panic":
		return "the guest's kernel has panicked, paused for a dump"
	case "watchdog":
		return "the guest's watchdog has expired, paused for a dump"
	}
	return "the guest has crashed, paused for a dump"
}
