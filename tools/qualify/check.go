package qualify

import (
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Result is the answer to one question.
type Result string

// The results. A warning leaves a host fit.
const (
	Passed  Result = "passed"
	Warning Result = "warning"
	Failed  Result = "failed"
	Skipped Result = "skipped"
)

// Question is what a check asks.
type Question struct {
	ID    string `json:"id"`    // stable, from the general to the particular: "network.mtu"
	Area  string `json:"area"`  // the heading under which people find it: "Network"
	Title string `json:"title"` // a few words: "MTU of br0"
	// Machine is whom it is about, where the report is about several.
	Machine string `json:"machine,omitempty"`
}

// Check is a question with its answer.
type Check struct {
	Question
	Result Result `json:"result"`
	// Open says that the check was skipped though the verdict depends on it.
	Open bool `json:"open,omitempty"`
	// Accepted is why an operator takes it as it is; the result is a warning then.
	Accepted string `json:"accepted,omitempty"`
	// Seen is what was found; of a skipped check, why it was skipped.
	Seen string `json:"seen"`
	// Advice is what to do about it. Every check that did not pass has one, unless it was skipped for good reason.
	Advice  string   `json:"advice,omitempty"`
	Figures []Figure `json:"figures,omitempty"`

	vital bool
}

// Vital marks a check without which no guest runs: nobody can accept that it has not passed.
func (c Check) Vital() Check {
	c.vital = true
	return c
}

// Figure is something that was measured.
type Figure struct {
	Name    string  `json:"name"`
	Unit    string  `json:"unit"`
	Value   float64 `json:"value"` // the median, where there are several samples
	Samples int     `json:"samples,omitempty"`
	// Worst is the worst sample.
	Worst *float64 `json:"worst,omitempty"`
	// Baseline was measured beside it, in the same unit; Ratio is the value by the baseline.
	Baseline *float64 `json:"baseline,omitempty"`
	Ratio    *float64 `json:"ratio,omitempty"`
	// Target is of the ratio where there is one, else of the value: an upper bound unless AtLeast is set.
	Target  *float64 `json:"target,omitempty"`
	AtLeast bool     `json:"at_least,omitempty"`
}

// Reached says whether the figure keeps to its target; one without a target does.
func (f Figure) Reached() bool {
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

// Passed answers that all is well.
func (q Question) Passed(seen string) Check { return Check{Question: q, Result: Passed, Seen: seen} }

// Warning answers that guests can be protected, with a disadvantage that the operator should know of.
func (q Question) Warning(seen, advice string) Check {
	return Check{Question: q, Result: Warning, Seen: seen, Advice: advice}
}

// Failed answers that guests can't be protected, or not as promised.
func (q Question) Failed(seen, advice string) Check {
	return Check{Question: q, Result: Failed, Seen: seen, Advice: advice}
}

// Skipped says why the question does not arise on this machine.
func (q Question) Skipped(why string) Check { return Check{Question: q, Result: Skipped, Seen: why} }

// NotDone says why the question could not be answered. Nobody can call the host fit before it is.
func (q Question) NotDone(why, advice string) Check {
	return Check{Question: q, Result: Skipped, Open: true, Seen: why, Advice: advice}
}

// With adds what was measured.
func (c Check) With(figures ...Figure) Check {
	c.Figures = append(c.Figures, figures...)
	return c
}

// cleaned has no characters that could do something to a terminal or a page: texts come from firmware,
// device names and files.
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

// maxText bounds a text of a report, in bytes.
const maxText = 4096

// clean makes s one line of printable text of a bounded length.
func clean(s string) string { return textfmt.Short(strings.Join(strings.Fields(s), " "), maxText) }
