package paircheck

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/inventory"
	"github.com/pollux-ha/pollux/tools/lincheck"
	"github.com/pollux-ha/pollux/tools/qualify"
)

// phases lists the phases of a failover, as the new primary reports them. phaseAdvice explains what makes each one
// slow.
var phases = []string{"detect", "decide", "activate", "announce"}

var phaseAdvice = map[string]string{
	"detect": "Most of the time is failure detection: check timeouts.silence in the configuration, and the CPU load on the other host.",
	"decide": "Most of the time is the cluster's decision: put state_dir on a disk with fast flushes on all members, and keep latency to the witness low. " +
		"It is slowest when the leader is not a witness (pollux status).",
	"activate": "Most of the time is spent resuming the guest on the other host: check its CPU load.",
	"announce": "Most of the time passes before the guest sends its first frame: check the CPU load on the other host.",
}

// evaluateFailover checks how long clients got no reply.
func evaluateFailover(q qualify.Question, targetMs float64, rounds []round) qualify.Check {
	var silent []time.Duration
	took := map[string][]time.Duration{}
	ms := func(v float64) time.Duration { return time.Duration(v * float64(time.Millisecond)) }
	for _, r := range rounds {
		silent = append(silent, ms(r.silentMs))
		for phase, v := range r.phasesMs {
			took[phase] = append(took[phase], ms(v))
		}
	}
	t := inventory.Summarize(silent)
	seen := "clients received no reply for " + formatTimes(t)
	f := figure("no reply", t, targetMs)
	if t.P50 <= targetMs {
		return q.Passed(seen).With(f)
	}
	longest, advice := 0.0, "Check the CPU load on the hosts, and the link between them."
	for _, phase := range phases {
		if p50 := inventory.Summarize(took[phase]).P50; p50 > longest && p50 > t.P50/2 {
			longest, advice = p50, phaseAdvice[phase]
		}
	}
	return q.Warning(fmt.Sprintf("%s; the target is %s", seen, duration(targetMs)), advice).With(f)
}

var historyQuestion = question("takeover.history", "Client consistency")

// seen is everything that the checking clients observed.
type seen struct {
	report    lincheck.Report
	resets    int
	errors    int
	stuck     bool  // a request still had no reply at the end
	verifyErr error // error from the final read of all keys
	failures  []string
}

// evaluateHistory checks that clients could not have noticed a failover, except by the delay.
func evaluateHistory(s seen) qualify.Check {
	r := s.report
	var wrong []string
	note := func(n int, what string) {
		if n > 0 {
			wrong = append(wrong, fmt.Sprintf("%d %s", n, what))
		}
	}
	note(r.LostWrites, "acknowledged writes lost")
	note(r.StaleReads, "stale reads")
	note(r.CorruptReads, "corrupt reads")
	note(r.Duplicated, "duplicated writes")
	note(s.errors, "error replies")
	if r.Linearizable == lincheck.NotLinearizable {
		wrong = append(wrong, "the history is not linearizable")
	}
	if s.stuck {
		wrong = append(wrong, "a request never received a reply")
	}
	note(s.resets, "connections reset")
	details := strings.Join(slices.Concat(r.Findings, s.failures), "; ")
	if details != "" {
		details = " (" + details + ")"
	}
	total := fmt.Sprintf("%d requests, %d acknowledged writes", r.Operations, r.Acknowledged)
	switch {
	case len(wrong) == 1 && s.resets > 0:
		return historyQuestion.Failed(total+": "+wrong[0]+details,
			"No write was lost. Check for a stateful firewall between clients and guests that drops connections, then run it again.").Vital()
	case wrong != nil:
		return historyQuestion.Failed(total+": "+strings.Join(wrong, ", ")+details,
			"Do not protect guests with this pair. Test the memory of both hosts, run it again, and report the problem with this document and both hosts' event logs.").Vital()
	case s.verifyErr != nil:
		return historyQuestion.NotDone(fmt.Sprintf("%s, and the final verification failed: %v", total, s.verifyErr), "Run it again.")
	case r.Linearizable != lincheck.Linearizable:
		return historyQuestion.Warning(total+": none lost, no connection reset; the linearizability check timed out", "Run it again with fewer --rounds.")
	}
	return historyQuestion.Passed(total + ": none lost, no connection reset, and the history is linearizable")
}
