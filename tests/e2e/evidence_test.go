package e2e

import (
	"fmt"
	"iter"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/incident/evidence"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// basisAfter is what the evidence of a failover can rest on: a process that is killed, or whose host loses power,
// reports nothing more.
var basisAfter = map[demo.Fault]evidence.Basis{
	demo.Kill: evidence.Rule, demo.Power: evidence.Rule, demo.Hang: evidence.Measured, demo.Isolate: evidence.Measured, demo.Link: evidence.Measured,
}

// compareEvidence joins the logs that a demo has kept, and compares what they prove of each failover with what the
// demo's clients saw.
func compareEvidence(t *testing.T, r *demo.Result, reported string) {
	t.Helper()
	kept := regexp.MustCompile(`logs are kept in (.+)`).FindStringSubmatch(reported)
	if kept == nil || len(r.Strikes) == 0 {
		t.Fatal("the demo has kept no logs, or has injected no fault")
	}
	t.Cleanup(func() {
		if !t.Failed() {
			os.RemoveAll(kept[1])
		}
	})
	const guest = "ledger"
	var logs evidence.Logs
	for _, member := range []string{"a", "b", "w"} {
		log := audit.OpenHistory(config.Config{StateDir: filepath.Join(kept[1], member, "state")}.EventLog())
		part, err := evidence.Gather(guest, time.Time{}, func(f audit.Filter) iter.Seq2[audit.Event, error] {
			return log.Events(t.Context(), audit.Query{Filter: f})
		})
		if err != nil {
			t.Fatal(err)
		}
		logs.Add(member, part)
	}
	report := evidence.Join(guest, logs)
	var page strings.Builder
	evidence.Page{Report: report, Shown: report.Of(r.Strikes[0].TermBefore + 1)}.Text(&page)
	t.Log("\n" + page.String())
	for _, e := range report.Entries {
		if e.Move != nil && e.Move.Basis == evidence.Contradicted && r.Good() {
			t.Errorf("the clients have lost nothing, and the evidence reports: %s", e.Move.Contradictions)
		}
	}
	// On a machine that stalls now and then, a failover may come just before the fault, and be attributed to it. That
	// does not happen in every round.
	var differ []string
	moved := 0
	for _, s := range r.Strikes {
		if s.PrimaryAfter == s.PrimaryBefore {
			continue
		}
		moved++
		if why := differs(t, s, report.Of(s.TermBefore+1)); why != "" {
			differ = append(differ, fmt.Sprintf("round %d: %s", s.Round, why))
		}
	}
	if len(differ) > 0 {
		t.Log(differ)
	}
	if len(differ) > moved/2 && moved > 1 {
		t.Error("the evidence is not what the clients saw")
	}
}

// differs describes how the evidence of a failover differs from what was seen from outside; "": it does not.
func differs(t *testing.T, s demo.Strike, e *evidence.Entry) string {
	if e == nil || e.Kind != evidence.Failover || e.Move.From != s.PrimaryBefore || e.Move.To != s.PrimaryAfter || e.Move.Survivor == nil || e.Move.Decision == nil {
		return fmt.Sprintf("no failover from %s to %s with the records of survivor and witness: %+v", s.PrimaryBefore, s.PrimaryAfter, e)
	}
	m, v := e.Move, e.Move.Survivor
	t.Logf("round %d: the evidence has a gap of %.1f ms (%s); the clients had their first reply %.1f ms after the fault, and waited %.1f ms at most",
		s.Round, float64(m.GapUS)/1e3, m.Basis, s.FailoverMs, s.GapMs)
	want, asked := basisAfter[s.Fault]
	if !asked { // the guest was surrendered
		return ""
	}
	if m.Basis != want {
		return fmt.Sprintf("it rests on: %s, want %s", m.Basis, want)
	}
	if v.DetectUS == nil || v.DecideUS == nil || v.ActivateUS == nil || v.Cause == "" || v.Epoch == 0 || m.Loser != nil && m.Loser.Released == 0 {
		return fmt.Sprintf("it is not whole: %+v, %+v", v, m.Loser)
	}
	for phase, us := range map[string]*int64{"detect": v.DetectUS, "decide": v.DecideUS, "activate": v.ActivateUS, "announce": v.AnnounceUS} {
		if status, reported := s.PhasesUs[phase]; reported && us != nil && math.Abs(status-float64(*us)) > 1 {
			return fmt.Sprintf("to %s took %d µs, and the guest's status reported %v", phase, *us, status)
		}
	}
	// The survivor has asked after the fault, and its first frame has left before any client had a reply. That holds on a machine of any speed.
	within := *v.DecideUS
	if v.AnnounceUS != nil && *v.AnnounceUS > 0 {
		within += *v.ActivateUS + *v.AnnounceUS
	}
	if float64(within)/1e3 > s.NewRequestMs {
		return fmt.Sprintf("%d µs from the question to the first frame, and a client had a reply %.3f ms after the fault", within, s.NewRequestMs)
	}
	return ""
}

// proveSwitchover checks the evidence of a guest that has just left its primary: at the witness, in an archive, and
// once that host is gone.
func proveSwitchover(t *testing.T, stage *demo.Stage, was *console.Guest) {
	t.Helper()
	const proven = "nothing lost (measured)"
	w, office := stage.Node("w"), t.TempDir()
	waitForOutput := func(want string, args ...string) (out string) {
		t.Helper()
		for end := time.Now().Add(waitTimeout); ; time.Sleep(100 * time.Millisecond) { // a poll
			e := run(t, "", append([]string{testbed.Binary, "--socket", w.Config.Socket()}, args...)...)
			if e.code == 0 && strings.Contains(e.out, want) {
				return e.out
			}
			if time.Now().After(end) {
				t.Fatalf("%q does not print %q: %s%s", args, want, e.out, e.errors)
			}
		}
	}
	t.Log("\n" + waitForOutput(proven, "evidence", was.Name))
	for _, member := range []string{"a", "b", "w"} {
		waitForOutput("/"+member+"+", "events", "keys")
	}
	keys, archive := file(t, "keys", []byte(waitForOutput("", "events", "keys"))), filepath.Join(office, "archive")
	waitForOutput("was written", "events", "export", archive, "--for", "visit 4711")

	offline := func(args ...string) ending {
		return run(t, "", append([]string{testbed.Binary, "--socket", filepath.Join(office, "none"), "evidence", "--archive", archive, "--keys", keys}, args...)...)
	}
	if page := offline(was.Name, "-o", "html").done(t); !strings.Contains(page, proven) || !strings.Contains(page, "verified with your keys") || !strings.Contains(page, "The witness w recorded") {
		t.Errorf("of the archive: %s", page)
	}
	offline(was.Name, "--for", "another visit").refused(t, 1, "NOT PROVEN")
	offline(was.Name, "--term", "999").refused(t, 1, "started term 999")

	if err := stage.Node(was.Primary).KillDaemon(t.Context()); err != nil {
		t.Fatal(err)
	}
	if page := waitForOutput(was.Primary+" is not responding. Its records are from the copy on w", "evidence", was.Name); !strings.Contains(page, proven) {
		t.Errorf("of the copy: %s", page)
	}
}
