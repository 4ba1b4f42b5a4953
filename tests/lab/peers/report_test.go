package main

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
)

func TestTable(t *testing.T) {
	r := report{Pollux: "pollux 1.2", QEMU: "QEMU 7.2", CPUs: 4, Systems: []*system{
		{
			Name: "QEMU", Served: []served{{"SET", 13200.6, 0, []float64{61.2}}, {"TIME", 11634, 0, nil}},
			Gaps: map[event]*gap{plannedMove: {OutageMs: 95.8, ClientMs: 101.2}},
		}, {
			Name: "COLO", Served: []served{{"SET", 4334, 0, []float64{130, 98.7}}, {Case: "TIME"}, {"reads", 58.54, 17.0204, nil}}, Pauses: &pauses{PerSecond: 3.25, MedianMs: 51.2, LongestMs: 242.6},
			Gaps: map[event]*gap{becomesProtected: {OutageMs: 490.6, ClientMs: 491}, powerCut: nil}, Resets: 6, Unanswered: 7, Wrong: 1,
			Failures: []string{"power cut: not every client gets replies"},
		}, {Name: "Pollux", RoundTripMs: 0.031, Failures: []string{"ended: no room"}},
	}}
	var b strings.Builder
	r.writeTable(&b)
	const want = `pollux 1.2
QEMU 7.2
processors: 4

                                                 QEMU      COLO          Pollux
SET, a second                                    13201     4334          -
TIME, a second                                   11634     failed        -
reads, a second                                  -         58.5          -
reads, ms at p50                                 -         17.020        -
SET, us of each host's processors                61        130 + 99      -
round trip between the hosts, ms                 -         -             0.031
pauses a second                                  -         3.2           -
a pause (the longest), ms                        -         51.2 (242.6)  -
no replies, becoming protected (one client), ms  -         491 (491)     -
no replies, planned move (one client), ms        96 (101)  -             -
no replies, power cut (one client), ms           -         failed        -
connections reset                                0         6             -
requests without an answer                       0         7             -
wrong answers                                    0         1             -

COLO: power cut: not every client gets replies

Pollux: ended: no room
`
	if got := b.String(); got != want {
		t.Errorf("%s", got)
	}
}

// A session hands its figures over as JSON. An event after which not all clients were served is not one that was not tried.
func TestFiguresOutliveTheirSession(t *testing.T) {
	b, err := json.Marshal([]*system{{Name: "COLO", Gaps: map[event]*gap{powerCut: nil}}})
	if err != nil {
		t.Fatal(err)
	}
	var got []*system
	if err := json.Unmarshal(b, &got); err != nil {
		t.Fatal(err)
	}
	if cut, move := got[0].gap(powerCut), got[0].gap(plannedMove); cut != failed || move != none {
		t.Errorf("%s: %s, %s", b, cut, move)
	}
}

func TestPauses(t *testing.T) {
	ms := time.Millisecond
	if p := summarize([]time.Duration{60 * ms, 50 * ms, 240 * ms}, 2*time.Second); *p != (pauses{PerSecond: 1.5, MedianMs: 60, LongestMs: 240}) {
		t.Errorf("%+v", p)
	}
	if p := summarize(nil, time.Second); p.rate() != "0.0" || p.length() != none {
		t.Errorf("%s, %s", p.rate(), p.length())
	}
}

func TestRatioUsesTheHigherBaseline(t *testing.T) {
	r := report{Systems: []*system{
		{Name: aloneBefore, Served: []served{{Case: "rises", PerSecond: 200}, {Case: "falls", PerSecond: 500}, {Case: "fails", PerSecond: 200}}},
		{Name: "QEMU", Served: []served{{Case: "rises", PerSecond: 900}}},
		{Name: aloneAfter, Served: []served{{Case: "rises", PerSecond: 400}, {Case: "falls", PerSecond: 200}, {Case: "fails"}}},
	}}
	for name, want := range map[string]string{"rises": "0.250", "falls": "0.200", "fails": none} {
		if got := r.ratio(served{Case: name, PerSecond: 100}); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}
