package collector

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/metrics/timeseries"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func guestOf(a raftstate.Assignment) timeseries.Guest {
	return timeseries.Guest{Name: a.Guest, Created: a.Created}
}

// readings converts a host's status report. Values that an earlier version does not report are omitted. receivedAt is
// this member's monotonic time in seconds, because processes report their counters without a time.
func readings(host peers.HostInfo, guest func(string) (raftstate.Assignment, bool), receivedAt float64) []timeseries.Reading {
	all := make([]timeseries.Reading, 0, 1+len(host.Processes))
	var replicaBytes float64
	for _, p := range host.Processes {
		a, exists := guest(p.Guest)
		if !exists || p.Status == nil {
			continue
		}
		// A process that becomes the primary again restarts its counters, and has a new term.
		r := timeseries.Reading{Key: timeseries.Key{Kind: timeseries.Replica, Host: host.Name, Guest: guestOf(a)}, Source: fmt.Sprint(p.ProcessID, " ", p.Status.Term)}
		if p.Status.Role == ipc.RolePrimary {
			r.Kind = timeseries.Primary
			readStatus(&r, p.Status, receivedAt)
		}
		if u := p.Usage; u != nil && host.Load != nil {
			r.Source += fmt.Sprint(" ", host.Load.Began)
			ms, overhead, memory := float64(host.Load.AtMs), timeseries.ReplicaCores, timeseries.ReplicaMemory
			if r.Kind == timeseries.Primary {
				overhead, memory = timeseries.OverheadCores, timeseries.Memory
				r.Amounts[timeseries.GuestCores] = timeseries.Rate(float64(u.GuestMs), ms)
				r.Amounts[timeseries.CPU] = timeseries.Rate(float64(u.GuestMs), ms*float64(a.Spec.CPUs))
			} else {
				replicaBytes += float64(u.MemoryBytes)
			}
			r.Amounts[overhead], r.Amounts[memory] = timeseries.Rate(float64(u.AllMs-u.GuestMs), ms), timeseries.Gauge(float64(u.MemoryBytes))
		}
		all = append(all, r)
	}
	if host.Load != nil {
		all = append(all, readHost(host.Name, host.Load, replicaBytes))
	}
	return all
}

func readStatus(r *timeseries.Reading, s *ipc.Status, receivedAt float64) {
	count := func(l timeseries.Metric, n uint64) { r.Amounts[l] = timeseries.Rate(float64(n), receivedAt) }
	count(timeseries.Epochs, s.Epochs)
	count(timeseries.Dirty, s.DirtyBytes)
	count(timeseries.Stream, s.WireBytes)
	for l, name := range map[timeseries.Metric]string{timeseries.Pause: ipc.HistogramPause, timeseries.Latency: ipc.HistogramLatency} {
		h := s.Histograms[name]
		r.Amounts[l] = timeseries.Rate(h.SumUs/1000, float64(h.Total()))
	}
	if t := s.Traffic; t != nil {
		count(timeseries.DiskRead, t.DiskRead)
		count(timeseries.DiskWritten, t.DiskWritten)
		count(timeseries.NetReceived, t.NetReceived)
		count(timeseries.NetSent, t.NetSent)
	}
	// A guest's caches count as used for its host, but as available to its applications.
	if b := s.Balloon; b != nil && b.Available > 0 && b.Available <= b.Total {
		r.Amounts[timeseries.MemoryInGuest] = timeseries.Gauge(float64(b.Total - b.Available))
	}
}

func readHost(name string, h *hostinfo.Load, replicaBytes float64) timeseries.Reading {
	r := timeseries.Reading{Key: timeseries.Key{Kind: timeseries.Host, Host: name}, Source: fmt.Sprint(h.Began)}
	ms := float64(h.AtMs)
	r.Amounts[timeseries.CPU], r.Amounts[timeseries.CPUs] = timeseries.Rate(float64(h.BusyMs), float64(h.AllMs)), timeseries.Gauge(float64(h.CPUs))
	r.Amounts[timeseries.GuestCores], r.Amounts[timeseries.OverheadCores] = timeseries.Rate(float64(h.GuestsMs), ms), timeseries.Rate(float64(h.OverheadMs), ms)
	if h.WaitMs != nil {
		r.Amounts[timeseries.CPUWait] = timeseries.Rate(float64(*h.WaitMs), ms)
	}
	if h.MemoryBytes > 0 {
		r.Amounts[timeseries.Memory] = timeseries.Gauge(float64(h.MemoryBytes - min(h.AvailableBytes, h.MemoryBytes)))
		r.Amounts[timeseries.MemoryTotal], r.Amounts[timeseries.ReplicaMemory] = timeseries.Gauge(float64(h.MemoryBytes)), timeseries.Gauge(replicaBytes)
	}
	both := func(in, out timeseries.Metric, b *hostinfo.Bytes) {
		if b != nil {
			r.Amounts[in], r.Amounts[out] = timeseries.Rate(float64(b.In), ms/1000), timeseries.Rate(float64(b.Out), ms/1000)
		}
	}
	both(timeseries.DiskRead, timeseries.DiskWritten, h.Disk)
	both(timeseries.NetReceived, timeseries.NetSent, h.Net)
	return r
}
