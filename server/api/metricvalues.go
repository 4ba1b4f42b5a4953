package api

import (
	"net"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/metrics/collector"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// cluster adds the cluster-wide metrics.
func (e *exposition) cluster(v view) {
	e.boolGauge("pollux_cluster_safe", v.Readiness.Safe)
	for _, l := range v.Readiness.Losses {
		e.boolGauge("pollux_loss_harmless", l.Harmless, l.Member)
	}
	alarms := map[[4]string]float64{}
	for _, a := range v.Alarms {
		alarms[[4]string{a.Code, string(a.Severity), a.Guest, a.Host}]++
	}
	for about, n := range alarms {
		e.gauge("pollux_alarms", n, about[:]...)
	}
	for _, m := range v.status.Members {
		e.boolGauge("pollux_member_alive", m.State == "alive", m.Name, m.Role)
	}
	q := v.status.Quorum
	e.boolGauge("pollux_quorum_healthy", q.Healthy)
	e.gauge("pollux_quorum_voters", float64(q.Voters))
	e.gauge("pollux_quorum_reachable_voters", float64(q.Reachable))
	for _, g := range v.status.Guests {
		e.boolGauge("pollux_guest_wanted", g.Desired == raftstate.DesiredRunning, g.Name)
		e.boolGauge("pollux_guest_running", runs(g.State), g.Name)
		e.gauge("pollux_guest_state", 1, g.Name, g.State)
		e.diskCopies(&g)
		e.backups(g.Name, g.Backups)
		e.export(g.Name, g.Exported())
		e.drills(g.Name, g.Drill)
	}
	e.sites(v.Sites)
	e.forecast(v.Forecast)
	for _, g := range v.Readiness.Guests {
		e.boolGauge("pollux_guest_ready", g.Ready, g.Name)
		e.boolGauge("pollux_guest_mirrored", g.Restarts, g.Name)
		if g.Percent != nil {
			e.gauge("pollux_guest_filled_ratio", *g.Percent/100, g.Name)
		}
	}
}

// runs reports whether a guest in that state is running on a host.
func runs(state string) bool {
	switch state {
	case health.Stopped, health.Suspending, health.Suspended, health.Starting, health.Crashed, health.Down, health.Lost, health.Unknown:
		return false
	}
	return true
}

// member adds the metrics of this member and of the guests that run on it.
func (e *exposition) member(s *console.ClusterStatus) {
	e.gauge("pollux_member_info", 1, s.Host, s.Role, s.Version, s.Cluster)
	e.boolGauge("pollux_raft_leader", s.Leader == s.Host)
	e.gauge("pollux_raft_term", float64(s.RaftTerm))
	e.gauge("pollux_raft_applied_index", float64(s.RaftIndex))
	for _, m := range s.Members {
		if m.Name != s.Host {
			continue
		}
		for _, f := range m.FileSystems {
			e.gauge("pollux_file_system_size_bytes", float64(f.TotalBytes), f.Path)
			e.gauge("pollux_file_system_free_bytes", float64(f.FreeBytes), f.Path)
		}
	}
	links := map[string]ipc.Link{}
	for _, g := range s.Guests {
		for _, p := range g.Processes {
			if p.Host == s.Host && p.Status != nil && p.Status.Role == ipc.RolePrimary {
				e.process(g.Name, p.Status)
				mergeLinks(links, p.Status.Links)
				break // there is only one, except briefly
			}
		}
	}
	for address, l := range links {
		e.boolGauge("pollux_link_up", l.State == "good", address)
		if l.RTTUs > 0 {
			e.gauge("pollux_link_round_trip_seconds", l.RTTUs/1e6, address)
		}
	}
}

// mergeLinks merges a guest's links into all, keeping the worst values. Links of different guests differ only in the
// port.
func mergeLinks(all map[string]ipc.Link, of []ipc.Link) {
	for _, l := range of {
		host, _, err := net.SplitHostPort(l.Address)
		if err != nil {
			host = l.Address
		}
		o, known := all[host]
		if !known || o.State == "good" && l.State != "good" {
			o.State = l.State
		}
		o.RTTUs = max(o.RTTUs, l.RTTUs)
		all[host] = o
	}
}

func (e *exposition) process(guest string, s *ipc.Status) {
	e.counter("pollux_guest_epochs_total", float64(s.Epochs), guest)
	e.counter("pollux_guest_dirty_bytes_total", float64(s.DirtyBytes), guest)
	e.counter("pollux_guest_stream_bytes_total", float64(s.WireBytes), guest)
	e.counter("pollux_guest_delta_cache_misses_total", float64(s.Sent.CacheMisses), guest)
	e.counter("pollux_guest_frames_total", float64(s.FramesReleased), guest)
	e.counter("pollux_guest_healed_pages_total", float64(s.Heals), guest)
	if l := s.Lockstep; l != nil {
		e.boolGauge("pollux_guest_lockstep", l.State == ipc.InLockstep, guest)
		e.counter("pollux_guest_lockstep_answers_total", float64(l.Agreed), guest, "agreed")
		e.counter("pollux_guest_lockstep_answers_total", float64(l.Differences), guest, "different")
		e.counter("pollux_guest_lockstep_answers_total", float64(l.Late), guest, "late")
		e.gauge("pollux_guest_lockstep_saved_seconds", l.SavedSeconds, guest)
	}
	for name, metric := range map[string]string{ipc.HistogramPause: "pollux_guest_pause_seconds", ipc.HistogramLatency: "pollux_guest_added_latency_seconds"} {
		if h, has := s.Histograms[name]; has { // before level 2, not every process reports them
			e.histogram(metric, h, guest)
		}
	}
}

func (e *exposition) histogram(name string, h ipc.Histogram, labels ...string) {
	total, sum := uint64(0), h.SumUs/1e6
	out := &dto.Histogram{SampleSum: &sum}
	for i, bound := range ipc.HistogramBounds() {
		total += h.Counts[i]
		upTo, end := total, bound.Seconds()
		out.Bucket = append(out.Bucket, &dto.Bucket{CumulativeCount: &upTo, UpperBound: &end})
	}
	total = h.Total()
	out.SampleCount = &total
	e.add(name, labels...).Histogram = out
}

func (e *exposition) certificate(c peers.Certificate) {
	for name, end := range map[string]time.Time{"member": c.NotAfter, "ca": c.CA.NotAfter} {
		if !end.IsZero() {
			e.gauge("pollux_certificate_end_timestamp_seconds", float64(end.Unix()), name)
		}
	}
}

func (e *exposition) failovers(t collector.Failovers) {
	e.histogram("pollux_takeover_seconds", t.Losses, "loss")
	e.histogram("pollux_takeover_seconds", t.Switchovers, "switchover")
}
