package peers

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
)

// A member that restarts, or answers late, is no loss; one that stays away is.
func TestAShortSilenceIsNoLoss(t *testing.T) {
	onA, onB := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 2}
	g := raftstate.Assignment{
		Guest: "g", Term: 3, Mode: raftstate.Protected, Primary: onA, Replica: onB, Desired: raftstate.DesiredRunning,
		Spec: raftstate.Spec{Hosts: []string{"a", "b"}, Nets: []raftstate.NetSpec{{Bridge: "lan"}}},
	}
	h, now, timeout := newReportCache(), time.Now(), 10*time.Second
	report := func(after time.Duration, host string, ps ...ProcessInfo) {
		h.store(HostInfo{Name: host, Processes: ps, Networks: map[string]diagnosis.Network{"lan": {State: fencing.Works}}}, now.Add(after))
	}
	is := func(after time.Duration, want string) {
		t.Helper()
		f := health.Facts{Guest: g, Hosts: h.hosts(g, []string{"a", "b", "w"}, now.Add(after-timeout)), Voters: []string{"a", "b", "w"}}
		if got := health.Evaluate(f); got.State != want {
			t.Errorf("after %v: %s (%s), want %s", after, got.State, got.Detail, want)
		}
	}
	h.changed(g, true, now)
	if !h.anyRuns() {
		t.Error("no guest runs")
	}
	for _, host := range []string{"a", "b", "w"} {
		report(time.Second, host, ProcessInfo{Guest: "g", ProcessID: onA}, ProcessInfo{Guest: "g", ProcessID: onB})
	}
	is(2*time.Second, health.Protected)
	for s := range 19 {
		report(time.Duration(s+2)*time.Second, "a", ProcessInfo{Guest: "g", ProcessID: onA})
		report(time.Duration(s+2)*time.Second, "w")
	}
	is(10*time.Second, health.Protected)
	is(12*time.Second, health.Unprotected) // b has been silent for 11 s
	report(13*time.Second, "b", ProcessInfo{Guest: "g", ProcessID: onB})
	is(14*time.Second, health.Protected)

	// A replica may be younger than the last report of its host, which is not taken to mean that it has ended.
	g.Term, g.Replica.Incarnation = 5, 3
	h.changed(g, true, now.Add(14*time.Second))
	is(15*time.Second, health.Protected)
	report(15*time.Second, "b")
	is(16*time.Second, health.Unprotected)
	report(16*time.Second, "b", ProcessInfo{Guest: "g", ProcessID: g.Replica})
	is(17*time.Second, health.Protected)

	// An older word that arrives late changes nothing.
	report(15*time.Second, "b")
	is(17*time.Second, health.Protected)

	h.store(HostInfo{Name: "b", Processes: []ProcessInfo{{Guest: "g", ProcessID: g.Replica}}, Networks: map[string]diagnosis.Network{"lan": {Bridge: "br0", State: fencing.Lost, Reason: "no carrier"}}}, now.Add(18*time.Second))
	is(18*time.Second, health.Unprotected)

	infoB := HostInfo{Name: "b", Processes: []ProcessInfo{{Guest: "g", ProcessID: g.Replica}}}
	for i, c := range []diagnosis.NIC{{Network: "lan", Reason: "its tap is switched off"}, {Network: "lan", Warning: "it may be soon"}} {
		infoB.NICs = map[string][]diagnosis.NIC{"g": {c}, "other": {{Network: "lan", Reason: "gone"}}}
		h.store(infoB, now.Add(time.Duration(19+i)*time.Second))
		is(time.Duration(19+i)*time.Second, []string{health.Unprotected, health.Protected}[i])
	}

	h.store(HostInfo{Name: "b", Processes: []ProcessInfo{{Guest: "g", ProcessID: g.Replica}}, ShuttingDown: true}, now.Add(21*time.Second))
	is(21*time.Second, health.Unprotected)

	h.changed(g, false, now)
	if h.anyRuns() {
		t.Error("a guest that was deleted runs")
	}
}

// What keeps a replica from its host is reported with its start time, which a member of the previous version omits. A
// member counts as silent since its last answer.
func TestSinceWhen(t *testing.T) {
	now := time.Now()
	began := ipc.At(now.Add(-time.Hour))
	onA := raftstate.ProcessID{Host: "a", Incarnation: 1}
	g := raftstate.Assignment{Guest: "g", Term: 3, Mode: raftstate.Solo, Primary: onA, Desired: raftstate.DesiredRunning, Spec: raftstate.Spec{Hosts: []string{"a", "b", "c", "d"}}}
	h := newReportCache()
	h.store(HostInfo{Name: "a", Processes: []ProcessInfo{{Guest: "g", ProcessID: onA}}}, now)
	h.store(HostInfo{Name: "b", Notes: map[string]string{"g": "no kernel"}, NotesSince: map[string]ipc.Timestamp{"g": began}}, now)
	h.store(HostInfo{Name: "c", Notes: map[string]string{"g": "no bridge"}}, now)
	h.store(HostInfo{Name: "d"}, now.Add(-time.Minute))
	since := now.Add(-time.Second)
	got := health.Evaluate(health.Facts{Guest: g, Hosts: h.hosts(g, nil, since), Silent: h.silent(since), Voters: []string{"a", "b", "c"}})
	want := []ipc.Timestamp{began, {}, ipc.At(now.Add(-time.Minute))}
	if len(got.Reasons) != len(want) {
		t.Fatalf("%+v", got)
	}
	for i, r := range got.Reasons {
		if !r.Since.Equal(want[i].Time) {
			t.Errorf("%s: since %v, want %v", r.Text, r.Since, want[i])
		}
	}
}

// A host that has reported for a while that it can't hold a copy is skipped, but not one that has only just failed to
// start.
func TestAHostThatCantHoldACopy(t *testing.T) {
	now, timeout := time.Now(), 10*time.Second
	for name, c := range map[string]struct {
		info HostInfo
		want string
	}{
		"it reports nothing":                 {HostInfo{}, ""},
		"it has no bridge":                   {HostInfo{Notes: map[string]string{"g": "no bridge"}, NotesSince: map[string]ipc.Timestamp{"g": ipc.At(now.Add(-time.Minute))}}, "no bridge"},
		"only just now":                      {HostInfo{Notes: map[string]string{"g": "no bridge"}, NotesSince: map[string]ipc.Timestamp{"g": ipc.At(now.Add(-time.Second))}}, ""},
		"an earlier version reports no time": {HostInfo{Notes: map[string]string{"g": "no bridge"}}, ""},
		"that is about another guest":        {HostInfo{Notes: map[string]string{"h": "no bridge"}, NotesSince: map[string]ipc.Timestamp{"h": ipc.At(now.Add(-time.Minute))}}, ""},
		"its process waits for space":        {HostInfo{Processes: []ProcessInfo{{Guest: "g", Status: &ipc.Status{NoRoom: "full"}}}}, "full"},
		"its process is well": {HostInfo{
			Processes: []ProcessInfo{{Guest: "g", Status: &ipc.Status{}}}, Notes: map[string]string{"g": "old"}, NotesSince: map[string]ipc.Timestamp{"g": ipc.At(now.Add(-time.Minute))},
		}, ""},
	} {
		c.info.Name, c.info.Wall = "b", now.UnixNano()
		h := newReportCache()
		h.store(c.info, now.Add(24*time.Hour)) // the clocks differ
		g := raftstate.Assignment{Guest: "g", Primary: raftstate.ProcessID{Host: "a", Incarnation: 1}}
		if got := h.unable(g, "b", timeout, now); got != c.want {
			t.Errorf("%s: %q", name, got)
		}
		if got := h.unable(g, "c", timeout, now); got != "" {
			t.Errorf("of a host that never reported: %q", got)
		}
	}
}

// A host that a guest's primary does not reach is passed over for long enough that another one can take the stream.
func TestAHostThatIsNotReached(t *testing.T) {
	now, timeout := time.Now(), 10*time.Second
	a1 := raftstate.ProcessID{Host: "a", Incarnation: 1}
	g, h := raftstate.Assignment{Guest: "g", Primary: a1}, newReportCache()
	after := func(d time.Duration, by raftstate.ProcessID, to, want string) {
		t.Helper()
		at := now.Add(d)
		fact := ipc.Fact{Kind: ipc.FactNoStream, Host: to, Text: "no route", Since: ipc.At(now)}
		h.store(HostInfo{Name: "a", Wall: at.UnixNano(), Processes: []ProcessInfo{{Guest: "g", ProcessID: by, Status: &ipc.Status{Facts: []ipc.Fact{fact}}}}}, at)
		if got := h.unable(g, "b", timeout, at); got != want {
			t.Errorf("after %v: %q", d, got)
		}
	}
	after(time.Second, a1, "b", "")
	after(11*time.Second, raftstate.ProcessID{Host: "a", Incarnation: 9}, "b", "") // an earlier primary
	after(12*time.Second, a1, "b", "no route")
	after(13*time.Second, a1, "c", "no route") // it calls another one
	after(70*time.Second, a1, "c", "no route")
	after(73*time.Second, a1, "c", "")
	if len(h.streamFailures) > 0 {
		t.Errorf("%v is remembered", h.streamFailures)
	}
}
