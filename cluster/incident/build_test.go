package incident

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/incident/evidence"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestHostFailure(t *testing.T) {
	s := newScene(t)
	lab, pacs, solo := s.guest("lab"), s.guest("pacs"), s.guest("solo")
	lab.Mirrored, lab.Spec.Mode, lab.Spec.RestartDelayMS = true, raftstate.Mirror, 120_000
	pacs.Primary, pacs.Replica = pacs.Replica, pacs.Primary
	solo.Mode, solo.Spec.Hosts = raftstate.Solo, []string{"a"}

	s.decide("pacs", raftstate.Command{Kind: raftstate.GoSolo})
	s.build(0)
	lost := []string{s.failOver("ehr"), solo.Primary.String()}
	s.log(audit.Event{Host: "b", Guest: "ehr", Kind: audit.Evidence, Detail: evidence.Survivor{
		Process: s.guest("ehr").Primary.String(), Term: 4, Mode: raftstate.Solo, DetectUS: new(int64(100_000)), DecideUS: new(int64(20_000)),
	}.Detail()})
	id := s.build(1)[0].ID
	s.gone("a")
	s.expect(s.build(1)[0], "Host a failed at 03:36. ehr continued on b after 0.12 s. pacs kept running on b without a replica. Nothing was lost. "+
		"Protection is not back yet for ehr, pacs.")
	now := Update(s.build(1), func(g string) GuestState { return GuestState{Assignment: *s.guest(g)} }, func(string) []string { return []string{"solo"} })[0]
	if !strings.HasPrefix(now.Impact, "solo went down with a.") || strings.Contains(now.Loss, "Nothing") || len(now.Pending) != 3 {
		t.Errorf("with a guest that had no replica: %+v", now)
	}

	s.wait(2 * time.Minute)
	s.failOver("lab")
	s.wait(3 * time.Hour)
	s.mark("a", "", Detail{Mark: MarkMeasurements, Lost: lost, Rebooted: true, Samples: []Sample{{At: now.At, MemoryPressure: 80}}})
	s.decide("solo", raftstate.Command{Kind: raftstate.Start})
	for _, guest := range []string{"ehr", "lab", "pacs"} {
		s.decide(guest, raftstate.Command{Kind: raftstate.Protect, Mirrored: guest != "pacs"})
	}
	if got := s.build(1)[0].Pending; !slices.Equal(got, []string{"ehr"}) {
		t.Errorf("pending while the memory of ehr is copied: %v", got)
	}
	s.decide("ehr", raftstate.Command{Kind: raftstate.Protect})
	i := s.build(1)[0]
	s.expect(i, "Host a failed at 03:36. solo restarted on a after an outage of up to 3h2m0s. lab restarted on b. ehr continued on b after 0.12 s. pacs kept running on b without a replica. "+
		"Data saved to disk was kept. lab, solo lost open connections and unsaved data in memory. Protection was restored at 06:38.")
	if i.ID != id || i.Cause != HostDown || !strings.Contains(i.Explanation, "memory pressure 80 %") || len(i.Measurements) != 1 {
		t.Errorf("after the host's return: %+v", i)
	}
	if only, _ := i.Only([]string{"ehr"}); only.Impact+only.Loss != "ehr continued on b after 0.12 s.Nothing was lost." {
		t.Errorf("for one guest: %+v", only)
	}
}

func TestPlannedOperations(t *testing.T) {
	s := newScene(t)
	s.decide("moved", raftstate.Command{Kind: raftstate.Switchover})
	s.decide("handed-over", raftstate.Command{Kind: raftstate.Surrender, Planned: true})
	s.decide("handed-over-at-level-4", raftstate.Command{Kind: raftstate.Surrender, ID: "x-h"})
	s.decide("restarted", raftstate.Command{Kind: raftstate.Stop})
	s.decide("restarted", raftstate.Command{Kind: raftstate.Start})
	s.guest("forced-off").Desired = raftstate.DesiredStopped
	s.failOver("forced-off")
	s.decide("replica-moves", raftstate.Command{Kind: raftstate.GoSolo})
	s.gone("b")
	if len(s.records) > 0 {
		t.Errorf("recorded %+v", s.records)
	}
	s.mark("a", "without-quorum", Detail{Mark: MarkShutdown, Process: s.guest("without-quorum").Primary.String()})
	s.decide("without-quorum", raftstate.Command{Kind: raftstate.Start})
	s.build(0)
}

func TestCauses(t *testing.T) {
	type clue func(s *scene, process string)
	marked := func(d Detail) clue {
		return func(s *scene, process string) {
			d.Process = process
			s.mark("a", "ehr", d)
		}
	}
	stalled := func(ms int64, ended time.Duration) clue {
		return func(s *scene, process string) {
			s.log(audit.Event{Host: "a", Guest: "ehr", Kind: audit.Evidence, Detail: evidence.Loser{Process: process, StallMS: &ms, StallEnded: s.now.Add(ended)}.Detail()})
		}
	}
	measured := func(sample Sample) clue {
		return func(s *scene, _ string) {
			sample.At = s.now.Add(SampleInterval)
			s.mark("a", "", Detail{Mark: MarkMeasurements, Samples: []Sample{sample}})
		}
	}
	gone := func(s *scene, _ string) { s.gone("a") }
	rebooted := func(s *scene, process string) {
		s.wait(time.Minute)
		s.mark("a", "", Detail{Mark: MarkMeasurements, Lost: []string{process}, Rebooted: true})
	}
	for name, c := range map[string]struct {
		clues []clue
		cause Cause
		text  string
	}{
		"no record":               {nil, Unknown, "unknown"},
		"silent host":             {[]clue{gone}, Unreachable, "unknown until it is back"},
		"power cut":               {[]clue{gone, rebooted}, HostDown, "rebooted without a shutdown"},
		"rebooted by the fence":   {[]clue{gone, marked(Detail{Mark: MarkFenced}), rebooted}, Unknown, "original cause is unknown"},
		"cut off, then rebooted":  {[]clue{gone, measured(Sample{Isolated: true}), rebooted}, Network, "cut off"},
		"out of memory":           {[]clue{marked(Detail{Mark: MarkExit, Reason: "no memory"})}, Process, "no memory"},
		"hung process":            {[]clue{marked(Detail{Mark: MarkHung})}, Stall, "until it was killed"},
		"stalled process":         {[]clue{stalled(300, 0), measured(Sample{IOPressure: 90})}, Stall, "stalled for 0.30 s"},
		"stalled host":            {[]clue{gone, stalled(9000, 8*time.Second), measured(Sample{StallMS: 8900, Retransmissions: 1})}, Stall, "Both the daemon"},
		"later stall":             {[]clue{stalled(300, time.Minute), measured(Sample{Retransmissions: 5})}, Unknown, "unknown"},
		"link, with an old stall": {[]clue{stalled(300, -time.Hour), measured(Sample{Retransmissions: 5})}, Network, "5 TCP retransmissions"},
		"rebooted after the loss": {[]clue{stalled(0, 0), rebooted}, Unknown, "original cause is unknown"},
		"nothing was measured":    {[]clue{stalled(0, 0), measured(Sample{})}, Unknown, "unknown"},
	} {
		s := newScene(t)
		process := s.failOver("ehr")
		for _, add := range c.clues {
			add(s, process)
		}
		if i := s.build(1)[0]; i.Cause != c.cause || !strings.Contains(i.Explanation, c.text) || i.Title == "" || i.Action == "" {
			t.Errorf("%s: %+v", name, i)
		}
	}
}

func TestEvacuations(t *testing.T) {
	for why, cause := range map[string]Cause{
		"the network disk is down here (br0: no carrier) and up there":      Network,
		"the host stalls repeatedly, and the replica's does not":            Stall,
		"the disk is much slower than usual, and slower than the replica's": Disk,
		"memory module A1 has had 50 corrected errors within 24h":           Memory,
		"KVM_RUN: bad address": HostFault,
	} {
		s := newScene(t)
		for n := range 20 {
			s.decide(fmt.Sprint("g", n), raftstate.Command{Kind: raftstate.Switchover, Reason: evacuationPrefix + why})
			s.wait(20 * time.Minute) // large mirrored guests
		}
		if i := s.build(1)[0]; i.Cause != cause || i.Open() || !strings.Contains(i.Explanation, why) || !strings.HasSuffix(i.Impact, "and 15 more moved live to b.") {
			t.Errorf("%s: %+v", why, i)
		}
	}
}

func TestEvacuationLastsWithTheFault(t *testing.T) {
	s := newScene(t)
	s.decide("ehr", raftstate.Command{Kind: raftstate.Switchover, Reason: evacuationPrefix + "the network lan is down here"})
	a := s.guest("ehr")
	a.PrimaryTerm = a.Term
	for _, cutOff := range []bool{true, false} {
		if i := Update(s.build(1), func(string) GuestState { return GuestState{Assignment: *a, ReplicaCutOff: cutOff} }, nil)[0]; i.Open() != cutOff {
			t.Errorf("cut off %v: %+v", cutOff, i)
		}
	}
}

func TestBlackout(t *testing.T) {
	s := newScene(t)
	s.guest("lab").Primary = s.processID("b")
	last := []Sample{{At: s.now}}
	s.wait(6 * time.Hour)
	for _, guest := range []string{"ehr", "lab"} {
		was := s.guest(guest).Primary
		s.mark(was.Host, "", Detail{Mark: MarkMeasurements, Lost: []string{was.String()}, Rebooted: true, Samples: last})
		s.decide(guest, raftstate.Command{Kind: raftstate.Start})
	}
	if i := s.build(1)[0]; i.Title != "Hosts a, b failed together" || !i.At.Equal(last[0].At) || !strings.Contains(i.Impact, "outage of up to 6h") {
		t.Errorf("%+v", i)
	}
}

func TestAcceptedLoss(t *testing.T) {
	s := newScene(t)
	s.decide("ehr", raftstate.Command{Kind: raftstate.Start, AcceptLoss: "an hour"})
	if i := s.build(1)[0]; !strings.Contains(i.Loss, "writes of ehr may be lost") {
		t.Error(i.Loss)
	}
}

func TestFlappingHost(t *testing.T) {
	s := newScene(t)
	for n := 1; n <= 5; n++ {
		s.failOver("ehr")
		s.decide("ehr", raftstate.Command{Kind: raftstate.Protect})
		s.decide("ehr", raftstate.Command{Kind: raftstate.Switchover})
		if i := s.build(n)[0]; i.Recurring != (n >= recurrenceThreshold) {
			t.Errorf("failure %d: %+v", n, i)
		}
		s.wait(10 * time.Second)
	}
}

func TestCrashLoop(t *testing.T) {
	s := newScene(t)
	crash := func(d Detail) Incident {
		d.Mark, d.Reason = MarkCrash, "a panic"
		s.mark("a", "ehr", d)
		s.wait(time.Minute)
		return s.build(1)[0]
	}
	crash(Detail{})
	i := crash(Detail{})
	s.mark("w", "", Detail{Mark: MarkAcknowledged, ID: i.ID, Revision: i.Revision()})
	if i = crash(Detail{}); i.AcknowledgedBy() != "ada" {
		t.Errorf("one more crash: %+v", i)
	}
	since := s.now
	s.wait(time.Hour)
	if i = crash(Detail{Count: 300, First: since}); i.Acknowledged != nil || i.Impact != "ehr crashed on a 303 times." || !i.Recurring {
		t.Errorf("many more: %+v", i)
	}
	s.wait(24 * time.Hour)
	s.mark("a", "ehr", Detail{Mark: MarkCrash})
	if now := Update(s.build(2), func(string) GuestState { return GuestState{Crashed: true} }, nil); !now[0].Open() || now[1].Open() {
		t.Errorf("only the newest crash is open: %+v", now)
	}
}

func TestLateLogKeepsAcknowledgement(t *testing.T) {
	s := newScene(t)
	repair := func() { s.mark("a", "ehr", Detail{Mark: MarkDiskRepair, Target: "b"}) }
	repair()
	repair()
	s.mark("w", "", Detail{Mark: MarkAcknowledged, ID: s.build(1)[0].ID, Revision: 1})
	s.wait(-time.Minute)
	repair()
	if i := s.build(1)[0]; i.Acknowledged == nil || i.Title != "Host b had a disk fault" {
		t.Errorf("%+v", i)
	}
}

func TestRecoveryAfterDaemonRestart(t *testing.T) {
	s := newScene(t)
	s.failOver("ehr")
	if deleted := Update(s.build(1), func(string) GuestState { return GuestState{} }, nil); deleted[0].Open() {
		t.Error("a deleted guest is pending")
	}
	s.trackers = map[string]*Tracker{"b": NewTracker(s.records)}
	if s.decide("ehr", raftstate.Command{Kind: raftstate.Protect}); s.build(1)[0].Open() {
		t.Error("the recovery was not recorded")
	}
}

func FuzzBuild(f *testing.F) {
	f.Add(`[{"hash":"1","detail":{"incident":"change","effect":"restarted","process":"a/1","delay_ms":-99999999}},` +
		`{"hash":"2","detail":{"incident":"measurements","lost":["a/1"],"samples":[{}]}},{"kind":"evidence","detail":{"stall_ms":1}}]`)
	f.Fuzz(func(t *testing.T, text string) {
		var events []audit.Event
		var records []Record
		_ = json.Unmarshal([]byte(text), &events)
		for _, e := range events {
			if r, ok := Read(e); ok {
				records = append(records, r)
			}
		}
		for _, i := range Build(records) {
			if i.ID == "" || i.Title == "" || len(i.Effects) == 0 {
				t.Errorf("%+v", i)
			}
		}
	})
}

func TestCodesDecideWhateverTheWording(t *testing.T) {
	was := &raftstate.Assignment{Mode: raftstate.Protected, Mirrored: true, Primary: raftstate.ProcessID{Host: "a", Incarnation: 1}}
	is := &raftstate.Assignment{Desired: raftstate.DesiredRunning}
	for cause, want := range map[raftstate.Cause]Cause{raftstate.CauseNetwork: Network, raftstate.CauseStall: Stall, raftstate.CauseMemory: Memory, raftstate.CauseDisk: Disk, raftstate.CauseHost: HostFault} {
		r := Record{Detail: change(&raftstate.Command{Kind: raftstate.Switchover, Evacuation: true, Cause: cause, Reason: "the network of a disk"}, was, is)}
		if r.Effect != Evacuated || r.ownCause() != want {
			t.Errorf("%s: %+v has the cause %s", cause, r.Detail, r.ownCause())
		}
	}
	for cause, delayed := range map[raftstate.Cause]bool{raftstate.CauseStreamEnded: false, raftstate.CauseNoStream: true} {
		if d := change(&raftstate.Command{Kind: raftstate.Promote, Cause: cause, Reason: "the stream ended"}, was, is); (d.DelayMS > 0) != delayed {
			t.Errorf("%s: %+v", cause, d)
		}
	}
}
