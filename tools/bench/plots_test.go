package bench

import (
	"encoding/xml"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// drawn is a report with rows for every chart. One has a name that is markup where it is not made text.
func drawn() *Report {
	r := &Report{Machine: "2 x Processor", Commit: "0123abc", Started: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)}
	split := phases{}
	for i, name := range failoverPhases {
		split.add(name, time.Duration(i+2)*time.Millisecond)
	}
	r.Rows = []Row{
		row("P1", "100 pages", "ms", samples{0.14}).against(0.13).atMost(1.3),
		row("P1", "1000 pages", "ms", samples{0.62}).against(0.6).atMost(1.3),
		row("P1", "4000 pages", "ms", samples{2.2}).against(2.1).atMost(1.3),
		row("P2a", "a <guest> & \"its\" work", "1/s", samples{990}).against(1000).toReach(0.98),
		row("P2b", "SET, redis-benchmark, 50 clients", "1/s", samples{8850}).against(13380).toReach(0.85),
		row("P3", "GET"+closedLoopCase, "ms", samples{0.5, 0.5, 0.9}).against(0.2),
		{ID: "P3", Case: "GET" + addedCase + "p50", Unit: "ms", Value: 0.3, P50: 0.3, P90: 0.4, P99: 0.5, Samples: 3},
		row("P4", "the process that runs the guest is killed, leader on the witness", "ms", samples{20, 20, 40}).atMost(30).split(split),
	}
	return r
}

func TestPlotsAreXMLWithTheirText(t *testing.T) {
	dir := t.TempDir()
	if err := drawn().WritePlots(dir); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string][]string{
		"throughput.svg": {`a <guest> & "its" work`, "99 %: 990 of 1,000 per second", "percent of unprotected throughput"},
		"latency.svg":    {"GET, median", "milliseconds", "added by protection"},
		"takeover.svg":   {"guest process killed, leader on the witness", "20 ms", "detect"},
		"pause.svg":      {"milliseconds", "pages dirtied since the previous checkpoint"},
	} {
		texts := textsOf(t, filepath.Join(dir, name))
		for _, s := range want {
			if !slices.Contains(texts, s) {
				t.Errorf("%s has no text %q; it has %q", name, s, texts)
			}
		}
	}
}

// textsOf parses a plot and returns the texts in it.
func textsOf(t *testing.T, path string) (texts []string) {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for d := xml.NewDecoder(f); ; {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			return texts
		}
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		if s, ok := token.(xml.CharData); ok && strings.TrimSpace(string(s)) != "" {
			texts = append(texts, string(s))
		}
	}
}

func TestNoRowsNoPlots(t *testing.T) {
	dir := t.TempDir()
	if err := (&Report{}).WritePlots(dir); err != nil {
		t.Fatal(err)
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("%v, %v", files, err)
	}
}
