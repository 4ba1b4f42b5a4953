package qualify

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"strings"
	"time"
)

//go:embed page.html
var pageText string

// page needs the functions at parse time; name depends on the report and is set for each.
var page = template.Must(template.New("page").Funcs(template.FuncMap{
	"date":  func(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") },
	"size":  func(n uint64) string { return number(float64(n)/(1<<30)) + " GiB" },
	"word":  Check.resultText,
	"class": Check.class,
	"name":  func(Check) string { return "" },
}).Parse(pageText))

// WritePage writes the report as a self-contained, printable HTML page.
func (r *Report) WritePage(w io.Writer) error {
	var names []string
	for _, m := range r.Machines {
		names = append(names, m.Name)
	}
	t, err := page.Clone()
	if err == nil {
		err = t.Funcs(template.FuncMap{"name": func(c Check) string { return c.name(r) }}).Execute(w, struct {
			*Report
			Names string
			Areas []area
			Todo  []Check
		}{r, strings.Join(names, " and "), r.areas(), r.todo()})
	}
	if err != nil {
		return fmt.Errorf("write the HTML report: %w", err)
	}
	return nil
}

// class returns the CSS class for the result.
func (c Check) class() string {
	if c.Open {
		return "open"
	}
	return string(c.Result)
}
