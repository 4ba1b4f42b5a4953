package evidence

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Of returns the entry of the failover or switchover that started a term, or nil. For term 0 it returns the newest
// failover, or else the newest switchover.
func (r *Report) Of(term uint64) *Entry {
	var newest *Entry
	for i := range r.Entries {
		switch e := &r.Entries[i]; {
		case e.Move == nil:
		case term != 0 && uint64(e.Move.Term) == term, term == 0 && e.Kind == Failover:
			return e
		case term == 0 && newest == nil:
			newest = e
		}
	}
	return newest
}

// Page is the list of entries, and optionally one entry with all its facts.
type Page struct {
	*Report
	Shown *Entry // nil shows only the list
}

// width is the line width, chosen for printing.
const width = 110

// Text writes the page for a terminal. The caller must have sanitized its texts.
func (p Page) Text(w io.Writer) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	defer t.Flush()
	if e := p.Shown; e != nil {
		fmt.Fprintf(t, "%s\n\n", e.Summary)
		for _, f := range e.Facts {
			fmt.Fprintf(t, "%s\t%s\n", f.About, wrapped(f.Text, width-20, "\n\t"))
		}
		fmt.Fprint(t, "\nRECORD OF\tMEMBER\tNUMBER\tWRITTEN\tHASH\n")
		for _, r := range e.Records {
			fmt.Fprintf(t, "%s\t%s\t%d\t%s\t%.16s\n", r.Of, r.Member, r.Seq, When(r.Time), r.Hash)
		}
		fmt.Fprintln(t)
	}
	fmt.Fprintln(t, wrapped(p.Tested, width, "\n"))
	if len(p.Entries) > 0 {
		fmt.Fprint(t, "\nWHEN\tWHAT\tTERM\tOUTCOME\n")
	}
	for _, e := range p.Entries {
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", When(e.At), e.What(), e.Term(), e.Outcome)
	}
	fmt.Fprintln(t)
	for _, remark := range p.Remarks {
		fmt.Fprintln(t, wrapped(remark, width, "\n"))
	}
}

// wrapped wraps text at word boundaries.
func wrapped(text string, most int, between string) string {
	var b strings.Builder
	line := 0
	for word := range strings.FieldsSeq(text) {
		switch {
		case line > 0 && line+1+len(word) > most:
			b.WriteString(between)
			line = 0
		case line > 0:
			b.WriteByte(' ')
			line++
		}
		b.WriteString(word)
		line += len(word)
	}
	return b.String()
}

//go:embed page.html
var pageText string

var page = template.Must(template.New("page").Funcs(template.FuncMap{"when": When, "plain": textfmt.Text}).Parse(pageText))

// HTML writes the page as a self-contained document.
func (p Page) HTML(w io.Writer) error { return page.Execute(w, p) }
