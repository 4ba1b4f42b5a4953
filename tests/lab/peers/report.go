package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
)

// report holds the results of all trials. Its JSON form is for tools.
type report struct {
	Pollux  string    `json:"pollux"` // versions, as the binaries report them
	QEMU    string    `json:"qemu"`
	CPUs    int       `json:"processors"` // that all hosts and clients share
	Systems []*system `json:"systems"`
}

// system is who runs the guest, and what was measured of it. What is not there was not measured, or does not exist.
type system struct {
	Name        string         `json:"name"`
	Served      []served       `json:"served,omitempty"`
	RoundTripMs float64        `json:"round_trip_ms,omitempty"` // between the hosts
	Pauses      *pauses        `json:"pauses,omitempty"`
	Gaps        map[event]*gap `json:"gaps,omitempty"` // nil: not every client got replies again

	// Of the events, by clients that check every reply.
	Resets     int `json:"connections_reset"`
	Unanswered int `json:"requests_unanswered"`
	Wrong      int `json:"wrong_answers"`

	// Failures holds the error messages of whatever failed.
	Failures []string `json:"failures,omitempty"`
}

// served is how a case went.
type served struct {
	Case      string    `json:"case"`
	PerSecond float64   `json:"per_second"` // 0: not all clients were served to the end
	MedianMs  float64   `json:"median_ms,omitempty"`
	SpentUs   []float64 `json:"processor_us,omitempty"` // for a request: of the primary's host, and of the other one
}

// pauses describes the guest's checkpoint pauses while it serves its clients. Pollux reports the durations of its last
// 1,024 checkpoints, so some earlier ones are included.
type pauses struct {
	PerSecond float64 `json:"per_second"`
	MedianMs  float64 `json:"median_ms"`
	LongestMs float64 `json:"longest_ms"`
}

// event is what happens to the guest while clients watch.
type event string

const (
	becomesProtected event = "becoming protected"
	plannedMove      event = "planned move"
	powerCut         event = "power cut"
)

var events = []event{becomesProtected, plannedMove, powerCut}

// gap is how long replies fail to come.
type gap struct {
	OutageMs float64 `json:"nobody_ms"` // no client gets any
	ClientMs float64 `json:"client_ms"` // the unluckiest client gets none
}

// writeTable writes the report for people.
func (r *report) writeTable(w io.Writer) {
	fmt.Fprintf(w, "%s\n%s\nprocessors: %d\n\n", r.Pollux, r.QEMU, r.CPUs)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row := func(name string, cell func(*system) string) {
		fmt.Fprint(t, name)
		for _, s := range r.Systems {
			fmt.Fprint(t, "\t", cell(s))
		}
		fmt.Fprintln(t)
	}
	row("", func(s *system) string { return s.Name })
	for _, kind := range []struct {
		name string
		cell func(served) string
	}{{"a second", served.rate}, {"of the higher baseline", r.ratio}, {"ms at p50", served.median}, {"us of each host's processors", served.spent}} {
		for _, c := range r.cases(kind.cell) {
			row(c+", "+kind.name, func(s *system) string {
				if i := slices.IndexFunc(s.Served, func(f served) bool { return f.Case == c }); i >= 0 {
					return kind.cell(s.Served[i])
				}
				return none
			})
		}
	}
	row("round trip between the hosts, ms", func(s *system) string { return figure("%.3f", s.RoundTripMs) })
	row("pauses a second", func(s *system) string { return s.Pauses.rate() })
	row("a pause (the longest), ms", func(s *system) string { return s.Pauses.length() })
	for _, e := range events {
		row("no replies, "+string(e)+" (one client), ms", func(s *system) string { return s.gap(e) })
	}
	row("connections reset", func(s *system) string { return s.count(s.Resets) })
	row("requests without an answer", func(s *system) string { return s.count(s.Unanswered) })
	row("wrong answers", func(s *system) string { return s.count(s.Wrong) })
	t.Flush()
	for _, s := range r.Systems {
		for _, f := range s.Failures {
			fmt.Fprintf(w, "\n%s: %s\n", s.Name, f)
		}
	}
}

// Cell text for something that was not measured or does not exist, and for something that failed.
const (
	none   = "-"
	failed = "failed"
)

// cases are those of which some system has such a cell, in the order in which they were measured.
func (r *report) cases(cell func(served) string) (names []string) {
	for _, s := range r.Systems {
		for _, f := range s.Served {
			if cell(f) != none && !slices.Contains(names, f.Case) {
				names = append(names, f.Case)
			}
		}
	}
	return names
}

// The systems that are the baseline.
const (
	aloneBefore = "Pollux, alone"
	aloneAfter  = "Pollux, alone again"
)

// ratio compares a rate with the higher baseline. It needs both.
func (r *report) ratio(f served) string {
	var baselines []float64
	for _, s := range r.Systems {
		for _, b := range s.Served {
			if (s.Name == aloneBefore || s.Name == aloneAfter) && b.Case == f.Case && b.PerSecond > 0 {
				baselines = append(baselines, b.PerSecond)
			}
		}
	}
	if len(baselines) < 2 {
		return none
	}
	return figure("%.3f", f.PerSecond/slices.Max(baselines))
}

func figure(format string, v float64) string {
	if v == 0 {
		return none
	}
	return fmt.Sprintf(format, v)
}

func (f served) rate() string {
	switch {
	case f.PerSecond == 0:
		return failed
	case f.PerSecond < 100:
		return fmt.Sprintf("%.1f", f.PerSecond)
	}
	return fmt.Sprintf("%.0f", f.PerSecond)
}

func (f served) median() string { return figure("%.3f", f.MedianMs) }

func (f served) spent() string {
	var each []string
	for _, us := range f.SpentUs {
		each = append(each, fmt.Sprintf("%.0f", us))
	}
	return cmp.Or(strings.Join(each, " + "), none)
}

func (p *pauses) rate() string {
	if p == nil {
		return none
	}
	return fmt.Sprintf("%.1f", p.PerSecond)
}

func (p *pauses) length() string {
	if p == nil || p.PerSecond == 0 {
		return none
	}
	return fmt.Sprintf("%.1f (%.1f)", p.MedianMs, p.LongestMs)
}

func (s *system) gap(e event) string {
	switch g, ok := s.Gaps[e]; {
	case !ok:
		return none
	case g == nil:
		return failed
	default:
		return fmt.Sprintf("%.0f (%.0f)", g.OutageMs, g.ClientMs)
	}
}

// count is a number of things that clients saw, where there were such clients.
func (s *system) count(n int) string {
	if len(s.Gaps) == 0 {
		return none
	}
	return strconv.Itoa(n)
}
