package member

import (
	"math"
	"os"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/host/inventory"
	"github.com/pollux-ha/pollux/console"
)

// What two hosts report about themselves and the link between them.
func TestSurvey(t *testing.T) {
	t.Parallel()
	a := newMachine(t, "a")
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.start()
	b := joinAs(t, a, "b", "host", func(m *machine) { m.cfg.Bridges = map[string]string{"lan": "nowhere"} })
	a.catchesUp()
	a.eventually("b is registered", func() bool {
		s, err := a.client.Status(t.Context())
		return err == nil && alive(s) == 2
	})

	own, err := a.client.Survey(t.Context(), "a", console.SurveyRequest{})
	if err != nil || own.Host != "a" || own.Clock != nil {
		t.Errorf("a of itself: %+v, %v", own, err)
	}
	s, err := a.client.Survey(t.Context(), "b", console.SurveyRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if s.Host != "b" || s.Version != program.Version || s.Machine.Kernel == "" || s.Machine.Processors == 0 || s.MemoryAvailableBytes == 0 || s.StateFreeBytes == 0 ||
		s.Flush.Samples == 0 || s.Flush.Worst < s.Flush.P50 || s.Problem != "" {
		t.Errorf("b: %+v", s)
	}
	if len(s.Networks) == 0 || s.Networks[0].Name != "lan" || !s.Networks[0].Missing {
		t.Errorf("the bridge that b does not have: %+v", s.Networks)
	}
	if len(s.Links) != 1 || s.Links[0].Interface != "lo" || s.Links[0].MTU == 0 {
		t.Errorf("b's end of the link: %+v", s.Links)
	}
	if left, err := os.ReadDir(b.cfg.StateDir); err != nil || strings.Contains(strings.Join(names(left), " "), ".survey") {
		t.Errorf("the survey has left something in %v, %v", names(left), err)
	}
	brief, err := a.client.Survey(t.Context(), "b", console.SurveyRequest{Brief: true})
	if err != nil || brief.MemoryAvailableBytes == 0 || len(brief.Networks) != len(s.Networks) || brief.Flush.Samples != 0 || brief.Clock != nil {
		t.Errorf("b in brief: %+v, %v", brief, err)
	}
	// Both are on one machine: their clocks are the same.
	again, err := a.client.Survey(t.Context(), "b", console.SurveyRequest{ClockOnly: true})
	if err != nil || again.Clock == nil || again.Machine.Kernel != "" {
		t.Fatalf("the clock alone: %+v, %v", again, err)
	}
	if c := s.Clock; math.Abs(c.AheadMs) > c.WithinMs+1 {
		t.Errorf("b's clock: %+v", c)
	}
	if ppm, within := inventory.RatePPM(s.Clock, again.Clock); math.Abs(ppm) > within {
		t.Errorf("b's clock is %v ppm faster, within %v", ppm, within)
	}

	g, err := a.client.GaugeLink(t.Context(), "b", console.LinkRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if g.Problem != "" || g.By != "" || g.PacketBytes != g.MTU || g.MTU == 0 || g.RoundTrip.Samples == 0 || g.OutBytes < 1e5 || g.InBytes < 1e5 {
		t.Errorf("the link: %+v", g)
	}
	if _, err := a.client.GaugeLink(t.Context(), "b", console.LinkRequest{Link: 1}); !isCode(err, console.CodeRefused) {
		t.Errorf("a link that there is not: %v", err)
	}
	if _, err := a.client.GaugeLink(t.Context(), "a", console.LinkRequest{}); !isCode(err, console.CodeRefused) {
		t.Errorf("a link to itself: %v", err)
	}
	if _, err := a.client.Survey(t.Context(), "c", console.SurveyRequest{}); !isCode(err, console.CodeRefused) {
		t.Errorf("a host that there is not: %v", err)
	}
}

func names(entries []os.DirEntry) (all []string) {
	for _, e := range entries {
		all = append(all, e.Name())
	}
	return all
}
