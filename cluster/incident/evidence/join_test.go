package evidence

import (
	"encoding/json"
	"iter"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

type m = map[string]any

// line is an event of guest ehr as it comes out of a log.
func line(host string, kind audit.Kind, term uint64, after time.Duration, detail m) audit.Event {
	e := audit.Event{Seq: 10 + term, Time: noon.Add(after), Host: host, Kind: kind, Guest: "ehr", Term: term, Actor: "daemon", Hash: "f00d"}
	b, _ := json.Marshal(detail)
	_ = json.Unmarshal(b, &e.Detail)
	return e
}

// scene is a failover from a to b that all three members have recorded.
type scene struct {
	s       Survivor
	l       Loser
	witness m
	more    []audit.Event
	silent  []string // whose logs have nothing
	away    string   // whose log is not there
}

func newScene() *scene {
	return &scene{
		s: Survivor{
			Process: "b/2", Term: 5, Mode: raftstate.Solo, Cause: "silence on the stream", From: "a/1", FromPrimaryTerm: 3, FromTerm: 4, Acked: 70, Epoch: 70, Digest: "ab",
			DetectUS: new(int64(100_000)), DecideUS: new(int64(2000)), ActivateUS: new(int64(900)), AnnounceUS: new(int64(100)), Resent: 3, Injected: 1,
		},
		l:       Loser{Process: "a/1", PrimaryTerm: 3, Captured: 72, Acked: 69, Released: 68, Dropped: 4},
		witness: m{"index": 41, "change": "promote", "mode": "solo", "primary": "b/2", "from_primary": "a/1", "epoch": 70, "reason": "silence on the stream"},
	}
}

func (c *scene) logs() (l Logs) {
	all := slices.DeleteFunc([]audit.Event{
		line("b", audit.Kind(kindOf(c.s.Mode)), 5, 0, m{"epoch": c.s.Epoch, "mode": c.s.Mode}),
		line("b", audit.Evidence, 5, time.Second, c.s.Detail()),
		line("a", audit.Evidence, 6, -48*time.Hour, c.l.Detail()), // regardless of its clock
		line("w", audit.Assignment, 5, 72*time.Hour, c.witness),
	}, func(e audit.Event) bool { return slices.Contains(c.silent, e.Host) || e.Host == c.away })
	return Logs{Events: append(all, c.more...), Read: slices.DeleteFunc([]string{"a", "b", "w"}, func(name string) bool { return name == c.away })}
}

func printed(r *Report) string {
	var b strings.Builder
	Page{r, r.Of(0)}.Text(&b)
	return strings.Join(strings.Fields(b.String()), " ")
}

func TestWhatTheRecordsProve(t *testing.T) {
	switchover := func(c *scene) {
		c.s.Mode, c.s.Cause, c.s.DetectUS, c.witness["mode"], c.witness["change"], c.witness["reason"] = raftstate.Protected, "", nil, "protected", "switchover", ""
	}
	operation := func(after time.Duration, drill string) audit.Event {
		detail := Request{From: "a", To: "b", Term: 4, Drill: drill}.Detail()
		detail["what"] = "switchover"
		e := line("w", audit.Operator, 0, after, detail)
		e.Actor = "user:ada"
		return e
	}
	for _, c := range []struct {
		name     string
		change   func(*scene)
		basis    Basis
		entries  int
		wantText []string
	}{
		{"all three speak", func(*scene) {}, Measured, 1, []string{
			"Failover of guest ehr from a to b, 2026-03-01 12:00:00 UTC: nothing lost (measured), gap 103.0 ms.", "It had detected: silence on the stream.",
			"Term 4 ended, and term 5 began. The witness w recorded that Raft log entry 41", "released output up to epoch 68", "held 4 output items", "None, by measurement",
			"100.0 ms to detect, 2.0 ms to decide, 0.90 ms to activate, 0.10 ms to announce", "3 frames of the guest", "received 1 frame again", "No failover test",
		}},
		{"the last epoch's output had left", func(c *scene) { c.l.Acked, c.l.Released = 70, 70 }, Measured, 1, nil},
		{"output had left that the survivor's run had sent too", func(c *scene) { c.l.Agreed, c.s.Ran = 71, true }, Measured, 1, []string{"in lockstep, up to epoch 71"}},
		{"the old host lost its power", func(c *scene) { c.silent = []string{"a"} }, Rule, 1, []string{"a has no record", "by design", "This is not a measurement"}},
		{"the old host is still away", func(c *scene) { c.away = "a" }, Rule, 1, []string{"The log of a is not available"}},
		{"the old process was killed", func(c *scene) {
			c.silent, c.more = []string{"a"}, []audit.Event{line("a", audit.Fault, 4, 0, m{"process": "a/1", "code": -1})}
		}, Rule, 1, []string{"Its daemon recorded the exit (code -1)", "old host a"}},
		{"an earlier time of that process as the primary", func(c *scene) { c.l.PrimaryTerm = 1 }, Rule, 1, nil},
		{"no witness", func(c *scene) { c.away = "w" }, Measured, 1, []string{"No witness record"}},
		{"only the witness", func(c *scene) { c.silent = []string{"b"} }, Unknown, 1, []string{"does not show that the guest ran", "this reason: silence"}},
		{"an earlier version", func(c *scene) {
			c.silent, c.more = []string{"a", "b", "w"}, []audit.Event{
				line("b", audit.Takeover, 5, 0, m{"epoch": 12345678, "mode": "solo"}), line("b", audit.Takeover, 9, time.Minute, m{"epoch": 3, "count": 2}),
			}
		}, Rule, 1, []string{"from epoch 12345678", "Not recorded"}},
		{"a record is written twice", func(c *scene) {
			c.more = []audit.Event{line("b", audit.Evidence, 5, time.Minute, c.s.Detail()), line("a", audit.Evidence, 6, 0, c.l.Detail())}
		}, Measured, 1, nil},
		{"an idle guest", func(c *scene) { c.s.AnnounceUS, c.s.Resent = nil, 0 }, Measured, 1, []string{"gap 102.9 ms", "had sent no frame"}},
		{"a surrender", func(c *scene) {
			c.s.DetectUS, c.s.DecideUS, c.s.Cause = nil, nil, ""
			c.more = []audit.Event{line("a", audit.Surrender, 5, 0, m{"to": "b/2", "reason": "disk: gone"})}
		}, Measured, 1, []string{"handed it over: disk: gone.", "before the decision was not measured"}},
		{"a test", func(c *scene) { switchover(c); c.more = []audit.Event{operation(-time.Second, "Q1")} }, Measured, 1, []string{
			"ada requested it as a test: “Q1”", "last tested on 2026-03-01 12:00:00 UTC, by a switchover, which passed", "switchover (test)", "arrival of the final epoch",
		}},
		{"a test that failed, and a real switchover after it", func(c *scene) {
			switchover(c)
			c.more = []audit.Event{operation(-time.Minute, "Q1"), operation(-time.Second, "")}
		}, Measured, 2, []string{"ada requested it.", "no record of completion", "did not pass. No test has passed yet."}},
		{"a host gives the guest away", func(c *scene) {
			switchover(c)
			c.more = []audit.Event{line("a", audit.Fault, 4, 0, m{"to": "b", "reason": "its cable is dead"})}
		}, Measured, 1, []string{"a evacuated the guest automatically: its cable is dead."}},
		{"an earlier guest of that name had the same term", func(c *scene) {
			s := c.s
			s.Process, s.From, s.Epoch, s.Acked = "b/8", "a/9", 7, 7
			c.more = []audit.Event{line("b", audit.Evidence, 5, -time.Minute, s.Detail())}
		}, Measured, 2, nil},

		{"output had left that the survivor lacks", func(c *scene) { c.l.Released = 71 }, Contradicted, 1, []string{"clients may have seen state that the guest has lost", "Not proven"}},
		{"the survivor has dropped a run that had reported output", func(c *scene) { c.l.Agreed = 71 }, Contradicted, 1, []string{"did not resume from the run"}},
		{"output had left by a later run than the survivor's", func(c *scene) { c.l.Agreed, c.s.Ran = 72, true }, Contradicted, 1, []string{"did not resume from the run"}},
		{"an acknowledgement that was never sent", func(c *scene) { c.l.Acked = 71 }, Contradicted, 1, []string{"acknowledged none after epoch 70"}},
		{"an epoch that was never captured", func(c *scene) { c.l.Captured = 69 }, Contradicted, 1, []string{"captured none after epoch 69"}},
		{"not from the acknowledged epoch", func(c *scene) { c.s.Acked, c.silent = 71, []string{"a"} }, Contradicted, 1, []string{"had acknowledged epoch 71, but resumed from epoch 70"}},
		{"the witness names another process", func(c *scene) { c.witness["primary"] = "c/3" }, Contradicted, 1, []string{"assigns the guest to c/3"}},
		{"the witness names a later epoch", func(c *scene) { c.witness["epoch"] = 71 }, Contradicted, 1, []string{"as of epoch 71"}},
		{"the survivor speaks for the loser", func(c *scene) {
			c.silent, c.more = []string{"a"}, []audit.Event{line("b", audit.Evidence, 5, 0, c.l.Detail())}
		}, Contradicted, 1, []string{"The log of b has a record in the name of the process of a"}},
		{"the loser changes its report", func(c *scene) {
			l := c.l
			l.Released = 60
			c.more = []audit.Event{line("a", audit.Evidence, 6, 0, l.Detail())}
		}, Contradicted, 1, []string{"two conflicting records"}},
		{"two survivors", func(c *scene) {
			s := c.s
			s.Process = "c/3"
			c.more = []audit.Event{line("c", audit.Evidence, 5, time.Minute, s.Detail())}
		}, Contradicted, 1, []string{"Two records disagree", "contradiction c"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newScene()
			c.change(s)
			logs := s.logs()
			r := Join("ehr", logs)
			page := printed(r)
			if e := r.Of(5); e == nil || e.Move.Basis != c.basis || len(r.Entries) != c.entries {
				t.Fatalf("want %s and %d entries: %s", c.basis, c.entries, page)
			}
			for _, want := range c.wantText {
				if !strings.Contains(page, want) {
					t.Errorf("%q is missing in: %s", want, page)
				}
			}
			if c.basis != Measured && c.entries == 1 && (strings.Contains(page, "(measured)") || strings.Contains(page, "by measurement")) {
				t.Errorf("it claims a measurement: %s", page)
			}
			rand.Shuffle(len(logs.Events), reflect.Swapper(logs.Events))
			if again := printed(Join("ehr", logs)); again != page {
				t.Errorf("in another order the events give: %s", again)
			}
			if other := Join("ris", logs); other.Knows() {
				t.Errorf("another guest has them: %s", printed(other))
			}
		})
	}
}

func TestWhenThePlanWasLastTested(t *testing.T) {
	day := 24 * time.Hour
	qualified := func(after time.Duration, verdict string, machines ...string) audit.Event {
		e := line("a", audit.Qualification, 0, after, m{"verdict": verdict, "summary": "so it is", "machines": machines})
		e.Guest = ""
		return e
	}
	var logs Logs
	for _, step := range []struct {
		e    audit.Event
		want string
	}{
		{qualified(0, "fit", "a"), "No failover test"},
		{qualified(day, "fit", "a", "b"), "2026-03-02 12:00:00 UTC, by a qualification, which passed."},
		{line("b", audit.Drill, 4, 2*day, m{"outcome": "passed"}), "2026-03-03 12:00:00 UTC, by a drill, which passed."},
		{line("b", audit.Drill, 4, 3*day, m{"outcome": "broken-off", "reason": "no memory"}), "2026-03-03 12:00:00 UTC, by a drill, which passed."},
		{line("b", audit.Drill, 4, 4*day, m{"outcome": "failed", "reason": "no answer"}), "2026-03-05 12:00:00 UTC, by a drill, which did not pass. The last one that did was a drill on 2026-03-03"},
	} {
		logs.Events = append(logs.Events, step.e)
		if r := Join("ehr", logs); !strings.Contains(r.Tested, step.want) || len(r.Entries) != len(logs.Events) || !r.Entries[0].At.Equal(step.e.Time) {
			t.Errorf("want %q: %s", step.want, printed(r))
		}
	}
}

func TestTextsStayTextsOnThePage(t *testing.T) {
	s := newScene()
	s.s.Cause = "<script>alert(1)</script>\u202e"
	r := Join("ehr", s.logs())
	var b strings.Builder
	if err := (Page{r, r.Of(0)}).HTML(&b); err != nil || strings.Contains(b.String(), "<script>") || strings.Contains(b.String(), "\u202e") || !strings.Contains(b.String(), "by measurement") {
		t.Errorf("%v: %s", err, &b)
	}
}

func TestWhatIsLeftOutIsReported(t *testing.T) {
	p, err := Gather("ehr", time.Time{}, func(f audit.Filter) iter.Seq2[audit.Event, error] {
		return func(yield func(audit.Event, error) bool) {
			for i := range MaxRecords + 2 {
				if e := line("b", audit.Drill, 4, time.Duration(i)*time.Second, nil); f.Match(e) {
					yield(e, nil)
				}
			}
			yield(audit.Event{}, &audit.Broken{})
		}
	})
	var logs Logs
	logs.Add("a", p)
	remarks := strings.Join(logs.Remarks, " ")
	if err != nil || len(logs.Events) != MaxRecords || logs.Events[0].Host != "a" || !strings.Contains(remarks, "up to 2026-03-01 12:00:01 UTC are omitted") || !strings.Contains(remarks, "has modified lines") {
		t.Errorf("%v, %d events: %s", err, len(logs.Events), remarks)
	}
}

// A guest's process may write whatever it likes into its records.
func FuzzJoin(f *testing.F) {
	for _, e := range newScene().logs().Events {
		b, _ := json.Marshal(e)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		s := newScene()
		s.more = make([]audit.Event, 1)
		if json.Unmarshal(b, &s.more[0]) != nil {
			return
		}
		r := Join("ehr", s.logs())
		for i := range r.Entries {
			if err := (Page{r, &r.Entries[i]}).HTML(&strings.Builder{}); err != nil {
				t.Fatal(err)
			}
		}
	})
}
