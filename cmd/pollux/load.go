package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/metrics/timeseries"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	maxLoadDays = timeseries.MonthSeconds / (24 * 60 * 60)
	// loadPollInterval is how often --watch polls. The figures change half as often.
	loadPollInterval = 2500 * time.Millisecond
	// sparkWidth is the width of a sparkline, in characters.
	sparkWidth = 30
)

func (p *app) loadCommand() *cobra.Command {
	var host, last string
	var watch bool
	cmd := &cobra.Command{
		Use:     "load [GUEST]",
		Aliases: []string{"top"},
		Short:   "Show resource usage of hosts and guests",
		Long: `Shows CPU, memory, disk and network utilization, busiest first: current values, or averages over the period set by
--last, up to 30 days.

CORES is the number of host CPUs that a guest keeps busy. OVERHEAD covers checkpoints, devices and replicas. CPU is the
utilization of the guest's vCPUs or the host's CPUs. A dash means no data.

With GUEST, or with --host and --last, it shows each performance metric over time.`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			minutes, err := loadMinutes(last)
			if err != nil {
				return err
			}
			show := func(ctx context.Context, w io.Writer) error { return p.showLoad(ctx, w, host, minutes) }
			switch {
			case len(args) == 1 && host != "":
				return usagef("specify a guest or --host, not both")
			case len(args) == 1:
				if minutes == 0 {
					minutes = 24 * 60
				}
				show = func(ctx context.Context, w io.Writer) error {
					s, err := p.client().Series(ctx, args[0], minutes)
					if err != nil {
						return err
					}
					return p.write(w, s, func(w io.Writer) { seriesTable(w, s) })
				}
			}
			if watch {
				return p.watchLoad(cmd, show)
			}
			ctx, cancel := requestContext(cmd)
			defer cancel()
			return show(ctx, cmd.OutOrStdout())
		},
	}
	cmd.Flags().StringVar(&host, "host", "", "show only this host and its guests' usage")
	cmd.Flags().StringVar(&last, "last", "", "period to show, e.g. 1h, 24h or 30d (default: now; 24h for a guest)")
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh continuously")
	must(cmd.RegisterFlagCompletionFunc("host", func(cmd *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return p.completeHosts(cmd, nil, "")
	}))
	return p.withOutput(cmd)
}

// loadMinutes parses --last. It returns 0 if the flag is not given.
func loadMinutes(last string) (int, error) {
	if last == "" {
		return 0, nil
	}
	d, err := parseDuration(last, maxLoadDays)
	if err != nil || d < time.Minute || d > timeseries.MonthSeconds*time.Second {
		return 0, usagef("--last %q: expected a duration from 1m to %dd, such as 24h", last, maxLoadDays)
	}
	return int(d / time.Minute), nil
}

func (p *app) showLoad(ctx context.Context, w io.Writer, host string, minutes int) error {
	load, err := p.client().Load(ctx, host, minutes)
	if err != nil {
		return err
	}
	if host != "" && minutes > 0 && p.output == formatTable {
		s, err := p.client().HostSeries(ctx, host, minutes)
		if err != nil {
			return err
		}
		if err := writePage(w, s, func(w io.Writer) { seriesTable(w, s); fmt.Fprintln(w) }); err != nil {
			return err
		}
	}
	return p.write(w, load, func(w io.Writer) { loadTables(w, load, minutes) })
}

// watchLoad calls show repeatedly until it is interrupted. Only an error in the first call is fatal, because the daemon
// may restart later.
func (p *app) watchLoad(cmd *cobra.Command, show func(context.Context, io.Writer) error) error {
	s := screen{w: cmd.OutOrStdout(), rows: rows}
	for first := true; ; first = false {
		var page strings.Builder
		switch p.output {
		case formatTable:
			fmt.Fprintf(&page, "%s\n\n", time.Now().Format(time.TimeOnly))
		case formatYAML:
			fmt.Fprintln(&page, "---")
		}
		ctx, cancel := requestContext(cmd)
		err := show(ctx, &page)
		cancel()
		switch {
		case cmd.Context().Err() != nil:
			return nil // the normal end of a watch
		case err != nil && first:
			return err
		case err != nil && s.isOpen:
			fmt.Fprintln(&page, textfmt.Lines(err.Error()))
		case err != nil:
			fmt.Fprintln(cmd.ErrOrStderr(), "pollux:", textfmt.Lines(err.Error()))
		case first && p.output == formatTable && rows(s.w) > 0:
			s.open()
			defer s.close()
		}
		if s.isOpen {
			err = s.draw(page.String())
		} else {
			_, err = io.WriteString(s.w, page.String())
		}
		if err != nil {
			return err
		}
		select {
		case <-time.After(loadPollInterval):
		case <-cmd.Context().Done():
			return nil
		}
	}
}

func loadTables(w io.Writer, load *console.Load, minutes int) {
	traffic := func(values map[string]float64) []string {
		return []string{cell(values, timeseries.DiskRead), cell(values, timeseries.DiskWritten), cell(values, timeseries.NetReceived), cell(values, timeseries.NetSent)}
	}
	head := []string{"READ", "WRITTEN", "RECEIVED", "SENT"}
	rows := [][]string{slices.Concat([]string{"HOST", "CPU", "CPUS", "GUESTS", "OVERHEAD", "MEMORY", "OF"}, head)}
	for _, h := range load.Hosts {
		v := h.Values
		rows = append(rows, slices.Concat([]string{
			h.Name, cell(v, timeseries.CPU), cell(v, timeseries.CPUs), cell(v, timeseries.GuestCores), cell(v, timeseries.OverheadCores), cell(v, timeseries.Memory), cell(v, timeseries.MemoryTotal),
		}, traffic(v)))
	}
	table(w, rows)
	for _, h := range load.Hosts {
		if h.KnownSeconds > 0 && h.KnownSeconds < 0.9*60*float64(minutes) {
			fmt.Fprintf(w, "Data for %s covers only %s of that period.\n", h.Name, age(time.Duration(h.KnownSeconds)*time.Second))
		}
	}
	if len(load.Guests) == 0 {
		return
	}
	rows = [][]string{slices.Concat([]string{"GUEST", "ON", "REPLICA", "CORES", "OVERHEAD", "CPU", "MEMORY"}, head)}
	for _, g := range load.Guests {
		v, takes, memory := g.Values, "", cell(g.Values, timeseries.Memory)
		overhead := cell(v, timeseries.OverheadCores, timeseries.ReplicaCores)
		if overhead != "" {
			takes = lineText(timeseries.GuestCores, g.Cores)
		}
		if memory == "" {
			memory = cell(v, timeseries.ReplicaMemory)
		}
		rows = append(rows, slices.Concat([]string{g.Name, strings.Join(g.Hosts, ","), strings.Join(g.Replicas, ","), takes, overhead, cell(v, timeseries.CPU), memory}, traffic(v)))
	}
	fmt.Fprintln(w)
	table(w, rows)
}

// cell formats the sum of some series, or returns "" if none has a value.
func cell(values map[string]float64, lines ...timeseries.Metric) (text string) {
	sum := 0.0
	for _, l := range lines {
		if v, known := values[l.String()]; known {
			sum += v
			text = lineText(l, sum)
		}
	}
	return text
}

// lineText formats a value in the unit given by the suffix of its series' name.
func lineText(l timeseries.Metric, v float64) string {
	switch name := l.String(); {
	case strings.HasSuffix(name, "_ratio"):
		return fmt.Sprintf("%.0f %%", 100*v)
	case strings.HasSuffix(name, "_bytes_per_second"):
		return bytesText(uint64(v)) + "/s"
	case strings.HasSuffix(name, "_bytes"):
		return bytesText(uint64(v))
	case strings.HasSuffix(name, "_ms"):
		return fmt.Sprintf("%.2f ms", v)
	case strings.HasSuffix(name, "_cores"):
		return fmt.Sprintf("%.2f", v)
	}
	return fmt.Sprintf("%.0f", v)
}

// lineLabels lists the series that are shown over time, in display order.
var lineLabels = []struct {
	line  timeseries.Metric
	label string
}{
	{timeseries.CPU, "CPU usage"}, {timeseries.CPUPeak, "peak CPU usage"}, {timeseries.CPUWait, "CPU wait"},
	{timeseries.Memory, "host memory"}, {timeseries.MemoryInGuest, "guest-reported memory"},
	{timeseries.DiskRead, "disk reads"}, {timeseries.DiskWritten, "disk writes"}, {timeseries.NetReceived, "network received"}, {timeseries.NetSent, "network sent"},
	{timeseries.GuestCores, "cores for guest code"}, {timeseries.OverheadCores, "cores for overhead"}, {timeseries.ReplicaCores, "cores for the replica"},
	{timeseries.ReplicaMemory, "memory for replicas"}, {timeseries.Latency, "added latency"}, {timeseries.Pause, "checkpoint pause"},
	{timeseries.Epochs, "checkpoints per second"}, {timeseries.Dirty, "dirtied memory"}, {timeseries.Stream, "sent to the replica"},
}

func seriesTable(w io.Writer, s *console.Series) {
	rows := [][]string{{"METRIC", "MEAN", "MAX", "SINCE " + s.From.Local().Format("2006-01-02 15:04 MST")}}
	for _, l := range lineLabels {
		values := s.Values[l.line.String()]
		if mean, peak, known := timeseries.MeanAndMax(values); known {
			rows = append(rows, []string{l.label, lineText(l.line, mean), lineText(l.line, peak), sparkline(values, peak)})
		}
	}
	if len(rows) == 1 {
		fmt.Fprintln(w, "No data for that period.")
		return
	}
	table(w, rows)
}

// sparkline draws values on a scale from 0 to top. Each bar is the maximum of a group of values, and a dot marks a
// group without data.
func sparkline(values []*float64, top float64) string {
	bars := []rune("▁▂▃▄▅▆▇█")
	var line []rune
	for some := range slices.Chunk(values, (len(values)+sparkWidth-1)/sparkWidth) {
		switch _, peak, known := timeseries.MeanAndMax(some); {
		case !known:
			line = append(line, '·')
		case top == 0:
			line = append(line, bars[0])
		default:
			line = append(line, bars[int(peak/top*float64(len(bars)-1)+0.5)])
		}
	}
	return string(line)
}
