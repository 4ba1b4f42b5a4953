package qualify

import (
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Result is the outcome of one check.
type Result string

// The results. A warning does not disqualify a host.
const (
	Passed  Result = "passed"
	Warning Result = "warning"
	Failed  Result = "failed"
	Skipped Result = "skipped"
)

// Question identifies a check and what it tests.
type Question struct {
	ID    string `json:"id"`    // stable, from general to specific: "network.mtu"
	Area  string `json:"area"`  // heading in the report: "Network"
	Title string `json:"title"` // a few words: "MTU of br0"
	// Machine is the host that the check is about, if the report covers several.
	Machine string `json:"machine,omitempty"`
}

// Check is a Question with its result.
type Check struct {
	Question
	Result Result `json:"result"`
	// Open is true if the check was skipped although the verdict depends on it.
	Open bool `json:"open,omitempty"`
	// Accepted is the operator's reason for waiving the check. The result is then Warning.
	Accepted string `json:"accepted,omitempty"`
	// Seen is what was found or, for a skipped check, why it was skipped.
	Seen string `json:"seen"`
	// Advice is the remedy. Every check that did not pass has one, unless it is inapplicable or inconclusive.
	Advice  string   `json:"advice,omitempty"`
	Figures []Figure `json:"figures,omitempty"`

	vital bool
}

// Vital marks a check that must pass for any guest to run, so it cannot be waived.
func (c Check) Vital() Check {
	c.vital = true
	return c
}

// Figure is a measurement.
type Figure struct {
	Name    string  `json:"name"`
	Unit    string  `json:"unit"`
	Value   float64 `json:"value"` // the median, if there are several samples
	Samples int     `json:"samples,omitempty"`
	// Worst is the worst sample.
	Worst *float64 `json:"worst,omitempty"`
	// Baseline is a reference measurement from the same run, in the same unit. Ratio is Value divided by Baseline.
	Baseline *float64 `json:"baseline,omitempty"`
	Ratio    *float64 `json:"ratio,omitempty"`
	// Target applies to Ratio if that is set, and otherwise to Value. It is an upper bound unless AtLeast is set.
	Target  *float64 `json:"target,omitempty"`
	AtLeast bool     `json:"at_least,omitempty"`
}

// MeetsTarget reports whether the figure meets its target. A figure without a target does.
func (f Figure) MeetsTarget() bool {
	if f.Target == nil {
		return true
	}
	v := f.Value
	if f.Ratio != nil {
		v = *f.Ratio
	}
	if f.AtLeast {
		return v >= *f.Target
	}
	return v <= *f.Target
}

// Passed returns a passed check.
func (q Question) Passed(seen string) Check { return Check{Question: q, Result: Passed, Seen: seen} }

// Warning returns a check that found a drawback which the operator should know of, but which does not prevent
// protection.
func (q Question) Warning(seen, advice string) Check {
	return Check{Question: q, Result: Warning, Seen: seen, Advice: advice}
}

// Failed returns a check that found that guests cannot be protected, or not as promised.
func (q Question) Failed(seen, advice string) Check {
	return Check{Question: q, Result: Failed, Seen: seen, Advice: advice}
}

// Skipped returns a check that does not apply to this host, or is inconclusive.
func (q Question) Skipped(why string) Check { return Check{Question: q, Result: Skipped, Seen: why} }

// NotDone returns a required check that could not be run. It prevents the verdict Fit.
func (q Question) NotDone(why, advice string) Check {
	return Check{Question: q, Result: Skipped, Open: true, Seen: why, Advice: advice}
}

// With returns c with the figures added.
func (c Check) With(figures ...Figure) Check {
	c.Figures = append(c.Figures, figures...)
	return c
}

// cleaned returns c without characters that could affect a terminal or a page. Its texts come from firmware, device
// names and files.
func (c Check) cleaned() Check {
	for _, s := range []*string{&c.ID, &c.Area, &c.Title, &c.Machine, &c.Seen, &c.Advice, &c.Accepted} {
		*s = clean(*s)
	}
	figures := c.Figures
	c.Figures = nil
	for _, f := range figures {
		f.Name, f.Unit = clean(f.Name), clean(f.Unit)
		c.Figures = append(c.Figures, f)
	}
	return c
}

// maxTextBytes limits each text in a report.
const maxTextBytes = 4096

// clean reduces s to one line of printable text of at most maxTextBytes.
func clean(s string) string { return textfmt.Short(strings.Join(strings.Fields(s), " "), maxTextBytes) }
