package collector

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/metrics/timeseries"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func guest(name string) raftstate.Assignment {
	return raftstate.Assignment{Guest: name, Created: 3, Spec: raftstate.Spec{CPUs: 4}}
}

// member is a recorder that is alone, with its clock in seconds.
func member(t testing.TB, name string) (*Recorder, *float64) {
	r, now := New(Deps{
		Name: name, Dir: filepath.Join(t.TempDir(), "load"), Log: zap.NewNop(), MinInterval: 5 * time.Second, Others: func() []string { return nil },
		Guest: func(name string) (raftstate.Assignment, bool) { return guest(name), name != "deleted" },
	}), new(0.0)
	r.now = func() timeseries.Time { return timeseries.Time{Wall: 1_800_000_000 + *now, Steady: *now} }
	return r, now
}

// hostReport returns the report of a host with one process of db, after both have had a constant load for some seconds.
func hostReport(host string, role ipc.Role, seconds int64) peers.HostInfo {
	n := uint64(seconds)
	s := ipc.Status{
		Role:   role,
		Epochs: 20 * n, DirtyBytes: 2000 * n, WireBytes: 200 * n, Histograms: map[string]ipc.Histogram{},
		Balloon: &ipc.Balloon{Total: 900, Free: 10, Available: 600},
		Traffic: &ipc.Traffic{DiskRead: n, DiskWritten: 2 * n, NetReceived: 3 * n, NetSent: 4 * n},
	}
	var pause ipc.Histogram
	for range n {
		pause.Add(300 * time.Microsecond)
	}
	s.Histograms[ipc.HistogramPause] = pause
	usage := &hostinfo.Usage{AllMs: 1500 * seconds, GuestMs: 1000 * seconds, MemoryBytes: 1000}
	if role != ipc.RolePrimary {
		usage = &hostinfo.Usage{AllMs: 100 * seconds, MemoryBytes: 800}
	}
	return peers.HostInfo{
		Name: host,
		Load: &hostinfo.Load{
			AtMs: 1000 * seconds, CPUs: 8, BusyMs: 7200 * seconds, AllMs: 8000 * seconds, GuestsMs: usage.GuestMs, OverheadMs: usage.AllMs - usage.GuestMs, WaitMs: new(50 * seconds),
			MemoryBytes: 9000, AvailableBytes: 7000, Disk: &hostinfo.Bytes{In: 5 * n, Out: 6 * n}, Net: &hostinfo.Bytes{In: 7 * n, Out: 8 * n},
		},
		Processes: []peers.ProcessInfo{{Guest: "db", ProcessID: raftstate.ProcessID{Host: host, Incarnation: 1}, Status: &s, Usage: usage}, {Guest: "new"}, {Guest: "deleted", Status: &s}},
	}
}

// has checks the lines of a series: each has its value where the shape has an x, and is not known elsewhere, like those that have none.
func has(t *testing.T, s timeseries.Series, shape string, want map[string]float64) {
	t.Helper()
	for name := range want {
		if len(s.Values[name]) != len(shape) {
			t.Errorf("%s has %d values", name, len(s.Values[name]))
		}
	}
	for name, values := range s.Values {
		for i, got := range values {
			v, known := want[name]
			if !known || shape[i] != 'x' {
				v = -1
			}
			if math.Abs(got-v) > math.Abs(v)/500 {
				t.Errorf("%s: %v, want %v as %s", name, values, want[name], shape)
				break
			}
		}
	}
}

var (
	ofGuest = map[string]float64{
		"epochs_per_second": 20, "pause_ms": 0.3, "dirty_bytes_per_second": 2000, "stream_bytes_per_second": 200, "cpu_ratio": 0.25, "cpu_peak_ratio": 0.25,
		"guest_cores": 1, "overhead_cores": 0.5, "replica_cores": 0.1, "memory_bytes": 1000, "memory_in_guest_bytes": 300, "replica_memory_bytes": 800,
		"disk_read_bytes_per_second": 1, "disk_written_bytes_per_second": 2, "net_received_bytes_per_second": 3, "net_sent_bytes_per_second": 4,
	}
	ofReplicasHost = map[string]float64{
		"cpu_ratio": 0.9, "cpu_peak_ratio": 0.9, "cpu_wait_ratio": 0.05, "cpus": 8, "guest_cores": 0, "overhead_cores": 0.1,
		"memory_bytes": 2000, "memory_total_bytes": 9000, "replica_memory_bytes": 800,
		"disk_read_bytes_per_second": 5, "disk_written_bytes_per_second": 6, "net_received_bytes_per_second": 7, "net_sent_bytes_per_second": 8,
	}
)

// feedReports feeds a recorder some seconds of reports about db on a, with its replica on b.
func feedReports(r *Recorder, now *float64, from, to int64) {
	for i := from; i <= to; i++ {
		*now = float64(i)
		r.Record(hostReport("a", ipc.RolePrimary, i))
		r.Record(hostReport("b", ipc.RoleReplica, i))
	}
}

// Each counter becomes its line, and after a switchover the lines go on.
func TestGuestMovesToItsOtherHost(t *testing.T) {
	r, now := member(t, "w")
	feedReports(r, now, 0, 20)
	has(t, r.OfHost(t.Context(), "b", 20*time.Second), "xx", ofReplicasHost)
	for i := int64(30); i <= 50; i++ {
		*now = float64(i)
		r.Record(hostReport("a", ipc.RoleReplica, i))
		r.Record(hostReport("b", ipc.RolePrimary, i-29))
	}
	has(t, r.OfGuest(t.Context(), guest("db"), time.Minute), ".xx.xx", ofGuest)
	if g := r.Load([]string{"a", "b"}, 0).Guests; len(g) != 1 || g[0].Cores != 1.6 || fmt.Sprint(g[0].Hosts, g[0].Replicas) != "[b] [a]" {
		t.Errorf("now: %+v", g)
	}
}

// What a host of the released version does not report is unknown, rather than zero.
func TestAHostOfAnEarlierVersion(t *testing.T) {
	r, now := member(t, "w")
	for i := range int64(21) {
		*now = float64(i)
		old := hostReport("a", ipc.RolePrimary, i)
		p := &old.Processes[0]
		old.Load, p.Usage, p.Status.Traffic, p.Status.Histograms, p.Status.Balloon = nil, nil, nil, nil, nil
		r.Record(old)
	}
	has(t, r.OfGuest(t.Context(), guest("db"), 20*time.Second), "xx", map[string]float64{"epochs_per_second": 20, "dirty_bytes_per_second": 2000, "stream_bytes_per_second": 200})
	has(t, r.OfHost(t.Context(), "a", 20*time.Second), "xx", nil)
}

// A member that was away has the plots of one that was there, whatever a third one does.
func TestOthersFillTheGaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, clock := member(t, "w")
		feedReports(w, clock, 10, 40)
		r, now := member(t, "c")
		feedReports(r, now, 30, 50)
		r.p.Others = func() []string { return []string{"silent", "released", "w"} }
		r.p.Ask = func(ctx context.Context, member, _ string, in, out any) error {
			switch member {
			case "silent":
				<-ctx.Done()
				return ctx.Err()
			case "released":
				return errors.New("no such call")
			}
			body, _ := json.Marshal(in)
			answer, err := w.Answer(ctx, pki.Peer{}, body)
			body, _ = json.Marshal(answer)
			return errors.Join(err, json.Unmarshal(body, out))
		}
		has(t, r.OfGuest(t.Context(), guest("db"), 50*time.Second), ".xxxx", ofGuest)
	})
}

// Recording a host's report does not wait for a reader, and loses nothing by that.
func TestTakeWaitsForNoReader(t *testing.T) {
	r, now := member(t, "a")
	feedReports(r, now, 0, 5)
	r.mu.Lock()
	feedReports(r, now, 6, 24)
	r.mu.Unlock()
	feedReports(r, now, 25, 30)
	has(t, r.OfGuest(t.Context(), guest("db"), 30*time.Second), "xxx", ofGuest)
}

// keep runs Keep in a bubble until the result is called.
func keep(t *testing.T, r *Recorder) (end func()) {
	ctx, cancel := context.WithCancel(t.Context())
	over := make(chan struct{})
	go func() {
		defer close(over)
		r.Persist(ctx)
	}()
	synctest.Wait()
	return func() {
		cancel()
		<-over
	}
}

func TestHistoryOutlivesItsDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, now := member(t, "w")
		next := func(last time.Duration) timeseries.Series { // reads what is on the disk now
			n, clock := member(t, "w")
			n.p.Dir, *clock = r.p.Dir, *now
			defer keep(t, n)()
			return n.OfGuest(t.Context(), guest("db"), last)
		}
		later := func() {
			time.Sleep(saveInterval)
			synctest.Wait()
		}
		if err := os.WriteFile(r.p.Dir, nil, 0o600); err != nil { // no directory can be made
			t.Fatal(err)
		}
		end := keep(t, r)
		feedReports(r, now, 0, 20)
		later()
		os.Remove(r.p.Dir)
		has(t, next(20*time.Second), "..", ofGuest)
		later()
		has(t, next(20*time.Second), "xx", ofGuest) // as after a crash
		feedReports(r, now, 21, 40)
		end()
		has(t, next(40*time.Second), "xxxx", ofGuest)

		// A damaged file costs what it had, and what a crash has left goes.
		hour, _ := filepath.Glob(filepath.Join(r.p.Dir, "hour.*"))
		left := filepath.Join(r.p.Dir, ".day.01123")
		if err := errors.Join(os.Truncate(hour[0], 40), os.WriteFile(left, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		has(t, next(40*time.Second), "....", ofGuest)
		if day := 24 * time.Hour; !reflect.DeepEqual(next(day), r.OfGuest(t.Context(), guest("db"), day)) {
			t.Error("the day is lost with the hour")
		}
		if _, err := os.Stat(left); err == nil {
			t.Error("the leftover stays")
		}
	})
}

// While nothing else polls the hosts, the recorder does, and it warns about its own host.
func TestABusyHostWarns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := member(t, "a")
		begun := time.Now()
		r.now = func() timeseries.Time {
			return timeseries.Time{Wall: float64(time.Now().Unix()), Steady: time.Since(begun).Seconds()}
		}
		r.p.Poll = func(context.Context) { r.Record(hostReport("a", ipc.RolePrimary, int64(r.now().Steady))) }
		go r.Run(t.Context())
		if time.Sleep(5 * time.Minute); len(r.Busy()) > 0 {
			t.Errorf("after 5 minutes: %v", r.Busy())
		}
		time.Sleep(11 * time.Minute)
		const want = "[{host-busy use of processors its CPUs were 90 % busy in the last 15 minutes (the host's own processes 71 %, db 19 %): this slows guests down and would delay a failover}]"
		if got := fmt.Sprint(r.Busy()); got != want {
			t.Error(got)
		}
	})
}

// BenchmarkTake is what one reading of 300 guests costs a member, with their replicas.
func BenchmarkTake(b *testing.B) {
	r, now := member(b, "w")
	hosts := []peers.HostInfo{hostReport("a", ipc.RolePrimary, 1), hostReport("b", ipc.RoleReplica, 1)}
	for i := range hosts {
		p := hosts[i].Processes[0]
		hosts[i].Processes = nil
		for n := range 300 {
			p.Guest = fmt.Sprint("guest-", n)
			hosts[i].Processes = append(hosts[i].Processes, p)
		}
	}
	for b.Loop() {
		*now += 5
		for _, h := range hosts {
			h.Load.AtMs += 5000
			r.Record(h)
		}
	}
}

// Each failover counts once for as long as its process lives. Failovers from before the daemon started don't count.
func TestFailovers(t *testing.T) {
	r, now := member(t, "b")
	*now = 60
	const young, old = 10, 1000 // s
	report := func(host string, incarnation raftstate.Incarnation, age float64, term raftstate.Term, detect, activate float64) {
		s := ipc.Status{Role: ipc.RolePrimary, Term: term, TimingsUs: map[string]ipc.Summary{}}
		for phase, us := range map[string]float64{"detect": detect, "decide": detect / 10, "activate": activate} {
			if us > 0 {
				s.TimingsUs[phase] = ipc.Summary{Max: us, Samples: 1}
			}
		}
		p := peers.ProcessInfo{Guest: "db", ProcessID: raftstate.ProcessID{Host: host, Incarnation: incarnation}, Status: &s, AgeSeconds: age}
		if term == 0 { // it has reported nothing yet
			p.Status = nil
		}
		r.Record(peers.HostInfo{Name: host, Processes: []peers.ProcessInfo{p}})
	}
	check := func(what string, losses, switchovers uint64) {
		t.Helper()
		if got := r.Failovers(); got.Losses.Total() != losses || got.Switchovers.Total() != switchovers {
			t.Errorf("%s: %+v", what, got)
		}
	}
	report("b", 1, old, 0, 0, 0)
	report("b", 1, old, 4, 50_000, 1000)
	check("one of before", 0, 0)
	report("b", 1, old, 5, 50_000, 1000)
	check("its guest is protected again", 0, 0)
	report("b", 2, young, 5, 0, 0)
	check("a cold start", 0, 0)
	report("a", 3, young, 6, 50_000, 1000)
	check("one of another host", 0, 0)
	for term := range raftstate.Term(3) {
		report("b", 4, young, 7+term, 50_000, 1000)
	}
	check("a loss, and a new replica", 1, 0)
	if us := r.Failovers().Losses.SumUs; us != 56_000 {
		t.Errorf("it took %v µs", us)
	}
	report("b", 4, young, 10, 0, 0)
	check("it becomes the replica", 1, 0)
	report("b", 4, young, 11, 0, 2000)
	check("a switchover to the same process", 1, 1)
	report("b", 5, old, 12, 0, 0)
	report("b", 5, old, 13, 60_000, 1000)
	check("an old replica takes over", 2, 1)
}
