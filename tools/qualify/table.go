package qualify

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	resultWidth   = 8
	maxTitleWidth = 34 // a longer title gets its own line
	minColumns    = 60
)

// WriteTable writes the report for a terminal of the given width, which is 0 if unknown. The verdict comes last, where
// it is seen first, and the remedies just above it.
func (r *Report) WriteTable(w io.Writer, columns int) {
	if columns == 0 {
		columns = 110
	}
	columns = max(columns, minColumns)
	titleWidth := 0
	for _, c := range r.Checks {
		if n := utf8.RuneCountInString(c.name(r)); n <= maxTitleWidth {
			titleWidth = max(titleWidth, n)
		}
	}
	at := 2 + resultWidth + 1 + titleWidth + 2
	for _, a := range r.areas() {
		fmt.Fprintf(w, "%s\n", a.Name)
		for _, c := range a.Checks {
			name := c.name(r)
			fmt.Fprintf(w, "  %-*s %s", resultWidth, c.resultLabel(), name)
			if n := utf8.RuneCountInString(name); n <= titleWidth {
				fmt.Fprint(w, strings.Repeat(" ", titleWidth-n+2))
			} else {
				fmt.Fprintf(w, "\n%*s", at, "")
			}
			writeWrapped(w, c.Seen, at, columns)
			if c.Accepted != "" {
				fmt.Fprintf(w, "%*s", at, "")
				writeWrapped(w, "accepted: "+c.Accepted, at, columns)
			}
			for _, f := range c.Figures {
				fmt.Fprintf(w, "%*s", at, "")
				writeWrapped(w, f.String(), at, columns)
			}
		}
		fmt.Fprintln(w)
	}
	if todo := r.todo(); len(todo) > 0 {
		fmt.Fprintln(w, "What to do")
		for i, c := range todo {
			fmt.Fprintf(w, "  %2d. ", i+1)
			writeWrapped(w, fmt.Sprintf("%s (%s, %s): %s", c.name(r), c.resultText(), c.ID, c.Advice), 6, columns)
		}
		fmt.Fprintln(w)
	}
	fmt.Fprintf(w, "Result: %s.\n", r.Summary)
}

// name returns the check's title, prefixed with its host if the report covers several.
func (c Check) name(r *Report) string {
	if c.Machine != "" && len(r.Machines) > 1 {
		return c.Machine + ": " + c.Title
	}
	return c.Title
}

// resultText returns the result for display.
func (c Check) resultText() string {
	if c.Open {
		return "not run"
	}
	return string(c.Result)
}

// resultLabel is resultText, in upper case if the check failed or is open.
func (c Check) resultLabel() string {
	if c.Result == Failed || c.Open {
		return strings.ToUpper(c.resultText())
	}
	return c.resultText()
}

// String formats the figure on one line.
func (f Figure) String() string {
	s := fmt.Sprintf("%s: %s %s", f.Name, number(f.Value), f.Unit)
	if f.Worst != nil {
		s += fmt.Sprintf(", worst %s", number(*f.Worst))
	}
	if f.Samples > 1 {
		s += fmt.Sprintf(" (%d samples)", f.Samples)
	}
	if f.Baseline != nil {
		s += fmt.Sprintf("; baseline %s", number(*f.Baseline))
	}
	if f.Ratio != nil {
		s += fmt.Sprintf(", ratio %s", number(*f.Ratio))
	}
	if f.Target != nil {
		bound := "at most"
		if f.AtLeast {
			bound = "at least"
		}
		s += fmt.Sprintf("; target %s %s", bound, number(*f.Target))
	}
	return s
}

// number formats v with three significant digits, or as an integer from 100 on.
func number(v float64) string {
	if v >= 100 || v <= -100 {
		return strconv.FormatFloat(v, 'f', 0, 64)
	}
	short, _ := strconv.ParseFloat(strconv.FormatFloat(v, 'g', 3, 64), 64)
	return strconv.FormatFloat(short, 'f', -1, 64)
}

// writeWrapped writes s word-wrapped. The cursor must already be in column indent, where continuation lines also start.
func writeWrapped(w io.Writer, s string, indent, columns int) {
	at := indent
	for i, word := range strings.Fields(s) {
		n := utf8.RuneCountInString(word)
		switch {
		case i == 0:
		case at+1+n > columns:
			fmt.Fprintf(w, "\n%*s", indent, "")
			at = indent
		default:
			fmt.Fprint(w, " ")
			at++
		}
		fmt.Fprint(w, word)
		at += n
	}
	fmt.Fprintln(w)
}
