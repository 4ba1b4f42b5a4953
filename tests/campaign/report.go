package campaign

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/lincheck"
)

// Report is what a campaign found. README.md documents its JSON form.
type Report struct {
	Seed    uint64  `json:"seed"`
	Minutes float64 `json:"minutes"`
	// Kinds counts what happened, alone and with something else.
	Kinds   map[Kind]*Tally `json:"kinds"`
	AtOnce  int             `json:"two_at_once"` // of all incidents
	LeftOut map[Kind]string `json:"left_out,omitempty"`

	Failovers   Gaps `json:"takeovers"`
	Switchovers Gaps `json:"switchovers"`
	Restarts    Gaps `json:"restarts"`

	// Causes counts the incidents that Pollux reported.
	Causes map[incident.Cause]int `json:"reported_causes,omitempty"`

	Lockstep *Lockstep `json:"lockstep,omitempty"`

	Requests      int `json:"requests"`
	Acknowledged  int `json:"acknowledged_writes"`
	KeysReadAgain int `json:"keys_read_again"` // at the end

	Violations Violations `json:"violations"`
	Findings   []string   `json:"findings,omitempty"`
	Error      string     `json:"error,omitempty"`
	Incidents  []*Outcome `json:"incidents"`
}

// Tally is how often something happened, and how often all was well afterwards.
type Tally struct {
	Injected int `json:"injected"`
	Survived int `json:"survived"`
}

// Gaps are the longest times, in milliseconds, that a client waited for its next reply.
type Gaps struct {
	Count int     `json:"count"`
	P50   float64 `json:"gap_ms_p50"`
	P90   float64 `json:"gap_ms_p90"`
	Max   float64 `json:"gap_ms_max"`
	all   []float64
}

func (g *Gaps) add(ms float64) {
	at, _ := slices.BinarySearch(g.all, ms)
	g.all = slices.Insert(g.all, at, ms)
	n := len(g.all)
	g.Count, g.P50, g.P90, g.Max = n, g.all[n/2], g.all[n*9/10], g.all[n-1]
}

// Violations are what must not be.
type Violations struct {
	Lost         int `json:"lost_acknowledged_writes"`
	Stale        int `json:"stale_reads"`
	Corrupt      int `json:"corrupt_reads"`
	Duplicated   int `json:"duplicated_writes"`
	Order        int `json:"not_linearizable"` // incidents whose history is not, or could not be decided
	Split        int `json:"split"`            // incidents in which two hosts spoke for the guest at once
	Resets       int `json:"tcp_resets"`
	ServerErrors int `json:"server_errors"`
}

// Outcome is an incident, or two at once, and what came of it.
type Outcome struct {
	Number    int        `json:"number"`
	Incidents []Incident `json:"incidents"`
	// Details describe for each on which host it happened, and how exactly.
	Details []string `json:"details,omitempty"`

	PrimaryBefore string `json:"primary_before"`
	PrimaryAfter  string `json:"primary_after"`
	TermBefore    uint64 `json:"term_before"`
	TermAfter     uint64 `json:"term_after"`
	// Restarted is true if the guest has failed over to a mirror.
	Restarted bool `json:"restarted,omitempty"`
	// GapMs is the longest time between two replies on one connection, until the cluster was whole again.
	GapMs float64 `json:"client_gap_ms"`
	// WholeAgainMs is from the repair until the guest was protected and all machines voted.
	WholeAgainMs float64 `json:"whole_again_ms"`
	Error        string  `json:"error,omitempty"`
}

func (o *Outcome) has(k Kind) bool {
	return slices.ContainsFunc(o.Incidents, func(i Incident) bool { return i.Kind == k })
}

func (o *Outcome) begin(g *console.Guest) { o.PrimaryBefore, o.TermBefore = g.Primary, uint64(g.Term) }

func (o *Outcome) end(g *console.Guest, took time.Duration) {
	o.PrimaryAfter, o.TermAfter, o.WholeAgainMs = g.Primary, uint64(g.Term), milliseconds(took)
}

// recordStrokes records what the strokes turned out to be.
func (o *Outcome) recordStrokes(strokes []*stroke) {
	for _, s := range strokes {
		text := s.Incident.String()
		if s.node != nil {
			text += " (" + s.node.Name + ")"
		}
		if s.variant != "" {
			text += ", " + s.variant
		}
		o.Details = append(o.Details, text)
	}
}

// name describes what happened.
func (o *Outcome) name() string {
	if len(o.Details) > 0 {
		return strings.Join(o.Details, " and ")
	}
	return fmt.Sprint(o.Incidents)
}

// line is the outcome for people.
func (o *Outcome) line() string {
	if o.Error != "" {
		return fmt.Sprintf("%d: %s: FAILED: %s", o.Number, o.name(), o.Error)
	}
	goes := "stays on " + o.PrimaryAfter
	if o.PrimaryAfter != o.PrimaryBefore {
		goes = fmt.Sprintf("from %s to %s", o.PrimaryBefore, o.PrimaryAfter)
	}
	if o.Restarted {
		goes += ", restarted"
	}
	return fmt.Sprintf("%d: %s: %s, longest gap %.0f ms, whole again after %.1f s", o.Number, o.name(), goes, o.GapMs, o.WholeAgainMs/1000)
}

// add counts an outcome.
func (r *Report) add(o *Outcome) {
	r.Incidents = append(r.Incidents, o)
	if r.Kinds == nil {
		r.Kinds = make(map[Kind]*Tally)
	}
	kinds := make(map[Kind]bool) // the same kind may come twice at once
	for _, i := range o.Incidents {
		kinds[i.Kind] = true
	}
	for k := range kinds {
		if r.Kinds[k] == nil {
			r.Kinds[k] = &Tally{}
		}
		r.Kinds[k].Injected++
		if o.Error == "" {
			r.Kinds[k].Survived++
		}
	}
	if len(o.Incidents) > 1 {
		r.AtOnce++
	}
	if o.Error == "" && o.Restarted {
		r.Restarts.add(o.GapMs)
	} else if o.Error == "" && o.PrimaryAfter != o.PrimaryBefore {
		if o.has(Switchover) || o.has(DaemonEnd) {
			if len(o.Incidents) == 1 {
				r.Switchovers.add(o.GapMs)
			}
		} else {
			r.Failovers.add(o.GapMs)
		}
	}
}

// count adds what an incident's clients saw, and returns what was wrong, for people.
func (r *Report) count(j *windowResult, gone []string, split bool) []string {
	r.Requests += j.Operations
	r.Acknowledged += j.Acknowledged
	v, now := &r.Violations, Violations{
		Lost: j.LostWrites + len(gone), Stale: j.StaleReads, Corrupt: j.CorruptReads, Duplicated: j.Duplicated,
		Resets: j.resets, ServerErrors: j.errors,
	}
	if j.Linearizable != lincheck.Linearizable {
		now.Order = 1
	}
	if split {
		now.Split = 1
	}
	if now == (Violations{}) {
		return nil
	}
	v.Lost += now.Lost
	v.Stale += now.Stale
	v.Corrupt += now.Corrupt
	v.Duplicated += now.Duplicated
	v.Order += now.Order
	v.Split += now.Split
	v.Resets += now.Resets
	v.ServerErrors += now.ServerErrors
	found := []string{now.String()}
	if now.Order > 0 {
		found = append(found, "linearizable: "+string(j.Linearizable))
	}
	found = append(append(found, j.findings...), gone...)
	r.Findings = append(r.Findings, found...)
	return found
}

func (v Violations) String() string {
	return fmt.Sprintf("%d lost, %d stale, %d corrupt, %d duplicated, %d not linearizable, %d split, %d connections reset, %d error replies",
		v.Lost, v.Stale, v.Corrupt, v.Duplicated, v.Order, v.Split, v.Resets, v.ServerErrors)
}

// failed reports whether an incident was not survived.
func (r *Report) failed() bool {
	return slices.ContainsFunc(r.Incidents, func(o *Outcome) bool { return o.Error != "" })
}

// Good reports whether there were incidents, and none of them did any harm.
func (r *Report) Good() bool {
	return len(r.Incidents) > 0 && !r.failed() && r.Error == "" && r.Violations == Violations{}
}

// WriteText writes the report for people.
func (r *Report) WriteText(w io.Writer) {
	fmt.Fprintf(w, "\n%d incidents in %.1f minutes, %d of them two at once; seed %d\n", len(r.Incidents), r.Minutes, r.AtOnce, r.Seed)
	fmt.Fprintf(w, "  %-14s %8s %8s\n", "kind", "injected", "survived")
	for _, k := range Kinds() {
		if t := r.Kinds[k]; t != nil {
			fmt.Fprintf(w, "  %-14s %8d %8d\n", k, t.Injected, t.Survived)
		}
	}
	for _, k := range slices.Sorted(maps.Keys(r.LeftOut)) {
		fmt.Fprintf(w, "  %-14s left out: %s\n", k, r.LeftOut[k])
	}
	for _, g := range []struct {
		name string
		Gaps
	}{{"takeovers", r.Failovers}, {"switchovers", r.Switchovers}, {"restarts", r.Restarts}} {
		if g.Count > 0 {
			fmt.Fprintf(w, "%d %s: longest gap of a client %.0f ms (p50), %.0f ms (p90), %.0f ms (max)\n", g.Count, g.name, g.P50, g.P90, g.Max)
		}
	}
	if l := r.Lockstep; l != nil {
		fmt.Fprintf(w, "%d incidents began in lockstep; just before them %d answers left by agreement, and %d differed\n", l.Incidents, l.Agreed, l.Differences)
	}
	for _, c := range slices.Sorted(maps.Keys(r.Causes)) {
		fmt.Fprintf(w, "%d reported with the cause %s\n", r.Causes[c], c)
	}
	fmt.Fprintf(w, "%d requests, %d acknowledged writes, %d keys read again at the end\n", r.Requests, r.Acknowledged, r.KeysReadAgain)
	fmt.Fprintln(w, r.Violations)
	if r.Error != "" {
		fmt.Fprintln(w, "FAILED:", r.Error)
	}
	if len(r.Incidents) > 0 {
		if last := r.Incidents[len(r.Incidents)-1]; last.Error != "" {
			fmt.Fprintln(w, last.line())
		}
	}
}
