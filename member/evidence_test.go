package member

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/incident/evidence"
	"github.com/pollux-ha/pollux/console"
)

// hasEvidence asks a member for the evidence of guest g, which failed over and was then switched over as a test. The
// stand-ins for its processes record nothing, so the operation is joined with the witness's record.
func hasEvidence(t *testing.T, m *machine, drill string) {
	t.Helper()
	for _, bad := range []string{"two\nlines", " ", strings.Repeat("x", 201)} {
		if _, err := m.client.Switchover(t.Context(), "g", console.SwitchoverRequest{Drill: bad}); !isCode(err, console.CodeInvalid) {
			t.Errorf("a test called %q: %v", bad, err)
		}
	}
	if _, err := m.client.Evidence(t.Context(), "never", time.Time{}); !isCode(err, console.CodeNoSuchGuest) {
		t.Errorf("a guest that never was: %v", err)
	}
	m.eventually("the evidence has the failover and the test", func() bool {
		r, err := m.client.Evidence(t.Context(), "g", time.Time{})
		return err == nil && r.Of(0) != nil && r.Of(0).Kind == evidence.Failover && !r.LastTest.IsZero() &&
			slices.ContainsFunc(r.Entries, func(e evidence.Entry) bool {
				return e.Move != nil && e.Move.Drill == drill && e.Move.To == "a" && e.Move.Decision != nil
			})
	})
	if r, err := m.client.Evidence(t.Context(), "g", time.Now().Add(-24*time.Hour)); err != nil || len(r.Entries) > 0 {
		t.Errorf("until yesterday: %+v, %v", r, err)
	}
}
