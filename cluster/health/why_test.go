package health

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// nine is a time that reads "2026-12-21 09:00:00", followed by the name of its zone, wherever the test runs.
var nine = ipc.At(time.Date(2026, 12, 21, 9, 0, 0, 0, time.Local))

var (
	zone      = nine.Format(" MST")
	sinceNine = " (since 2026-12-21 09:00:00" + zone + ")"
)

// withFacts makes a's process, which runs the guest in the given mode, report facts that began at nine.
func withFacts(mode string, known ...ipc.Fact) func(*Facts) {
	return func(f *Facts) { f.Hosts["a"] = Host{Processes: []Process{knowing(onA, mode, known...)}} }
}

func knowing(p raftstate.ProcessID, mode string, known ...ipc.Fact) Process {
	o := saying(p, mode)
	o.Status.ProcessID = p
	for _, k := range known {
		k.Since = nine
		o.Status.Facts = append(o.Status.Facts, k)
	}
	return o
}

// Why a guest is not protected, since when, and what to do: the sentence that everybody shows.
func TestWhy(t *testing.T) {
	refused := ipc.Fact{Kind: ipc.FactNoStream, Host: "b", Cause: ipc.CauseUnreachable, Text: "connection refused"}
	calling := ipc.Fact{Kind: ipc.FactNoStream, Host: "b"}
	joined := ipc.Fact{Kind: ipc.FactStream, Host: "b"}
	alone := assigned(solo)
	for _, c := range []struct {
		name   string
		facts  Facts
		state  string
		detail string
		codes  string
		remedy string // in the alarm
	}{
		{"all is well", facts(withFacts("protected", joined)), Protected, "", "", ""},

		// The way to protection, when nothing hinders.
		{"no replica yet", facts(alone, withFacts("solo"), hostReports("b")), Solo, "the guest is waiting for a replica on b", "", "is waiting for a replica on b"},
		{"it has not been called yet", facts(alone, withFacts("solo", calling), hostReports("b", saying(onB, "stopped"))), Solo, "the replica on b is about to synchronize", "", "about to synchronize"},
		{"it is syncing", facts(alone, withFacts("syncing", joined)), Syncing, "the replica on b is synchronizing" + sinceNine, "", "is synchronizing" + sinceNine},
		{"the guest moves", facts(withFacts("switching", joined)), Switching, "the guest is about to move to b", "", ""},
		{"it starts", facts(assigned(stopped), hostReports("a"), hostReports("b")), Starting, "a is about to start it", "", "a is about to start it"},
		{"it has one host", facts(alone, withFacts("solo"), assigned(func(a *raftstate.Assignment) { a.Spec.Hosts = []string{"a"} })), Solo, "it has no second host", "one-host ", ""},

		// What hinders it.
		{"the replica does not answer", facts(alone, withFacts("solo", refused)), Solo, "no checkpoint stream to the replica on b: connection refused" + sinceNine, "no-stream b",
			"since 2026-12-21 09:00:00" + zone + "; check the replication link between a and b"},
		{"its process is gone, and the call is over", facts(alone, withFacts("solo", refused), hostReports("b")), Solo, "the guest is waiting for a replica on b", "", ""},
		{"its host has no kernel for it", facts(alone, withFacts("solo", refused), notes("b", "no kernel")), Solo, "b: no kernel", "no-copy b", ""},
		{"and reports since when", facts(alone, withFacts("solo", refused), func(f *Facts) { f.Hosts["b"] = Host{Note: "no kernel", NoteSince: nine} }), Solo, "b: no kernel" + sinceNine, "no-copy b", ""},
		{"its host is silent", facts(alone, withFacts("solo", refused), silence("b"), func(f *Facts) { f.Silent = map[string]ipc.Timestamp{"b": nine} }), Solo,
			"the daemon of b, which is to hold the guest's replica, is not responding" + sinceNine, "host-silent b", "start it on b"},
		{"a failed call of an earlier term", facts(alone, withFacts("solo", refused), assigned(func(a *raftstate.Assignment) { a.Term++ }), hostReports("b", saying(onB, "stopped"))), Solo, "the guest is waiting for a replica on b", "", ""},
		{"the replica was too slow", facts(alone, withFacts("solo", ipc.Fact{Kind: ipc.FactReplicaOff, Host: "b", Text: "it was slow", Until: ipc.At(nine.Add(time.Minute))}, calling)), Solo,
			"it was slow: the guest continues without one until 2026-12-21 09:01:00" + zone + sinceNine, "replica-off b", ""},
		{"a page is damaged", facts(alone, withFacts("solo", refused, ipc.Fact{Kind: ipc.FactPageLost, Text: "page 7"})), Solo,
			"page 7, which the guest has not accessed since: it keeps running, but can't be protected on a" + sinceNine + "; no checkpoint stream to the replica on b: connection refused" + sinceNine,
			"page-lost a,no-stream b", "replace the memory module"},
		{"the copy could not go on", facts(alone, withFacts("syncing", joined), hostReports("b", knowing(onB, "syncing", ipc.Fact{Kind: ipc.FactUnfit, Text: "no such CPU"}))), Syncing,
			"b would be unable to run the guest: no such CPU" + sinceNine, "unfit b", ""},

		// A decision is awaited.
		{"the replica is lost", facts(withFacts("deciding", refused, ipc.Fact{Kind: ipc.FactLeaving, Host: "b"})), Deciding,
			"no checkpoint stream to the replica on b: connection refused" + sinceNine + "; the cluster is deciding whether the guest may continue without its replica" + sinceNine, "no-stream b,undecided b", ""},
		{"the primary stood still", facts(withFacts("deciding", joined, ipc.Fact{Kind: ipc.FactDoubt, Text: "it stood still"})), Deciding,
			"the cluster is deciding whether a still runs the guest: it stood still" + sinceNine, "undecided a", ""},
		{"the primary is lost", facts(silence("a"), hostReports("b", knowing(onB, "deciding", ipc.Fact{Kind: ipc.FactRequestsFailover, Text: "silence"}))), Deciding,
			"the cluster is deciding which host runs the guest; b is requesting a failover: silence" + sinceNine, "", ""},

		// The host that is to start it reports why it does not. The others report only that it is not theirs to start.
		{"it can't start", facts(assigned(stopped), notes("a", "no kernel\nno initrd"), notes("b", "the current disk is on a")), Starting, "a: no kernel; no initrd", "not-started a", "a: no kernel; no initrd"},

		// Beside the reasons stands what people should know of the guest.
		{"it is kept for a dump", facts(withFacts("protected", joined), func(f *Facts) { f.Hosts["a"].Processes[0].Status.Kept = "panic" }), Protected, "the guest's kernel has panicked, paused for a dump", "", ""},
		{"a command was rejected", facts(withFacts("protected", ipc.Fact{Kind: ipc.FactNotice, Text: "switchover: no"})), Protected, "switchover: no" + sinceNine, "", ""},
		{"a kind of a later version", facts(withFacts("protected", ipc.Fact{Kind: "new", Text: "something new"})), Protected, "something new" + sinceNine, "", ""},
		{"it was forced off on request", facts(assigned(stopped), assigned(unwanted), func(f *Facts) { f.Hosts["a"] = Host{Forced: "it did not shut down", Note: "x"} }), Stopped, "it did not shut down; only a has its current disks; a: x", "", ""},

		{"kept, and nothing else to report", facts(alone, func(f *Facts) {
			s := f.Hosts["a"].Processes[0].Status
			s.Mode, s.Detail, s.Facts, s.Kept = "solo", "the guest has crashed, paused for a dump", []ipc.Fact{}, "crash"
		}), Solo, "the guest has crashed, paused for a dump; the guest is waiting for a replica on b", "", "(solo): the guest is waiting for a replica on b"},
		{"the loser still drains", facts(alone, withFacts("solo", calling), hostReports("b", knowing(onB, "stopped", ipc.Fact{Kind: ipc.FactEnded, Text: "a runs the guest"}))), Solo,
			"the replica on b is about to synchronize", "", ""},

		// A process of the previous version reports a sentence instead of facts.
		{"the version before", facts(alone, func(f *Facts) {
			f.Hosts["a"].Processes[0].Status.Mode, f.Hosts["a"].Processes[0].Status.Detail = "solo", "no stream: refused"
		}), Solo, "no stream: refused", "", "no stream: refused"},
		{"the version before, and a kernel is missing", facts(alone, notes("b", "no kernel"), func(f *Facts) { f.Hosts["a"].Processes[0].Status.Detail = "no stream: refused" }), Solo,
			"b: no kernel; no stream: refused", "no-copy b", "b: no kernel"},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := Evaluate(c.facts)
			var codes []string
			for _, r := range h.Reasons {
				codes = append(codes, r.Code+" "+r.Host)
			}
			if got := strings.Join(codes, ","); h.State != c.state || h.Detail != c.detail || got != c.codes {
				t.Errorf("%s: %q (%s)\nwant %s: %q (%s)", h.State, h.Detail, got, c.state, c.detail, c.codes)
			}
			if alarm := h.Alarm(c.facts.Guest); !strings.Contains(alarm, c.remedy) {
				t.Errorf("alarm %q, want %q", alarm, c.remedy)
			}
		})
	}
}

// Describe returns one process's status as a sentence, also for daemons of the previous version.
func TestDescribe(t *testing.T) {
	p := knowing(onA, "solo", ipc.Fact{Kind: ipc.FactNotice, Text: "a dump is being written"}, ipc.Fact{Kind: ipc.FactStream, Host: "b"}, ipc.Fact{Kind: ipc.FactFault, Text: "disk"})
	p.Status.NoRoom = "disk 0 waits for room"
	if got, want := Describe(p.Status), "disk 0 waits for room; a can no longer run the guest: disk"+sinceNine+"; a dump is being written"+sinceNine; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
