package peers

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
)

// busyHost runs the guests g and other, whose figures move all the time.
type busyHost struct {
	*Responder
	mu     sync.Mutex
	polls  uint64
	change func(*HostInfo)
}

func newBusyHost() *busyHost {
	h := &busyHost{change: func(*HostInfo) {}}
	h.Responder = NewResponder(func() HostInfo {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.polls++
		info := HostInfo{Name: "b", Wall: time.Now().UnixNano(), FreeBytes: new(h.polls), Notes: map[string]string{"other": "slow"}}
		for _, guest := range []string{"g", "other"} {
			info.Processes = append(info.Processes, ProcessInfo{Guest: guest, Address: "there", AgeSeconds: float64(h.polls), Status: &ipc.Status{
				Role:   ipc.RoleReplica,
				Epochs: h.polls, WireBytes: h.polls, Links: []ipc.Link{{RTTUs: float64(h.polls)}},
				TimingsUs: map[string]ipc.Summary{"ack": {Max: float64(h.polls)}},
			}})
		}
		h.change(&info)
		return info
	})
	return h
}

func (h *busyHost) ask(t *testing.T, q Query) (HostInfo, time.Duration) {
	body, _ := json.Marshal(q)
	begun := time.Now()
	answer, err := h.Answer(t.Context(), pki.Peer{}, body)
	if err != nil {
		t.Error(err)
	}
	return answer.(HostInfo), time.Since(begun)
}

func TestAHostReportsWhatItIsAsked(t *testing.T) {
	h := newBusyHost()
	if all, _ := h.ask(t, Query{}); all.Part != nil || len(all.Processes) != 2 || all.Processes[0].Status.TimingsUs == nil {
		t.Errorf("to the empty question of the released version: %+v", all)
	}
	if all, _ := h.ask(t, Query{Untimed: true}); all.Part != nil || all.Processes[1].Status.TimingsUs != nil || all.Processes[1].Status.Epochs == 0 {
		t.Errorf("without timings: %+v", all)
	}
	if part, _ := h.ask(t, Query{Part: true, Guests: []string{"g"}}); part.Part == nil || len(part.Processes) != 1 || part.Processes[0].Status.Epochs == 0 || len(part.Notes) > 0 {
		t.Errorf("about one guest: %+v", part)
	}
}

func TestAQuestionWaitsForNews(t *testing.T) {
	for what, c := range map[string]struct {
		change func(*HostInfo)
		news   bool
	}{
		"figures move":                 {func(*HostInfo) {}, false},
		"another guest's ends":         {func(h *HostInfo) { h.Processes = h.Processes[:1] }, false},
		"another guest has notes":      {func(h *HostInfo) { h.Notes["other"] = "no room" }, false},
		"its process ends":             {func(h *HostInfo) { h.Processes = h.Processes[1:] }, true},
		"it listens elsewhere":         {func(h *HostInfo) { h.Processes[0].Address = "here" }, true},
		"it has no space":              {func(h *HostInfo) { h.Processes[0].Status.NoRoom = "full" }, true},
		"it knows something":           {func(h *HostInfo) { h.Processes[0].Status.Facts = []ipc.Fact{{Kind: ipc.FactMedium}} }, true},
		"there is a note":              {func(h *HostInfo) { h.Notes["g"] = "no bridge" }, true},
		"it was forced off on request": {func(h *HostInfo) { h.Forced = map[string]string{"g": "deaf"} }, true},
		"its NIC is silent":            {func(h *HostInfo) { h.NICs = map[string][]diagnosis.NIC{"g": {{Reason: "off"}}} }, true},
		"a network is lost":            {func(h *HostInfo) { h.Networks = map[string]diagnosis.Network{"lan": {State: fencing.Lost}} }, true},
		"the host shuts down":          {func(h *HostInfo) { h.ShuttingDown = true }, true},
		"its Raft log is full":         {func(h *HostInfo) { h.LogFull = true }, true},
	} {
		for wait, within := range map[time.Duration]time.Duration{normalWait: normalWait / 2, urgentWait: urgentSampleInterval} {
			synctest.Test(t, func(t *testing.T) {
				h, q := newBusyHost(), Query{Part: true, Guests: []string{"g"}, Wait: wait}
				first, took := h.ask(t, q)
				if took != 0 || len(first.Processes) != 1 {
					t.Fatalf("the first answer, after %v: %+v", took, first)
				}
				h.change, q.Known = c.change, first.Part.Version
				next, took := h.ask(t, q)
				switch news := next.Part.Version != q.Known; {
				case news != c.news:
					t.Errorf("%s: that is news: %v", what, news)
				case news && took > within:
					t.Errorf("%s: reported after %v, want %v", what, took, within)
				case !news && (took > wait || took < wait/2 || next.Processes != nil):
					t.Errorf("%s: a sign of life after %v of %v: %+v", what, took, wait, next)
				case next.Part.After != took:
					t.Errorf("%s: it happened after %v, and is reported as after %v", what, took, next.Part.After)
				}
			})
		}
	}
}

func TestAHostPollsOnceForAllWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, q := newBusyHost(), Query{Part: true, Guests: []string{"g"}, Wait: normalWait}
		first, _ := h.ask(t, q)
		q.Known = first.Part.Version
		var all sync.WaitGroup
		for range 50 {
			all.Go(func() { h.ask(t, q) })
		}
		if all.Wait(); h.polls != 3 {
			t.Errorf("%d polls", h.polls)
		}
	})
}

func TestInterests(t *testing.T) {
	on := func(host string) raftstate.ProcessID { return raftstate.ProcessID{Host: host, Incarnation: 1} }
	for what, c := range map[string]struct {
		raftstate.Assignment
		want string // by host: whom it follows, and ! where that is urgent
	}{
		"protected":           {raftstate.Assignment{Mode: raftstate.Protected, Primary: on("a"), Replica: on("b")}, "a:[b] b:[a] c:[] "},
		"its replica is gone": {raftstate.Assignment{Mode: raftstate.Protected, Primary: on("a"), Replica: on("b"), Gone: []raftstate.ProcessID{on("b")}}, "a:[b c] b:[a c] c:[a b] "},
		"solo":                {raftstate.Assignment{Mode: raftstate.Solo, Primary: on("a")}, "a:[b! c!] b:[a c] c:[a b] "},
		"about to start":      {raftstate.Assignment{Mode: raftstate.Stopped, Desired: raftstate.DesiredRunning}, "a:[b c] b:[a c] c:[a b] "},
		"stopped":             {raftstate.Assignment{Mode: raftstate.Stopped, Desired: raftstate.DesiredStopped}, "a:[] b:[] c:[] "},
	} {
		c.Spec.Hosts = []string{"a", "b", "c"}
		got := ""
		for _, self := range c.Spec.Hosts {
			all := interests(self, slices.Values([]*raftstate.Assignment{&c.Assignment}))
			names := slices.Sorted(maps.Keys(all))
			for i, name := range names {
				if all[name].urgent {
					names[i] += "!"
				}
			}
			got += fmt.Sprint(self, ":", names, " ")
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", what, got, c.want)
		}
	}
}

// If a host reports nothing about a guest that it was not asked about, that does not mean that the guest's process has
// ended.
func TestAPartialReportCoversOnlyItsGuests(t *testing.T) {
	onA, onB := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 2}
	h, now := newReportCache(), time.Now()
	is := func(guest, want string) {
		t.Helper()
		a := raftstate.Assignment{Guest: guest, Mode: raftstate.Protected, Primary: onA, Replica: onB, Desired: raftstate.DesiredRunning, Spec: raftstate.Spec{Hosts: []string{"a", "b"}}}
		voters := []string{"a", "b", "w"}
		if got := health.Evaluate(health.Facts{Guest: a, Hosts: h.hosts(a, voters, now), Voters: voters}); got.State != want {
			t.Errorf("%s is %s (%s), want %s", guest, got.State, got.Detail, want)
		}
	}
	both := func(p raftstate.ProcessID) HostInfo {
		return HostInfo{Name: p.Host, Processes: []ProcessInfo{{Guest: "g", ProcessID: p}, {Guest: "other", ProcessID: p}}}
	}
	h.store(both(onA), now)
	h.store(both(onB), now)
	h.storePartial(HostInfo{Name: "w"}, nil, now)
	h.storePartial(HostInfo{Name: "b"}, []string{"g"}, now.Add(time.Second))
	is("g", health.Unprotected)
	is("other", health.Protected)
	h.store(both(onB), now.Add(2*time.Second))
	h.storePartial(HostInfo{Name: "b"}, []string{"g"}, now.Add(time.Second)) // it comes late
	is("g", health.Protected)

	if h.forget(now.Add(time.Minute)); len(h.partial) > 0 || len(h.full["b"].processes) > 0 || !h.respondedSince("b", now) {
		t.Errorf("after everything but the report time was forgotten: %+v", h)
	}
}

// Members of all versions test a way with such a question.
func TestAQuestionThatOnlyFillsPackets(t *testing.T) {
	teller := NewResponder(func() HostInfo { return HostInfo{Name: "a"} })
	if answer, err := teller.Answer(t.Context(), pki.Peer{}, []byte(`"----"`)); err != nil || answer.(HostInfo).Name != "a" {
		t.Errorf("%+v, %v", answer, err)
	}
}
