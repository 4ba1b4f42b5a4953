package web

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestPagesOfLoad(t *testing.T) {
	site := invented.Night().WithPast(time.Now()).Set("/alarms", []invented.M{
		{"id": "1", "code": "host-busy", "host": "b", "text": "b: its CPUs were 93 % busy"}, {"id": "2", "code": "disk-slow", "host": "a", "text": "a: slow"},
	})
	w := New(site, func() []Member { return nil })
	for path, wantTexts := range map[string][]string{
		"/load":                {"b is the busiest host now", "Its CPUs are 60 % busy, and 38 GiB of 64 GiB", "93 % busy", "2.7 cores", "0.7 cores", `href="/guests/ehr-db/load"`, "!a: slow", "!data for"},
		"/load?last=day":       {"b was the busiest host in the last 24 hours", "On average its CPUs were 60 % busy", "data for 12 h", "peak 75 %", `href="/hosts/a/load?last=day"`},
		"/hosts/a/load":        {"Load of a in the last 24 hours", "The guest using the most CPU time is ehr-db: 2.7 cores", ">64 GiB</text>", "CPU wait", "!93 % busy"},
		"/hosts/a":             {"Its CPUs are 30 % busy", `href="/hosts/a/load"`},
		"/hosts/w":             {`!href="/hosts/w/load"`},
		"/guests/ehr-db":       {"vCPU usage is 50 %", `href="/guests/ehr-db/load"`, "Added latency"},
		"/guests/ehr-db/load":  {"Protection overhead", "checkpoints and devices", `class="line dotted"`, ">100 %</text>", "in use (guest-reported)"},
		"/guests/ehr-web/load": {`href="/guests/ehr-web/load?last=month"`, "!last=now"},
	} {
		status, page := get(t, w, path)
		for _, text := range wantTexts {
			if text, not := strings.CutPrefix(text, "!"); status != http.StatusOK || strings.Contains(page, text) == not {
				t.Errorf("%s (%d): has %q: %t", path, status, text, not)
			}
		}
	}
	for _, path := range []string{"/load?last=year", "/hosts/nobody/load", "/guests/nobody/load"} {
		if status, _ := get(t, w, path); status != http.StatusNotFound {
			t.Errorf("%s: %d", path, status)
		}
	}
}

// What is not known is neither zero nor bridged, a value between two gaps is seen, and a peak outlasts the thinning.
func TestGapsAndPeaksAreDrawn(t *testing.T) {
	if got := trace([]*float64{new(0.0), new(1.0), nil, new(2.0), nil}, 2); got != "M0.0 80.0h0L75.0 40.0M225.0 0.0h0" {
		t.Error(got)
	}
	mean, peak := make([]*float64, 720), make([]*float64, 720)
	for i := range 600 {
		mean[i], peak[i] = new(0.1), new(0.2)
	}
	peak[301] = new(0.9)
	all := figures(guestCharts, console.Series{StepSeconds: 3600, Values: map[string][]*float64{"cpu_ratio": mean, "cpu_peak_ratio": peak}}, 0)
	if len(all) != 1 {
		t.Fatalf("%d plots of one that is known", len(all))
	}
	f := all[0]
	if len(f.Values) != maxPlotPoints || f.Values[100] != nil || *f.Others[0][50] != 0.9 || f.Legend[0].Figures != "mean 10 %, max 10 %" || f.Legend[1].Figures != "up to 90 %" {
		t.Errorf("%+v", f)
	}
	if svg := string(f.SVG()); !strings.Contains(svg, "data-day") || strings.Contains(svg, "data-time") {
		t.Errorf("a month is shown by the hour: %s", svg)
	}
}
