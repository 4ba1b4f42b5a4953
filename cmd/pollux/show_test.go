package main

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/console"
)

func TestHostShow(t *testing.T) {
	s := hospital(3, 0)
	r := &console.Readiness{
		Hosts:  []readiness.Host{{Name: "a", Sentence: "a must stay on.", Reasons: []console.Reason{{Text: "guest g0 runs there and can't move", Remedy: "wait"}}}},
		Losses: []readiness.Loss{{Member: "a", Sentence: "2 guests would not survive the loss of a."}},
	}
	all := []console.Alarm{alarms.New(alarms.Alarm{Code: alarms.ClockDiffers, Host: "a", Text: "a's clock"}), alarms.New(alarms.Alarm{Code: alarms.ClockDiffers, Host: "b", Text: "b's clock"})}
	h, err := hostOf("a", s, r, all)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := writePage(&out, h, func(w io.Writer) { showHost(w, h) }); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"a must stay on.", "guest g0 runs there and can't move", "to do: wait", "2 guests would not survive", "runs: g0, g1", "a's clock"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing:\n%s", want, out.String())
		}
	}
	if strings.Contains(out.String(), "b's clock") {
		t.Errorf("it has an alarm of b:\n%s", out.String())
	}
	if _, err := hostOf("c", s, r, all); err == nil || !strings.Contains(err.Error(), "the cluster has a, b, w") {
		t.Errorf("of a host that is not there: %v", err)
	}
}

// A guest that has ended with its host does not run there.
func TestShowAfterALoss(t *testing.T) {
	s := hospital(2, 0)
	g := &s.Guests[0]
	g.State, g.Spec.Hosts = health.Down, []string{g.Primary}
	h, err := hostOf(g.Primary, s, &console.Readiness{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	var host, guest strings.Builder
	showHost(&host, h)
	showGuest(&guest, &shownGuest{Guest: g})
	for text, want := range map[string]string{host.String(): "\nruns: -\n", guest.String(): "last primary"} {
		if !strings.Contains(text, want) || strings.Contains(text, "  primary") {
			t.Errorf("%q is missing:\n%s", want, text)
		}
	}
	if !strings.Contains(host.String(), "down, last ran here: "+g.Name) {
		t.Errorf("it does not show which guest is down:\n%s", &host)
	}
}

// A guest's state is shown once, followed by its meaning.
func TestGuestShow(t *testing.T) {
	for _, c := range []struct{ state, sentence, want string }{
		{"protected", "b takes over if a is lost.", "guest ehr is protected. b takes over if a is lost."},
		{"stopped", "It is stopped.", "guest ehr is stopped."},
	} {
		var out strings.Builder
		showGuest(&out, &shownGuest{Guest: &console.Guest{Name: "ehr", State: c.state}, Readiness: readiness.Guest{Sentence: c.sentence}})
		if first, _, _ := strings.Cut(out.String(), "\n"); first != c.want {
			t.Errorf("%q, want %q", first, c.want)
		}
	}
}

func TestAlarmOf(t *testing.T) {
	all := []console.Alarm{{ID: "abcdef"}, {ID: "abc123"}, {ID: "f00"}}
	for begin, want := range map[string]string{"f": "f00", "abc1": "abc123", "abc": "", "x": "", "": ""} {
		if got, err := findAlarm(all, begin); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v", begin, got, err)
		}
	}
}

func TestAge(t *testing.T) {
	for d, want := range map[time.Duration]string{-time.Hour: "0 s", 90 * time.Second: "1 min", 3*time.Hour + 5*time.Minute: "3 h 5 min", 72 * time.Hour: "3 days"} {
		if got := age(d); got != want {
			t.Errorf("%v: %q, want %q", d, got, want)
		}
	}
}
