package api

import (
	"cmp"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/metrics/collector"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/notify"
	"github.com/pollux-ha/pollux/server/overview"
	blocks "github.com/pollux-ha/pollux/tests/manual/generated"
)

// crowd is a cluster in which a number of guests run on the member that answers. Every metric has a value for it.
func crowd(guests int) view {
	percent := 25.0
	v := view{&overview.View{ClusterView: &clusterview.ClusterView{}}, &console.ClusterStatus{
		Host: "a", Role: "host", Version: "1.2", Cluster: "c", Leader: "w", RaftTerm: 7, RaftIndex: 1e6, Quorum: console.Quorum{Voters: 3, Reachable: 2, Healthy: true},
		Members: []console.Member{
			{Name: "a", Role: "host", State: "alive", FileSystems: []hostinfo.FileSystem{{Path: `/srv/"new"\disk`, TotalBytes: 100, FreeBytes: 40}}},
			{Name: "w", Role: "witness", State: "gone"},
		},
	}}
	v.Sites = []site.Status{{Settings: site.Settings{Name: "north", From: &site.From{}}, Copies: []site.Copy{{Guest: "lab", Time: time.Unix(3000, 0), Overdue: true,
		Standby: &site.Standby{ID: "1", Time: time.Unix(4000, 0), Problem: "no bridge"}}}}}
	v.Forecast = &console.Forecast{Hosts: []console.HostLoss{{Host: "a", MemoryBytes: 64, TakenBytes: 48, Bare: []string{"db"}, Fixed: []string{"lab"}, MissingBytes: 16}, {Host: "b", Away: true}}}
	v.Alarms = []alarms.Alarm{{Code: "guest-down", Severity: alarms.Critical, Guest: "db"}, {Code: "guest-down", Severity: alarms.Critical, Guest: "db"}}
	v.Readiness = readiness.Cluster{Losses: []readiness.Loss{{Member: "a"}, {Member: "w", Harmless: true}}}
	var pause ipc.Histogram
	pause.Add(300 * time.Microsecond)
	pause.Add(time.Minute)
	for i := range guests {
		name := fmt.Sprintf("guest-%d", i)
		s := &ipc.Status{
			Role:   ipc.RolePrimary,
			Epochs: 12, DirtyBytes: 4096, WireBytes: 100, FramesReleased: 3,
			Lockstep:   &ipc.Lockstep{State: ipc.InLockstep, Agreed: 9, SavedSeconds: 0.5},
			Links:      []ipc.Link{{Address: fmt.Sprintf("10.0.0.2:%d", 7000+i), State: "good", RTTUs: 150}},
			Histograms: map[string]ipc.Histogram{ipc.HistogramPause: pause, ipc.HistogramLatency: pause},
		}
		v.status.Guests = append(v.status.Guests, console.Guest{Name: name, State: "protected", Desired: raftstate.DesiredRunning, Processes: []console.Process{{Host: "a", Status: s}, {Host: "b", Status: s}}})
		v.status.Guests[i].Backups = &console.Backups{Last: &backupplan.Backup{At: time.Unix(1000, 0), Bytes: 4096, Seconds: 2.5}, Deadline: time.Unix(2000, 0)}
		v.status.Guests[i].SnapshotSchedule = &console.SnapshotSchedule{Last: time.Unix(3000, 0)}
		s.Export = &ipc.Export{KeptBytes: 1, RoomBytes: 4}
		v.status.Guests[i].Snapshots = []console.Snapshot{{Host: "b", Bytes: 100}, {Host: "b", Bytes: 23}}
		v.status.Guests[i].DiskJobs = []console.DiskJob{{Kind: "clone", Bytes: 1, OfBytes: 2}}
		v.status.Guests[i].Drill = &drill.Status{Record: drill.Record{Last: &drill.Result{State: drill.Failed, Comparison: &ipc.Comparison{Outcome: ipc.Different, Seconds: 1.5, Answers: 7, Bytes: 90}}, Passed: time.Unix(3000, 0), AnswerSeconds: 0.5}}
		v.Readiness.Guests = append(v.Readiness.Guests, readiness.Guest{Name: name, Ready: true, Percent: &percent})
	}
	return v
}

func expose(t testing.TB, v view) string {
	t.Helper()
	e := newExposition()
	e.cluster(v)
	e.member(v.status)
	end := pki.Expiry{NotAfter: time.Unix(1_900_000_000, 0)}
	e.certificate(peers.Certificate{Expiry: end, CA: end})
	e.collectors(map[string]notify.Progress{"siem": {Waiting: 7, Since: time.Unix(100, 0)}}, time.Unix(160, 0))
	e.sealed(console.Seals{Logs: []console.SealedLog{{Member: "b", Kind: "events", Records: 3}, {Member: "b", Kind: "events", Current: true, Records: 9, Cosigned: 8}}})
	failover := func(guest string, at int64) []incident.Effect {
		return []incident.Effect{{Guest: guest, Outcome: incident.Continued, At: time.Unix(at, 0)}}
	}
	e.incidents([]console.Incident{
		{Host: "a", Cause: incident.Process, Effects: failover("guest-0", 500)}, {Host: "a", Cause: incident.Process, Effects: failover("guest-0", 400)},
		{Host: "a", Cause: incident.Process, Effects: failover("guest-1", 300), Acknowledged: &alarms.Acknowledgement{}},
	}, v.status.Guests)
	e.failovers(collector.Failovers{})
	e.month([]console.Coverage{{Guest: "guest-0", UnprotectedSeconds: 90, DownSeconds: 5, MaxSeconds: 600}, {Guest: "guest-1"}})
	w := httptest.NewRecorder()
	promhttp.HandlerFor(prometheus.GathererFunc(e.gather), promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	if w.Code != 200 {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	return w.Body.String()
}

func TestMetrics(t *testing.T) {
	text := expose(t, crowd(2))
	for _, line := range []string{
		`pollux_guest_state{guest="guest-0",state="protected"} 1`,
		`pollux_guest_ready{guest="guest-1"} 1`,
		`pollux_guest_filled_ratio{guest="guest-1"} 0.25`,
		`pollux_guest_backup_timestamp_seconds{guest="guest-1"} 1000`,
		`pollux_guest_snapshot_scheduled_timestamp_seconds{guest="guest-1"} 3000`,
		`pollux_guest_snapshot_bytes{guest="guest-1",host="b"} 123`,
		`pollux_guest_disk_job_ratio{guest="guest-1",kind="clone"} 0.5`,
		`pollux_guest_backup_bytes{guest="guest-1"} 4096`,
		`pollux_site_copy_timestamp_seconds{site="north",direction="from",guest="lab"} 3000`,
		`pollux_site_copy_overdue{site="north",direction="from",guest="lab"} 1`,
		`pollux_site_standby_timestamp_seconds{site="north",direction="from",guest="lab"} 4000`,
		`pollux_site_standby_ready{site="north",direction="from",guest="lab"} 0`,
		`pollux_guest_backup_duration_seconds{guest="guest-1"} 2.5`,
		`pollux_guest_backup_deadline_timestamp_seconds{guest="guest-1"} 2000`,
		`pollux_guest_export_room_used_ratio{guest="guest-1"} 0.25`,
		`pollux_guest_drill_state{guest="guest-1",state="failed"} 1`,
		`pollux_guest_drill_passed_timestamp_seconds{guest="guest-1"} 3000`,
		`pollux_guest_drill_answer_seconds{guest="guest-1"} 0.5`,
		`pollux_guest_drill_same_seconds{guest="guest-1",outcome="different"} 1.5`,
		`pollux_guest_drill_same_answers{guest="guest-1",outcome="different"} 7`,
		`pollux_guest_drill_same_bytes{guest="guest-1",outcome="different"} 90`,
		`pollux_alarms{code="guest-down",severity="act",guest="db",host=""} 2`,
		`pollux_unacknowledged_incidents{severity="act",cause="process-exit",host="a"} 2`,
		`pollux_guest_failover_timestamp_seconds{guest="guest-0"} 500`,
		`pollux_guest_failover_timestamp_seconds{guest="guest-1"} 300`,
		`pollux_cluster_safe 0`,
		`pollux_reserve_enough 0`,
		`pollux_loss_bare_guests{host="a"} 2`,
		`pollux_loss_missing_bytes{host="a"} 16`,
		`pollux_host_guest_memory_limit_bytes{host="a"} 64`,
		`pollux_host_guest_memory_booked_bytes{host="a"} 48`,
		`pollux_member_alive{member="w",role="witness"} 0`,
		`pollux_file_system_free_bytes{path="/srv/\"new\"\\disk"} 40`,
		`pollux_certificate_end_timestamp_seconds{certificate="ca"} 1.9e+09`,
		`pollux_link_up{address="10.0.0.2"} 1`,
		`pollux_link_round_trip_seconds{address="10.0.0.2"} 0.00015`,
		`pollux_guest_epochs_total{guest="guest-0"} 12`,
		`pollux_guest_pause_seconds_bucket{guest="guest-0",le="0.00025"} 0`,
		`pollux_guest_pause_seconds_bucket{guest="guest-0",le="0.0005"} 1`,
		`pollux_guest_pause_seconds_bucket{guest="guest-0",le="+Inf"} 2`,
		`pollux_guest_pause_seconds_sum{guest="guest-0"} 60.0003`,
		`pollux_guest_month_unprotected_seconds{guest="guest-0"} 90`,
		`pollux_collector_waiting_events{collector="siem"} 7`,
		`pollux_collector_lag_seconds{collector="siem"} 60`,
		`pollux_log_records{member="b",log="events"} 9`,
		`pollux_log_cosigned_records{member="b",log="events"} 8`,
		`pollux_takeover_seconds_count{cause="loss"} 0`,
	} {
		if !strings.Contains(text, line+"\n") {
			t.Errorf("no %s", line)
		}
	}
	for _, m := range metricTable {
		if !strings.Contains(text, "# TYPE "+m.name+" "+strings.ToLower(m.kind.String())+"\n") {
			t.Errorf("%s is never exported", m.name)
		}
	}
	problems, err := promlint.New(strings.NewReader(text)).Lint()
	if err != nil || len(problems) > 0 {
		t.Errorf("%v %v", problems, err)
	}
	// Nothing that is there twice, or is no text, keeps Prometheus from reading the rest.
	v := crowd(1)
	odd := hostinfo.FileSystem{Path: "/srv/\xff", TotalBytes: 1}
	v.status.Members[0].FileSystems = []hostinfo.FileSystem{odd, odd}
	v.status.Guests = append(v.status.Guests, v.status.Guests...)
	text = expose(t, v)
	for _, line := range []string{"pollux_file_system_size_bytes{path=\"/srv/\ufffd\"} 1\n", `pollux_guest_epochs_total{guest="guest-0"} 12`, `pollux_guest_state{guest="guest-0",state="protected"} 1`} {
		if n := strings.Count(text, line); n != 1 {
			t.Errorf("%d times: %s", n, line)
		}
	}
	// A cluster without guests, and of which nothing is known yet, has metrics too.
	if text := expose(t, view{&overview.View{ClusterView: &clusterview.ClusterView{}}, &console.ClusterStatus{}}); !strings.Contains(text, "pollux_quorum_healthy 0\n") {
		t.Error(text)
	}
}

// docs/metrics.md has a row for each metric, in the order of the table.
func TestGeneratedMetrics(t *testing.T) {
	firstOf := map[string]string{"pollux_member_info": "member", "pollux_guest_epochs_total": "replication"}
	block, rows := "cluster", map[string]string{}
	for _, m := range metricTable {
		block = cmp.Or(firstOf[m.name], block)
		labels := strings.Join(m.labels, "`, `")
		if labels != "" {
			labels = "`" + labels + "` "
		}
		rows[block] += fmt.Sprintf("| `%s` | %s | %s| %s |\n", m.name, strings.ToLower(m.kind.String()), labels, strings.TrimSuffix(m.help, "."))
	}
	for block, text := range rows {
		blocks.Check(t, "../../docs/metrics.md", block, "| Metric | Type | Labels | Meaning |\n|---|---|---|---|\n"+text, *update)
	}
}

// 1,000 guests cost milliseconds.
func BenchmarkMetrics(b *testing.B) {
	v := crowd(1000)
	for b.Loop() {
		expose(b, v)
	}
}
