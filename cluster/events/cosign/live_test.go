package cosign

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/availability/observer"
	"github.com/pollux-ha/pollux/cluster/events/history"
	"github.com/pollux-ha/pollux/cluster/incident/evidence"
)

// readers joins the readers of live answers to a machine, as its daemon does.
func (m *machine) readers() *observer.Availability {
	var members []history.Member
	var present []string
	for _, o := range m.Others() {
		if members = append(members, history.Member{Name: o.Name, Alive: o.Alive}); o.Alive {
			present = append(present, o.Name)
		}
	}
	ask := func(ctx context.Context, member, call string, in, out any) error {
		other := m.c.machines[member].readers()
		handler := other.Answer
		if call == history.Call {
			handler = other.Logs.Answer
		}
		body, _ := json.Marshal(in)
		answer, err := handler(ctx, m.peer(), body)
		if err != nil {
			return err
		}
		body, _ = json.Marshal(answer)
		return json.Unmarshal(body, out)
	}
	return observer.New(observer.Deps{
		Host: m.name, Dir: m.path("chronicle"), Ask: ask, Now: time.Now, Boot: func() time.Duration { return 0 },
		Others:      func() []string { return present },
		AskOverseer: func(context.Context, string, any, any) bool { return false },
		Copies:      func() []seal.Copy { return m.Copies(seal.Reports) },
		Logs: history.New(history.Deps{
			Self: m.name, Own: m.History, Ask: ask,
			Others: func() []history.Member { return members },
			Copies: func() []seal.Copy { return m.Copies(seal.Events) },
		}),
	})
}

// Whatever has become of a member's files, events, evidence and reports from the cluster are those from an archive.
func TestLiveAnswersEqualTheArchive(t *testing.T) {
	t.Parallel()
	for name, happen := range map[string]func(a *machine, backup string){
		"away": func(a *machine, _ string) { a.stop() },
		"all reinstalled": func(a *machine, _ string) {
			for _, old := range a.c.running() {
				old.stop()
				a.c.add(old.name).start().c.settle()
			}
		},
		"restored": func(a *machine, backup string) {
			a.stop()
			a.must(os.RemoveAll(a.dir), os.CopyFS(a.dir, os.DirFS(backup)))
			a.start().recordOperation("after the restore")
		},
		"emptied": func(a *machine, _ string) {
			a.must(os.Truncate(a.log(), 0))
			a.recordOperation("after the cut")
		},
		"a line dropped": func(a *machine, _ string) {
			a.stop()
			a.edit(a.log(), withoutMallory)
			a.start()
		},
		"trimmed": func(a *machine, _ string) {
			a.stop()
			a.limits = audit.Limits{SegmentBytes: 1000, KeepSegments: 1}
			for a.start(); a.History.Oldest() < 10; a.c.settle() {
				a.recordOperation("more")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b, w := trio(t)
			keys, backup := keysOf(a, b, w), t.TempDir()
			a.stop()
			a.must(os.CopyFS(backup, os.DirFS(a.dir)))
			a.start()
			a.must(a.Events.Append(a.ctx, audit.Event{Kind: audit.Drill, Guest: "lab", Detail: map[string]any{"outcome": "passed"}}))
			a.must(a.Events.Append(a.ctx, audit.Event{Kind: audit.Takeover, Guest: "lab", Term: 2}))
			from := time.Date(2026, 2, 1, 0, 0, 0, 0, time.UTC)
			to := from.Add(2 * time.Hour)
			var observations bytes.Buffer
			for hour, state := range []string{availability.Protected, availability.Unprotected, availability.Stopped} {
				observation := availability.Observation{At: from.Add(time.Duration(hour) * time.Hour), Guest: "lab", State: state, Visibility: availability.Remote}
				a.must(json.NewEncoder(&observations).Encode(availability.Entry{Observation: &observation}))
			}
			a.must(os.WriteFile(a.path("chronicle", "2026-02.jsonl"), observations.Bytes(), 0o600))
			a.c.settle()
			happen(a, backup)
			a.c.settle()

			b = a.c.machines["b"]
			archived, _ := b.proven(keys)
			live, kinds := b.readers(), []audit.Kind{audit.Operator, audit.Drill, audit.Takeover}
			proven := evidence.Logs{Read: []string{"a", "b", "w"}}
			for e, err := range archived.Events(audit.Filter{Kinds: kinds}) {
				b.must(err)
				proven.Events = append(proven.Events, e.Event)
			}
			slices.SortFunc(proven.Events, func(a, b audit.Event) int { return a.Time.Compare(b.Time) })
			for newest := 1; newest <= len(proven.Events)+1; newest++ {
				logs, err := live.Logs.Open(b.ctx, history.Query{Selection: history.Selection{Kinds: kinds}, Newest: newest})
				b.must(err)
				var got []audit.Event
				for e, err := range logs.Events(b.ctx) {
					if err == nil {
						got = append(got, e)
					}
				}
				if want := proven.Events[max(0, len(proven.Events)-newest):]; !reflect.DeepEqual(got, want) {
					t.Errorf("the newest %d events:\n got %v\nwant %v", newest, got, want)
				}
			}
			if got, want := live.Evidence(b.ctx, "lab", time.Time{}), evidence.Join("lab", proven); len(want.Entries) == 0 || !reflect.DeepEqual(got.Entries, want.Entries) {
				t.Errorf("evidence:\n got %+v\nwant %+v", got, want)
			}
			if got := live.EventsOf(b.ctx, "lab", from, 10); len(got) == 0 {
				t.Error("the timeline lacks the failover")
			}
			report, err := live.History(b.ctx, from, to, "")
			b.must(err)
			ofArchive, err := observer.OfArchive(archived, to)
			b.must(err)
			if got, want := report.Of("lab", from, to), ofArchive.Of("lab", from, to); len(want) != 2 || !reflect.DeepEqual(got, want) {
				t.Errorf("report:\n got %+v\nwant %+v", got, want)
			}
		})
	}
}
