package hostrules

import (
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/vmm/guests/selftest"
)

// GuestQuestion returns the check of whether a guest with that many vCPUs runs correctly. 0 stands for any guest.
func GuestQuestion(cpus int) qualify.Question {
	title := "Guest execution"
	if cpus > 0 {
		title = "Guest with " + textfmt.Count(cpus, "vCPU")
	}
	return qualify.Question{ID: "guests.run", Area: AreaGuests, Title: title}
}

// Guest evaluates the result of a test guest's run.
func Guest(r selftest.Result) qualify.Check {
	q := GuestQuestion(r.CPUs)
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
		return q.Failed(strings.Join(failures, "; "),
			"Do not run guests on this host. Update the firmware, microcode and kernel, and test the memory (memtest86+). "+
				"If the problem persists, send this report and the output of `pollux qualify --profile`.")
	case r.Moves == 0:
		return q.NotDone("the test ended before the guest was moved into a new VM", "Allow more time (--run-for), and reduce the load on the host.")
	}
	seen := fmt.Sprintf("in %v: captured %s and moved %s into a new VM without errors", r.Elapsed.Round(time.Second), textfmt.Count(r.Pauses, "time"), textfmt.Count(r.Moves, "time"))
	if skipped != nil {
		seen += "; not checked: " + strings.Join(skipped, ", ")
	}
	return q.Passed(seen)
}

// PauseQuestion and ThroughputQuestion check the cost of protection.
var (
	PauseQuestion      = qualify.Question{ID: "guests.pause", Area: AreaGuests, Title: "Checkpoint pause"}
	ThroughputQuestion = qualify.Question{ID: "guests.throughput", Area: AreaGuests, Title: "Protected guest throughput"}
)

// Pause evaluates the checkpoint pause against the time of its unavoidable work.
func Pause(figures []qualify.Figure) qualify.Check {
	const advice = "Check for other load on this host. Set the CPU frequency governor (cpupower frequency-set -g performance) and the firmware power profile to performance."
	return measured(PauseQuestion, figures, "close to the time needed to copy pages and save state", "longer than needed to copy pages and save state: something is delaying the guest", advice)
}

// MinThroughputCPUs is the number of CPUs needed to run a guest, its replica and both hosts' daemons on one host. With
// fewer, the test would measure the CPU shortage.
const MinThroughputCPUs = 4

// Throughput evaluates the speed of a guest whose primary and replica both run on this host, against the same guest
// running solo.
func Throughput(figures []qualify.Figure) qualify.Check {
	return measured(ThroughputQuestion, figures, "compared with the same guest running solo", "below target, compared with the same guest running solo",
		"Check for other load on this host. The decisive test uses two hosts: pollux qualify --with HOST.")
}

func measured(q qualify.Question, figures []qualify.Figure, good, bad, advice string) qualify.Check {
	if len(figures) == 0 {
		return q.NotDone("nothing could be measured", "Run it again when the host is less busy.")
	}
	for _, f := range figures {
		if !f.MeetsTarget() {
			return q.Warning(bad, advice).With(figures...)
		}
	}
	return q.Passed(good).With(figures...)
}
