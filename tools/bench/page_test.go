package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tools/bench/plot"

	"github.com/pollux-ha/pollux/tests/manual/generated"
)

const (
	pageFile   = "../../docs/performance.md"
	reportsDir = "../../docs/performance" // what `pollux bench -o json` has written, and the charts
)

// pageTables are the rows of each of the page's generated tables.
var pageTables = map[string][]string{
	"servers":     {"P2d"},
	"throughput":  {"P2a", "P2b", "P2c", "P10"},
	"latency":     {"P3"},
	"failover":    {"P4", "P4h", "P4s", "P14"},
	"maintenance": {"P6", "P12"},
	"pauses":      {"P1", "P9"},
	"overhead":    {"P5", "P7", "P8"},
	"links":       {"P11"},
}

// The page about performance has its figures and charts from reports. With -update it gets them anew.
func TestPageHasTheReportsFigures(t *testing.T) {
	files, err := filepath.Glob(filepath.Join(reportsDir, "*.json"))
	if err != nil || len(files) == 0 {
		t.Fatalf("there are no reports in %s (%v)", reportsDir, err)
	}
	var reports []*Report
	for _, f := range files {
		r, err := ReadReport(f)
		if err != nil {
			t.Fatal(err)
		}
		reports = append(reports, r)
	}
	checkOneCommit(t, files, reports)

	for name, ids := range pageTables {
		generated.Check(t, pageFile, name, figures(reports, ids), *update)
	}

	all := &Report{Machine: mostMeasured(reports)}
	for _, r := range reports {
		if r.Machine == all.Machine {
			all.Rows = append(all.Rows, r.Rows...)
		}
	}
	slices.SortStableFunc(all.Rows, func(a, b Row) int { return strings.Compare(a.ID, b.ID) })
	drawn := t.TempDir()
	if *update {
		drawn = reportsDir
	}
	if err := all.WritePlots(drawn); err != nil {
		t.Fatal(err)
	}
	for _, c := range charts {
		want, failed := os.ReadFile(filepath.Join(drawn, c.file))
		got, err := os.ReadFile(filepath.Join(reportsDir, c.file))
		if (failed == nil) != (err == nil) || string(got) != string(want) {
			t.Errorf("%s is not the reports' (go test ./tools/bench -update draws it)", filepath.Join(reportsDir, c.file))
		}
	}
}

// mostMeasured is the machine that the charts are about: that with the most rows.
func mostMeasured(reports []*Report) (machine string) {
	rows := map[string]int{}
	for _, r := range reports {
		if rows[r.Machine] += len(r.Rows); rows[r.Machine] > rows[machine] {
			machine = r.Machine
		}
	}
	return machine
}

// checkOneCommit fails unless all reports are of the same commit, and no figure is in two of them.
func checkOneCommit(t *testing.T, files []string, reports []*Report) {
	type figure struct{ machine, id, name string }
	source := map[figure]string{}
	for i, r := range reports {
		if r.Commit == "" || r.Commit != reports[0].Commit {
			t.Errorf("%s is of commit %q, and %s of %q: measure all figures on one commit", files[i], r.Commit, files[0], reports[0].Commit)
		}
		for _, row := range r.Rows {
			f := figure{r.Machine, row.ID, row.Case}
			if other, ok := source[f]; ok {
				t.Errorf("%s and %s both have %s, %s: keep one", other, files[i], row.ID, row.Case)
			}
			source[f] = files[i]
		}
	}
}

// figures is a table of the rows that have targets, with a column for each machine.
func figures(reports []*Report, ids []string) string {
	var cases, machines []string
	add := func(list *[]string, s string) {
		if !slices.Contains(*list, s) {
			*list = append(*list, s)
		}
	}
	cells := map[[2]string]string{}
	for _, id := range ids {
		for _, r := range reports {
			machine, _, _ := strings.Cut(r.Machine, " ")
			for _, row := range r.Rows {
				if row.ID == id && row.Target != nil {
					name := casePrefixes[id] + row.caption()
					add(&cases, name)
					add(&machines, machine)
					cells[[2]string{name, machine}] = cell(row)
				}
			}
		}
	}
	slices.Sort(machines)
	var b strings.Builder
	fmt.Fprintf(&b, "| Measurement | %s-core host |\n|---|%s\n", strings.Join(machines, "-core host | "), strings.Repeat("---|", len(machines)))
	for _, name := range cases {
		b.WriteString("| " + name)
		for _, machine := range machines {
			b.WriteString(" | " + cells[[2]string{name, machine}])
		}
		b.WriteString(" |\n")
	}
	return b.String()
}

// casePrefixes explain cases that mean nothing without their row's code.
var casePrefixes = map[string]string{"P1": "pause, ", "P4h": "repair of ", "P4s": "planned switchover, ", "P5": "traffic for "}

// units rewords the reports' units for the page.
var units = strings.NewReplacer(" 1/s", "/s", " pieces/s", " iterations/s", " stretches", "", " elections", "")

func cell(r Row) string {
	s := plot.Number(r.Value) + units.Replace(" "+r.Unit)
	if r.Ratio != nil {
		s += fmt.Sprintf(" (%s of %s)", plot.Number(*r.Ratio), plot.Number(*r.Baseline))
	}
	return s
}
