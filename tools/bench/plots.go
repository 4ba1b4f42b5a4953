package bench

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/tools/bench/plot"
)

// chart describes one chart file. make returns nil if the report has no rows for it.
type chart struct {
	file string
	make func(rows []Row) svg
}

// svg is a chart that can be written as SVG.
type svg interface{ WriteSVG(w io.Writer) error }

var charts = []chart{
	{"throughput.svg", throughputChart},
	{"latency.svg", latencyChart},
	{"takeover.svg", failoverChart},
	{"pause.svg", pauseChart},
}

// WritePlots draws the report's charts into a directory.
func (r *Report) WritePlots(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("create the chart directory: %w", err)
	}
	for _, c := range charts {
		drawing := c.make(r.Rows)
		if drawing == nil {
			continue
		}
		f, err := os.Create(filepath.Join(dir, c.file))
		if err != nil {
			return err
		}
		if err := errors.Join(drawing.WriteSVG(f), f.Close()); err != nil {
			return fmt.Errorf("write %s: %w", c.file, err)
		}
	}
	return nil
}

// throughputChart compares protected with solo throughput. It shows only rows that have a target.
func throughputChart(rows []Row) svg {
	c := plot.Bars{Title: "Throughput of a protected guest", Unit: "percent of unprotected throughput", AxisMax: 100, Mark: "target"}
	for _, r := range rows {
		if !strings.HasPrefix(r.ID, "P2") || r.Ratio == nil || r.Target == nil {
			continue
		}
		label := fmt.Sprintf("%.0f %%", 100**r.Ratio)
		if r.Unit == "1/s" { // requests per second are meaningful to a reader
			label += fmt.Sprintf(": %s of %s per second", plot.Number(r.Value), plot.Number(*r.Baseline))
		}
		c.Bars = append(c.Bars, plot.Bar{
			Name: r.caption(), Parts: []float64{100 * *r.Ratio}, Mark: 100 * *r.Target,
			Label: label,
		})
	}
	if len(c.Bars) == 0 {
		return nil
	}
	return c
}

// latencyChart splits one client's latency into the unprotected part and what protection adds.
func latencyChart(rows []Row) svg {
	c := plot.Bars{Title: "Reply latency for one client", Unit: "milliseconds", Series: []string{"without protection", "added by protection"}}
	for _, r := range rows {
		command, closedLoop := strings.CutSuffix(r.Case, closedLoopCase)
		if r.ID != latencyID || !closedLoop {
			continue
		}
		i := slices.IndexFunc(rows, func(a Row) bool { return a.ID == latencyID && strings.HasPrefix(a.Case, command+addedCase) })
		if i < 0 {
			continue
		}
		for _, at := range []struct {
			name       string
			all, added float64
		}{{"median", r.P50, rows[i].P50}, {"slowest 1 %", r.P99, rows[i].P99}} {
			added, label := min(max(at.added, 0), at.all), plot.Number(at.all)+" ms"
			if added > 0 {
				label += fmt.Sprintf(", %s added", plot.Number(added))
			}
			c.Bars = append(c.Bars, plot.Bar{Name: command + ", " + at.name, Parts: []float64{at.all - added, added}, Label: label})
		}
	}
	if len(c.Bars) == 0 {
		return nil
	}
	return c
}

// failoverChart splits the reply gap after a fault into phases.
func failoverChart(rows []Row) svg {
	c := plot.Bars{Title: "Failover time", Unit: "milliseconds, median of each phase",
		Series: []string{"detect", "decide", "activate", "announce", "remainder"}}
	for _, r := range rows {
		if r.ID != "P4" || r.Phases == nil || r.Samples == 0 {
			continue
		}
		b := plot.Bar{Name: r.caption(), Label: plot.Number(r.Value) + " ms"}
		for _, name := range failoverPhases {
			b.Parts = append(b.Parts, r.Phases[name].P50/1000)
		}
		c.Bars = append(c.Bars, b)
	}
	if len(c.Bars) == 0 {
		return nil
	}
	return c
}

// pauseChart plots the checkpoint pause against the number of dirty pages.
func pauseChart(rows []Row) svg {
	pause, base := plot.Line{Name: "checkpoint pause"}, plot.Line{Name: "stopping the guest, saving its state, copying the pages"}
	for _, r := range rows {
		var pages float64
		if r.ID != "P1" || r.Baseline == nil {
			continue
		}
		if _, err := fmt.Sscanf(r.Case, "%f pages", &pages); err != nil {
			continue
		}
		pause.Points = append(pause.Points, plot.Point{X: pages, Y: r.Value})
		base.Points = append(base.Points, plot.Point{X: pages, Y: *r.Baseline})
	}
	if len(pause.Points) == 0 {
		return nil
	}
	return plot.Lines{Title: "Guest pause per checkpoint", XUnit: "pages dirtied since the previous checkpoint", YUnit: "milliseconds", Lines: []plot.Line{pause, base}}
}
