package hostrules

import (
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/vmm/guests/selftest"
)

// AskGuest is whether a guest with so many processors runs correctly; 0: any guest.
func AskGuest(cpus int) qualify.Question {
	title := "Guest execution"
	if cpus > 0 {
		title = "Guest with " + textfmt.Count(cpus, "vCPU")
	}
	return qualify.Question{ID: "guests.run", Area: AreaGuests, Title: title}
}

// Guest judges what our own guest and those who watched it have found.
func Guest(r selftest.Result) qualify.Check {
	ask := AskGuest(r.CPUs)
	var failures, skipped []string
	for _, c := range r.Checks {
		if len(c.Failures) > 0 {
			failures = append(failures, fmt.Sprintf("%s: %s", c.Title, c.Failures[0]))
		}
		if c.Skipped != "" {
			skipped = append(skipped, fmt.Sprintf("%s (%s)", c.Title, c.Skipped))
		}
	}
	switch {
	case failures != nil:
		return ask.Failed(strings.Join(failures, "; "),
			"Do not run guests on this host. Update the firmware, microcode and kernel, and test the memory (memtest86+). "+
				"If the problem persists, send this report and the output of `pollux qualify --profile`.")
	case r.Moves == 0:
		return ask.NotDone("the test ended before the guest was moved into a new VM", "Allow more time (--run-for), and reduce the load on the host.")
	}
	seen := fmt.Sprintf("in %v: captured %s and moved %s into a new VM without errors", r.Elapsed.Round(time.Second), textfmt.Count(r.Pauses, "time"), textfmt.Count(r.Moves, "time"))
	if skipped != nil {
		seen += "; not checked: " + strings.Join(skipped, ", ")
	}
	return ask.Passed(seen)
}

// AskPause and AskThroughput are about what protection costs.
var (
	AskPause      = qualify.Question{ID: "guests.pause", Area: AreaGuests, Title: "Checkpoint pause"}
	AskThroughput = qualify.Question{ID: "guests.throughput", Area: AreaGuests, Title: "Protected guest throughput"}
)

// Pause judges what a checkpoint's pause takes, beside what it can't do without.
func Pause(figures []qualify.Figure) qualify.Check {
	const advice = "Check for other load on this host. Set the CPU frequency governor (cpupower frequency-set -g performance) and the firmware power profile to performance."
	return measured(AskPause, figures, "close to the time needed to copy pages and save state", "longer than needed to copy pages and save state: something is delaying the guest", advice)
}

// EnoughProcessors is how many it takes for a guest, its replica and the daemons of both hosts side by side. With fewer their
// shortage would be measured.
const EnoughProcessors = 4

// Throughput judges how fast a guest is whose pair lives on this one machine, beside the same guest alone.
func Throughput(figures []qualify.Figure) qualify.Check {
	return measured(AskThroughput, figures, "compared with the same guest running solo", "below target, compared with the same guest running solo",
		"Check for other load on this host. The decisive test uses two hosts: pollux qualify --with HOST.")
}

func measured(ask qualify.Question, figures []qualify.Figure, good, bad, advice string) qualify.Check {
	if len(figures) == 0 {
		return ask.NotDone("nothing could be measured", "Run it again when the host is less busy.")
	}
	for _, f := range figures {
		if !f.Reached() {
			return ask.Warning(bad, advice).With(figures...)
		}
	}
	return ask.Passed(good).With(figures...)
}
