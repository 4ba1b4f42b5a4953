package maintenanceplan

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/maintenance"
)

func hour(h int) time.Time { return time.Date(2027, 1, 9, h, 0, 0, 0, time.UTC) }

func TestDecideAboutWindows(t *testing.T) {
	w, missed := &Window{From: hour(2), Until: hour(4)}, &Window{From: hour(2), Until: hour(4), Missed: true}
	timed, byHand := &maintenance.Host{Timed: true}, &maintenance.Host{}
	for _, c := range []struct {
		name string
		w    *Window
		work *maintenance.Host
		hour int
		want Step
	}{
		{"ahead", w, nil, 1, Wait},
		{"on time", w, nil, 2, Begin},
		{"the cluster is back in time", w, nil, 3, Begin},
		{"it is back too late", w, nil, 4, Miss},
		{"missed once", missed, nil, 5, Wait},
		{"missed, and the clock is put back", missed, nil, 3, Wait},
		{"under way", w, timed, 3, Wait},
		{"the next leader's clock is behind", w, timed, 1, Wait},
		{"over", w, timed, 4, End},
		{"called off while it began", nil, timed, 2, End},
		{"begun by hand", w, byHand, 3, Wait},
		{"what was begun by hand is ended by hand", w, byHand, 4, Forget},
		{"no window", nil, byHand, 4, Wait},
	} {
		if got := Decide(c.w, c.work, hour(c.hour)); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
}

func TestCheckWindow(t *testing.T) {
	for want, w := range map[string]Window{
		"":                             {From: hour(2).Add(-time.Second), Until: hour(3)},
		"specify the start and end of": {From: hour(3)},
		"is in the past":               {From: hour(1), Until: hour(3)},
		"after its start":              {From: hour(3), Until: hour(3)},
		"366 days ahead":               {From: hour(24 * 367), Until: hour(24 * 368)},
		"more than 31 days":            {From: hour(3), Until: hour(24 * 32)},
		"501 bytes":                    {From: hour(3), Until: hour(4), Note: strings.Repeat("x", maintenance.MaxNoteBytes+1)},
	} {
		if err := w.Check(hour(2)); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", w, err, want)
		}
	}
	w := Window{From: hour(2), Until: hour(4)}
	if w.StartProblem(hour(2)) != "" || !strings.Contains(w.StartProblem(hour(3)), "no quorum") {
		t.Errorf("a window that is never started: %q, later %q", w.StartProblem(hour(2)), w.StartProblem(hour(3)))
	}
}
