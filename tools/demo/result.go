package demo

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/tools/lincheck"
)

// Result is the outcome of a demo. Its JSON form is documented and stable.
type Result struct {
	Fault  Fault  `json:"fault,omitempty"`
	During During `json:"during,omitempty"`
	Victim Victim `json:"victim,omitempty"`
	Twice  bool   `json:"twice,omitempty"`
	Load   bool   `json:"load"`
	Seed   uint64 `json:"seed"`
	Rounds int    `json:"rounds"` // completed rounds

	LostWrites   int                      `json:"lost_acknowledged_writes"`
	Resets       int                      `json:"tcp_resets"` // connections of the checking clients that ended unexpectedly
	StaleReads   int                      `json:"stale_reads"`
	CorruptReads int                      `json:"corrupt_reads"`
	Duplicated   int                      `json:"duplicated_writes"`
	ServerErrors int                      `json:"server_errors"` // error replies to valid requests
	Linearizable lincheck.Linearizability `json:"linearizable"`
	Stuck        bool                     `json:"stuck"`    // a request was still without a reply at the end
	Verified     bool                     `json:"verified"` // every key was read again at the end

	// FailoverMs* summarize the time from the fault to the first reply after it, over the faults that hit the primary.
	FailoverMsP50 float64 `json:"takeover_ms_p50"`
	FailoverMsMax float64 `json:"takeover_ms_max"`
	// WaitMs* summarize Strike.WaitMs over the same faults.
	WaitMsP50 float64 `json:"longest_wait_ms_p50"`
	WaitMsMax float64 `json:"longest_wait_ms_max"`
	// Elections counts the faults that hit a primary that was also the Raft leader, so that the failover had to wait
	// for an election.
	Elections int `json:"elections"`
	// ClientGapMsMax is the longest time between two replies on one connection, in the whole run.
	ClientGapMsMax float64 `json:"client_gap_ms_max"`
	ProtectedAgain bool    `json:"protected_again"` // after every fault
	// SwitchoverGapMs is the longest gap or wait that a client saw around the story's switchover.
	SwitchoverGapMs float64 `json:"switchover_gap_ms,omitempty"`

	// EventLogsWhole is true if the hash chains of all machines' event logs are intact.
	EventLogsWhole bool `json:"event_logs_whole"`

	Operations   int    `json:"operations"`
	Acknowledged int    `json:"acknowledged_writes"`
	Epochs       uint64 `json:"epochs"`
	WireBytes    uint64 `json:"wire_bytes"`
	DirtyBytes   uint64 `json:"dirty_bytes"`

	LoadFailure string   `json:"load_failure,omitempty"` // how redis-benchmark failed
	Findings    []string `json:"findings,omitempty"`     // the checkers' findings, and lost connections
	Error       string   `json:"error,omitempty"`        // what ended the run early

	Strikes []Strike `json:"strikes"`

	// Latencies of the checking clients' requests, in milliseconds.
	ProtectedP50Ms float64 `json:"protected_reply_ms_p50,omitempty"`
	SoloP50Ms      float64 `json:"solo_reply_ms_p50,omitempty"`
}

// Strike is one injected fault and its outcome. Times are in milliseconds since the fault, unless noted otherwise.
type Strike struct {
	Round int   `json:"round"`
	Fault Fault `json:"fault"`
	// Variant is how a link was cut: with or without loss of carrier.
	Variant string `json:"variant,omitempty"`
	// State is the guest's state in the API at the time of the fault: protected, syncing or switching.
	State         string `json:"state"`
	Victim        Victim `json:"victim"`
	Host          string `json:"host"` // the host that was hit
	HitPrimary    bool   `json:"hit_primary"`
	PrimaryBefore string `json:"primary_before"`
	PrimaryAfter  string `json:"primary_after"`
	TermBefore    uint64 `json:"term_before"`
	TermAfter     uint64 `json:"term_after"`
	RaftLeader    string `json:"raft_leader,omitempty"` // before the fault

	// FaultMs is how long it took to inject the fault.
	FaultMs float64 `json:"fault_ms"`
	// FailoverMs is the time of the first reply after the outage, which is the longest silence since the fault. For a
	// damaged page it is the length of that silence, because the damage takes effect some time after the request.
	FailoverMs float64 `json:"takeover_ms"`
	// WaitMs is the longest time from a request to its reply, for requests sent before or during the outage.
	WaitMs float64 `json:"longest_wait_ms"`
	// NewRequestMs is the time of the first reply to a request that was sent after the injection.
	NewRequestMs float64 `json:"new_request_ms"`
	// SeenMs is when the API reported the outcome.
	SeenMs float64 `json:"seen_ms"`
	// GapMs is the longest time between two replies on one connection, from the fault until the guest
	// was protected again.
	GapMs float64 `json:"client_gap_ms"`
	// GapAtMs is when that gap began.
	GapAtMs float64 `json:"client_gap_at_ms"`
	// ProtectedAgainMs is the time from the repair until the guest was protected again.
	ProtectedAgainMs float64 `json:"protected_again_ms"`
	ProtectedAgain   bool    `json:"protected_again"`

	// PhasesUs holds the new primary's failover timings, in microseconds: detect, decide, activate, announce.
	PhasesUs map[string]float64 `json:"phases_us,omitempty"`
	Error    string             `json:"error,omitempty"`
}

// Good reports whether nothing was lost, reset, stale or out of order, and the guest was protected again every time.
func (r *Result) Good() bool {
	return r.LostWrites == 0 && r.Resets == 0 && r.StaleReads == 0 && r.CorruptReads == 0 && r.Duplicated == 0 &&
		r.ServerErrors == 0 && r.Linearizable == lincheck.Linearizable && r.Verified && !r.Stuck && r.ProtectedAgain &&
		r.EventLogsWhole && r.LoadFailure == "" && r.Error == ""
}

// addReport fills in the checkers' results.
func (r *Result) addReport(w *lincheck.Workload, report lincheck.Report) {
	r.LostWrites, r.StaleReads, r.CorruptReads, r.Duplicated = report.LostWrites, report.StaleReads, report.CorruptReads, report.Duplicated
	r.Linearizable, r.Operations, r.Acknowledged = report.Linearizable, report.Operations, report.Acknowledged
	r.Resets, r.ServerErrors = w.Resets(), w.ServerErrors()
	r.Findings = append(append(r.Findings, report.Findings...), w.Failures()...)
}

// summarize computes the totals over r.Strikes.
func (r *Result) summarize() {
	var failovers, waits []float64
	r.ProtectedAgain = len(r.Strikes) > 0
	for _, s := range r.Strikes {
		if s.HitPrimary && s.FailoverMs > 0 && s.Fault != Daemon {
			failovers, waits = append(failovers, s.FailoverMs), append(waits, s.WaitMs)
			if s.RaftLeader == s.Host && s.Fault != Kill && s.Fault != Link {
				r.Elections++
			}
		}
		r.ClientGapMsMax = max(r.ClientGapMsMax, s.WaitMs) // the pingers are not recorded
		r.ProtectedAgain = r.ProtectedAgain && s.ProtectedAgain
	}
	slices.Sort(failovers)
	slices.Sort(waits)
	if n := len(failovers); n > 0 {
		r.FailoverMsP50, r.FailoverMsMax = failovers[n/2], failovers[n-1]
		r.WaitMsP50, r.WaitMsMax = waits[n/2], waits[n-1]
	}
}

func milliseconds(d time.Duration) float64 {
	return float64(d.Round(time.Microsecond)) / float64(time.Millisecond)
}

// WriteText writes the result as text.
func (r *Result) WriteText(w io.Writer) {
	line := func(what, format string, a ...any) {
		fmt.Fprintf(w, "  %-34s %s\n", what, fmt.Sprintf(format, a...))
	}
	fmt.Fprintln(w)
	line("acknowledged writes", "%d, in %d requests", r.Acknowledged, r.Operations)
	line("acknowledged writes lost", "%d", r.LostWrites)
	line("TCP connections reset", "%d", r.Resets)
	line("stale reads", "%d", r.StaleReads)
	if r.CorruptReads+r.Duplicated+r.ServerErrors > 0 {
		line("corrupt reads, duplicate writes, errors", "%d, %d, %d", r.CorruptReads, r.Duplicated, r.ServerErrors)
	}
	line("history linearizable", "%s", r.Linearizable)
	failover := func(what string, p50, longest float64) {
		switch {
		case longest == 0:
		case len(r.Strikes) == 1:
			line("failover: "+what, "%.1f ms", longest)
		default:
			line("failover: "+what, "%.1f ms (p50), %.1f ms (max)", p50, longest)
		}
	}
	failover("longest client wait", r.WaitMsP50, r.WaitMsMax)
	failover("first reply after", r.FailoverMsP50, r.FailoverMsMax)
	if r.Elections > 0 {
		line("of these with an election", "%d", r.Elections)
	}
	if r.SwitchoverGapMs > 0 {
		line("planned switchover: longest gap", "%.1f ms", r.SwitchoverGapMs)
	}
	line("longest gap seen by a client", "%.1f ms", r.ClientGapMsMax)
	if r.ProtectedP50Ms > 0 && r.SoloP50Ms > 0 {
		line("reply time (p50)", "%.2f ms protected, %.2f ms solo", r.ProtectedP50Ms, r.SoloP50Ms)
	}
	line("epochs", "%d", r.Epochs)
	wire := fmt.Sprintf("%.1f MB", float64(r.WireBytes)/1e6)
	if r.DirtyBytes > 0 {
		wire += fmt.Sprintf(" for %.1f MB of dirtied pages", float64(r.DirtyBytes)/1e6)
	}
	line("sent to the replica", "%s", wire)
	yes := map[bool]string{true: "yes", false: "NO"}
	line("protected again", "%s", yes[r.ProtectedAgain])
	line("event logs intact", "%s", yes[r.EventLogsWhole])
	if r.Fault != "" {
		line("rounds", "%d of %s, seed %d", r.Rounds, r.Fault, r.Seed)
	}
	if r.Stuck {
		fmt.Fprintln(w, "  STUCK: a request never received a reply")
	}
	for _, f := range r.Findings {
		fmt.Fprintln(w, "  FOUND:", f)
	}
	if r.LoadFailure != "" {
		fmt.Fprintln(w, "  THE LOAD FAILED:", r.LoadFailure)
	}
	if r.Error != "" {
		fmt.Fprintln(w, "  STOPPED EARLY:", strings.ReplaceAll(r.Error, "\n", "\n    "))
	}
}
