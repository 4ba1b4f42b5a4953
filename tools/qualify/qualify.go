package qualify

import (
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Verdict is the overall result of all checks.
type Verdict string

// The verdicts.
const (
	Fit        Verdict = "fit"
	Unfit      Verdict = "unfit"      // a check failed
	Incomplete Verdict = "incomplete" // no check failed, but a required one was not run
)

// Report is the qualification of one or more hosts. Its JSON form is documented and stable.
type Report struct {
	Verdict  Verdict   `json:"verdict"`
	Summary  string    `json:"summary"` // the verdict as a sentence
	Version  string    `json:"version"` // of the binary that ran the qualification
	Operator string    `json:"operator"`
	Started  time.Time `json:"started"`
	Finished time.Time `json:"finished"`
	Machines []Machine `json:"machines"`
	Checks   []Check   `json:"checks"`
}

// Machine identifies a host.
type Machine struct {
	Name            string `json:"name"`
	Vendor          string `json:"vendor,omitempty"`
	Product         string `json:"product,omitempty"`
	Serial          string `json:"serial,omitempty"`
	Firmware        string `json:"firmware,omitempty"`
	Processor       string `json:"processor,omitempty"`
	Processors      int    `json:"processors,omitempty"` // logical CPUs
	MemoryBytes     uint64 `json:"memory_bytes,omitempty"`
	Kernel          string `json:"kernel,omitempty"`
	OperatingSystem string `json:"operating_system,omitempty"`
	Version         string `json:"version,omitempty"` // of Pollux on this host
}

// New returns an empty report.
func New(version, operator string, started time.Time) *Report {
	return &Report{
		Version: clean(version), Operator: clean(operator), Started: started.UTC().Truncate(time.Second),
		Machines: []Machine{}, Checks: []Check{},
	}
}

// AddMachine adds a host that the report covers.
func (r *Report) AddMachine(m Machine) {
	for _, s := range []*string{&m.Name, &m.Vendor, &m.Product, &m.Serial, &m.Firmware, &m.Processor, &m.Kernel, &m.OperatingSystem, &m.Version} {
		*s = clean(*s)
	}
	r.Machines = append(r.Machines, m)
}

// Add adds the results of checks.
func (r *Report) Add(checks ...Check) {
	for _, c := range checks {
		r.Checks = append(r.Checks, c.cleaned())
	}
}

// Accept waives the checks with the given ID that did not pass, and records the reason. It reports whether such a check
// exists and may be waived. A vital check that did not pass may not.
func (r *Report) Accept(id, reason string) bool {
	found := false
	for i := range r.Checks {
		c := &r.Checks[i]
		if c.ID != id || c.vital && c.Result != Passed {
			continue
		}
		found = true
		if c.Result == Failed || c.Result == Warning || c.Open {
			c.Result, c.Open, c.Accepted = Warning, false, clean(reason)
		}
	}
	return found
}

// Finish sets the end time, the verdict and the summary.
func (r *Report) Finish(at time.Time) {
	r.Finished = at.UTC().Truncate(time.Second)
	n := r.count()
	var names []string
	for _, m := range r.Machines {
		names = append(names, m.Name)
	}
	subject := strings.Join(names, " and ")
	if subject == "" {
		subject = "this host"
	}
	is := "is"
	if len(names) > 1 {
		is = "are"
	}
	switch {
	case n.failed > 0:
		r.Verdict = Unfit
		r.Summary = fmt.Sprintf("%s %s not qualified: %s failed", subject, is, textfmt.Count(n.failed, "check"))
		if n.open > 0 {
			r.Summary += fmt.Sprintf(", %s not run", textfmt.Count(n.open, "required check"))
		}
	case n.open > 0 || n.all == 0:
		r.Verdict = Incomplete
		r.Summary = fmt.Sprintf("it is not yet known whether %s %s qualified: %s not run", subject, is, textfmt.Count(n.open, "required check"))
	default:
		r.Verdict = Fit
		r.Summary = fmt.Sprintf("%s %s qualified: %s passed", subject, is, textfmt.Count(n.passed, "check"))
	}
	if n.warnings > 0 {
		r.Summary += ", " + textfmt.Count(n.warnings, "warning")
	}
}

type counts struct{ all, passed, warnings, failed, skipped, open int }

func (r *Report) count() (n counts) {
	for _, c := range r.Checks {
		n.all++
		switch c.Result {
		case Passed:
			n.passed++
		case Warning:
			n.warnings++
		case Failed:
			n.failed++
		case Skipped:
			n.skipped++
		}
		if c.Open {
			n.open++
		}
	}
	return n
}

// area is a group of checks under one heading.
type area struct {
	Name   string
	Checks []Check
}

// areas groups the checks by area, in order of first appearance.
func (r *Report) areas() []area {
	var all []area
	index := make(map[string]int)
	for _, c := range r.Checks {
		i, ok := index[c.Area]
		if !ok {
			i = len(all)
			index[c.Area] = i
			all = append(all, area{Name: c.Area})
		}
		all[i].Checks = append(all[i].Checks, c)
	}
	return all
}

// todo returns the checks that need action, the most severe first.
func (r *Report) todo() (todo []Check) {
	for _, matches := range []func(Check) bool{
		func(c Check) bool { return c.Result == Failed },
		func(c Check) bool { return c.Open },
		func(c Check) bool { return c.Result == Warning },
	} {
		for _, c := range r.Checks {
			if matches(c) && c.Accepted == "" {
				todo = append(todo, c)
			}
		}
	}
	return todo
}
