package member

import (
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
)

func TestMetricsShowAFailoverAfterReprotection(t *testing.T) {
	t.Parallel()
	a, b, _ := trio(t, func(m *machine) { m.cfg.APIAddress = freeAddress(t) })
	token := a.addUser("prometheus", auth.Viewer)
	exposes := func(series string) bool {
		r, err := http.NewRequestWithContext(t.Context(), "GET", "https://"+a.cfg.APIAddress+"/metrics", nil)
		succeeds(t, err)
		r.Header.Set("Authorization", "Bearer "+token)
		resp, err := a.trusted().RoundTrip(r)
		succeeds(t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		succeeds(t, err)
		return strings.Contains(string(text), "\n"+series)
	}
	_, err := a.client.Create(t.Context(), console.CreateRequest{Name: "g", Spec: spec(), Start: true})
	succeeds(t, err)
	succeeds(t, syscall.Kill(process(b.sees("protected", protectedBy("a", "b")), "a").PID, syscall.SIGKILL))
	a.sees("protected again", protectedBy("b", "a"))
	const unacknowledged, failover = `pollux_unacknowledged_incidents{severity="act"`, `pollux_guest_failover_timestamp_seconds{guest="g"}`
	a.eventually("the metrics show the failover", func() bool { return exposes(unacknowledged) && exposes(failover) })
	found, err := a.client.Incidents(t.Context(), console.IncidentsQuery{})
	succeeds(t, err)
	_, err = a.client.AcknowledgeIncident(t.Context(), found.Incidents[0].ID, console.AcknowledgeRequest{})
	succeeds(t, err)
	a.eventually("only the time remains", func() bool { return !exposes(unacknowledged) && exposes(failover) })
}
