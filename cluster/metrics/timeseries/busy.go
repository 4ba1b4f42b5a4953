package timeseries

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

const (
	// BusySeconds is the window over which a host's load is evaluated. A shorter peak is no reason to move guests.
	BusySeconds = 15 * 60
	// The utilizations above which a host is busy, and the hysteresis for leaving that state.
	busyCPU, busyMemory, busyMargin = 0.85, 0.90, 0.05
	// maxCulprits is how many guests are named.
	maxCulprits = 3
)

// Busy describes a host's nearly exhausted resources, and what uses them. A field is empty if that resource is not.
type Busy struct{ CPU, Memory string }

// Next re-evaluates a host. load covers only this host, over BusySeconds.
func (was Busy) Next(load Load) (is Busy) {
	if len(load.Hosts) != 1 || load.Hosts[0].Seconds < 0.8*BusySeconds {
		return is
	}
	above := func(share, limit float64, before string) bool {
		return share >= limit || before != "" && share >= limit-busyMargin
	}
	const minutes = BusySeconds / 60
	host := load.Hosts[0].Values
	if share := host[CPU.String()]; above(share, busyCPU, was.CPU) {
		all := host[CPUs.String()]
		is.CPU = fmt.Sprintf("its CPUs were %.0f %% busy in the last %d minutes%s: this slows guests down and would delay a failover",
			100*share, minutes, culprits(load.Guests, share, func(g Figures) float64 { return g.Cores / all }))
	}
	if all := host[MemoryTotal.String()]; all > 0 {
		if share := host[Memory.String()] / all; above(share, busyMemory, was.Memory) {
			is.Memory = fmt.Sprintf("%.0f %% of its memory was in use in the last %d minutes%s: little is left for guests that grow",
				100*share, minutes, culprits(load.Guests, share, func(g Figures) float64 {
					return max(g.Values[Memory.String()], g.Values[ReplicaMemory.String()]) / all // it was either primary or replica at any time
				}))
		}
	}
	return is
}

// culprits names the largest consumers of a host whose utilization is used. Everything other than guests counts as one
// consumer.
func culprits(guests []Figures, used float64, shareOf func(Figures) float64) string {
	type culprit struct {
		name  string
		share float64
	}
	all := make([]culprit, 0, len(guests)+1)
	for _, g := range guests {
		name := g.Name
		if len(g.Hosts) == 0 {
			name = "the replica of " + name
		}
		all = append(all, culprit{name, shareOf(g)})
		used -= shareOf(g)
	}
	all = append(all, culprit{"the host's own processes", used})
	slices.SortStableFunc(all, func(a, b culprit) int { return cmp.Compare(b.share, a.share) })
	var parts []string
	for i, c := range all[:min(len(all), maxCulprits)] {
		if i == 0 || c.share >= 0.05 {
			parts = append(parts, fmt.Sprintf("%s %.0f %%", c.name, 100*c.share))
		}
	}
	return " (" + strings.Join(parts, ", ") + ")"
}
