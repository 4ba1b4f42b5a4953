package web

import (
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/metrics/timeseries"
	"github.com/pollux-ha/pollux/console"
)

// chart defines the lines of one plot.
type chart struct {
	title, unit string
	curves      []curve
}

type curve struct {
	line timeseries.Metric
	name string
}

var (
	diskChart = chart{"Disks", "bytes/s", []curve{{timeseries.DiskWritten, "written"}, {timeseries.DiskRead, "read"}}}
	netChart  = chart{"Network", "bytes/s", []curve{{timeseries.NetSent, "sent"}, {timeseries.NetReceived, "received"}}}
	cpuChart  = chart{"CPU usage", "%", []curve{{timeseries.CPU, "in use"}, {timeseries.CPUPeak, "peaks"}}}

	guestCharts = []chart{
		cpuChart, {"Memory", "bytes", []curve{{timeseries.Memory, "host memory consumed"}, {timeseries.MemoryInGuest, "in use (guest-reported)"}}}, diskChart, netChart,
	}
	costCharts = []chart{
		{"CPU time", "cores", []curve{{timeseries.GuestCores, "guest"}, {timeseries.OverheadCores, "checkpoints and devices"}, {timeseries.ReplicaCores, "replica"}}},
		{"Replica memory", "bytes", []curve{{timeseries.ReplicaMemory, ""}}},
	}
	checkpointCharts = []chart{
		{"Added latency", "ms", []curve{{timeseries.Latency, ""}}},
		{"Checkpoint pause", "ms", []curve{{timeseries.Pause, ""}}},
		{"Checkpoints", "/s", []curve{{timeseries.Epochs, ""}}},
		{"Memory dirty rate", "bytes/s", []curve{{timeseries.Dirty, ""}}},
		{"Replication traffic", "bytes/s", []curve{{timeseries.Stream, ""}}},
	}
	hostCharts = []chart{
		cpuChart,
		{"CPU time of guests", "cores", []curve{{timeseries.GuestCores, "guests"}, {timeseries.OverheadCores, "checkpoints, devices, replicas"}}},
		{"CPU wait", "%", []curve{{timeseries.CPUWait, "share of time"}}},
		{"Memory", "bytes", []curve{{timeseries.Memory, "in use"}, {timeseries.ReplicaMemory, "by replicas"}}}, diskChart, netChart,
	}
)

// maxPlotPoints limits the points of a line. With more, dashes and dots can't be told apart on a phone.
const maxPlotPoints = 120

// figure is a plot with a legend.
type figure struct {
	plot
	Legend []legend
}

type legend struct{ Stroke, Name, Figures string }

// figures returns the charts that have data. memory is the total memory, the top of the memory charts.
func figures(charts []chart, s console.Series, memory float64) (all []figure) {
	for _, c := range charts {
		f := figure{plot: plot{Title: c.title, Unit: c.unit, From: s.From, Limit: map[string]float64{"%": 1, "bytes": memory}[c.unit]}}
		for i, curve := range c.curves {
			values := s.Values[curve.line.String()]
			mean, most, known := timeseries.MeanAndMax(values)
			each := (len(values) + maxPlotPoints - 1) / maxPlotPoints
			if drawn := downsample(values, each, curve.line == timeseries.CPUPeak); i == 0 { // each line keeps its stroke, even if others have no data
				f.Values, f.Step = drawn, time.Duration(s.StepSeconds*int64(each))*time.Second
			} else {
				f.Others = append(f.Others, drawn)
			}
			if !known {
				continue
			}
			text := fmt.Sprintf("mean %s, max %s", amount(mean, c.unit), amount(most, c.unit))
			if curve.line == timeseries.CPUPeak {
				text = "up to " + amount(most, c.unit)
			}
			f.Legend = append(f.Legend, legend{strokes[i], curve.name, text})
		}
		if len(f.Legend) > 0 {
			all = append(all, f)
		}
	}
	return all
}

// downsample reduces each group of values to its mean, or for peaks to its maximum.
func downsample(values []*float64, each int, peaks bool) (out []*float64) {
	for some := range slices.Chunk(values, max(each, 1)) {
		switch mean, most, known := timeseries.MeanAndMax(some); {
		case !known:
			out = append(out, nil)
		case peaks:
			out = append(out, &most)
		default:
			out = append(out, &mean)
		}
	}
	return out
}
