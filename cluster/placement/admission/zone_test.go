package admission

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// London and UTC agree in winter, and a Windows that starts on the other host in summer is an hour off.
func TestHostsInOtherTimeZones(t *testing.T) {
	zone := func(name string) string {
		l, err := time.LoadLocation(name)
		if err != nil {
			t.Skip("this machine knows no time zones")
		}
		return zoneOf(time.Date(2026, 12, 21, 0, 0, 0, 0, l))
	}
	for _, c := range []struct{ clock, a, b, want string }{
		{raftstate.ClockLocal, zone("Europe/London"), zone("UTC"), "(a has UTC+00:00 in January and UTC+01:00 in July, b has UTC+00:00)"},
		{raftstate.ClockLocal, zone("Europe/Berlin"), zone("Europe/Paris"), ""},
		{raftstate.ClockLocal, zone("Europe/Berlin"), "", ""},
		{raftstate.ClockUTC, zone("Europe/Berlin"), zone("UTC"), ""},
	} {
		got := strings.Join(otherZones(raftstate.Spec{Hosts: []string{"a", "b"}, Clock: c.clock}, []string{c.a, c.b}), "")
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
