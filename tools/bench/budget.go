package bench

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/pollux-ha/pollux/tools/bench/perf"
)

// budgetFile holds the CPU time budgets of all loads.
const budgetFile = "budget.txt"

func (pr *Profiler) writeBudgets() error {
	var out bytes.Buffer
	fmt.Fprintf(&out, "%s\ncommit %s, %s\n", pr.report.Machine, pr.report.Commit, pr.report.Started.Format("2006-01-02 15:04:05 MST"))
	for _, p := range pr.profiled {
		p.write(&out)
	}
	return os.WriteFile(filepath.Join(pr.dir, budgetFile), out.Bytes(), 0o644)
}

// gather runs session, which overwrites the budget file with its own budgets, and then prepends those of earlier
// sessions.
func (pr *Profiler) gather(session func() error) error {
	file := filepath.Join(pr.dir, budgetFile)
	if err := os.WriteFile(file, nil, 0o644); err != nil {
		return err
	}
	failed := session()
	sessionBudgets, err := os.ReadFile(file)
	if len(sessionBudgets) > 0 && len(pr.gathered) > 0 {
		pr.gathered = append(pr.gathered, '\n')
	}
	pr.gathered = append(pr.gathered, sessionBudgets...)
	return errors.Join(failed, err, os.WriteFile(file, pr.gathered, 0o644))
}

// write writes the CPU time per request, by cause.
func (p *profiled) write(w io.Writer) {
	solo, protected := cmp.Or(p.solo, &loadCost{}), cmp.Or(p.protected, &loadCost{})
	unit := cmp.Or(p.Unit, "request")
	fmt.Fprintf(w, "\n%s, %s: microseconds per %s, by cause\n\n", p.ID, p.Case, unit)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(t, "protected\tin kernel\tsolo\tadded\t")
	line := func(name string, with, without perf.Cost) {
		fmt.Fprintf(t, "%.1f\t%.1f\t%.1f\t%+.1f\t  %s\n", with.All, with.Kernel, without.All, with.All-without.All, name)
	}
	var sum, sumSolo perf.Cost
	for _, component := range perf.Components {
		with, without := protected.budget.Of(component), solo.budget.Of(component)
		sum.All, sum.Kernel, sumSolo.All = sum.All+with.All, sum.Kernel+with.Kernel, sumSolo.All+without.All
	}
	line("all", sum, sumSolo)
	for _, component := range perf.Components {
		line(string(component), protected.budget.Of(component), solo.budget.Of(component))
		causes := protected.budget.Causes(component)
		for _, c := range solo.budget.Causes(component) {
			if _, known := protected.budget[c]; !known {
				causes = append(causes, c)
			}
		}
		for _, c := range causes {
			if c.Name != "" {
				line("    "+c.Name, protected.budget[c], solo.budget[c])
			}
		}
	}
	t.Flush()
	if protected.epochs > 0 {
		epochs := protected.epochs * float64(protected.requests)
		fmt.Fprintf(w, "\nAn epoch has %.1f %ss. Of its dirty pages %.1f were sent as deltas, %.1f in full, %.1f as zero, and %.1f were unchanged.\n",
			1/protected.epochs, unit, float64(protected.pages.Delta)/epochs, float64(protected.pages.Whole)/epochs, float64(protected.pages.Zero)/epochs, float64(protected.pages.Unchanged)/epochs)
		fmt.Fprintf(w, "%.0f bytes were replicated per %s.\n", protected.bytes, unit)
	}
	for _, of := range []struct {
		state string
		*loadCost
	}{{"protected", protected}, {"solo", solo}} {
		if len(of.kvm) > 0 {
			fmt.Fprintf(w, "\nKVM counters per 100 %ss, %s: %s.\n", unit, of.state, formatCounters(of.kvm))
		}
	}
}

// formatCounters lists the counters per 100 requests, largest first. It omits those that round to zero, and times.
func formatCounters(counters map[string]float64) string {
	names := slices.SortedFunc(maps.Keys(counters), func(a, b string) int {
		return cmp.Or(cmp.Compare(counters[b], counters[a]), strings.Compare(a, b))
	})
	var all []string
	for _, name := range names {
		if n := 100 * counters[name]; n >= 0.5 && !strings.HasSuffix(name, "_ns") {
			all = append(all, fmt.Sprintf("%s %.0f", name, n))
		}
	}
	return strings.Join(all, ", ")
}
