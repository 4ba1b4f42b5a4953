package e2e

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/tools/demo"
)

// awaitIncident waits until all members list so many incidents, of which the newest is resolved with this cause.
func (s *sleeper) awaitIncident(count int, cause incident.Cause) (newest *console.Incident) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), waitLimit)
	defer cancel()
	for _, member := range []string{"a", "b", "w"} {
		for c := s.stage.Node(member).Client(); ; {
			all, err := c.Incidents(ctx, console.IncidentsQuery{})
			if err == nil && len(all.Incidents) == count {
				i, err := c.Incident(ctx, all.Incidents[0].ID)
				if err == nil && i.Cause == cause && !i.Open() && len(i.Measurements) > 0 && (newest == nil || newest.ID == i.ID) {
					newest = i
					break
				}
			}
			if !throttle.Sleep(ctx, 200*time.Millisecond) {
				s.t.Fatalf("%s does not list %d incidents, the newest by %s: %+v, %v", member, count, cause, all, err)
			}
		}
	}
	return newest
}

func TestIncidents(t *testing.T) {
	if !session(t) {
		return
	}
	must := func(err error) { t.Helper(); uplinktest.Must(t, err) }
	stage := newStageWith(t, demo.Options{Silence: 2 * time.Second})
	s := &sleeper{t: t, stage: stage, name: demo.GuestName}
	expectOutput := func(member, want string, args ...string) string {
		t.Helper()
		out, err := stage.Node(member).Command(t.Context(), "", args...)
		if err != nil || !strings.Contains(out, want) {
			t.Fatalf("%v lacks %q: %v\n%s", args, want, err, out)
		}
		return out
	}
	moved := func(from *console.Guest) {
		s.await("it failed over", func(g *console.Guest) bool { return g.Primary == from.Replica })
	}
	must(stage.Switchover(t.Context()))

	g := s.protected()
	pid := g.Processes[slices.IndexFunc(g.Processes, func(p console.Process) bool { return p.Host == g.Primary })].PID
	must(stage.Node(g.Primary).Signal(pid, unix.SIGSTOP))
	moved(g)
	_ = stage.Node(g.Primary).Signal(pid, unix.SIGCONT) // its daemon may have killed it
	stall := s.awaitIncident(1, incident.Stall)
	if why := expectOutput("w", "stalled", "why", s.name); strings.Contains(why, "was lost") || strings.Contains(why, "No action") {
		t.Error(why)
	}
	expectOutput("w", "INCIDENT "+stall.ID, "status")
	expectOutput("a", "ticket 12", "incident", "acknowledge", stall.ID[:6], "--note", "ticket 12")
	expectOutput("w", "ticket 12", "incident", "show", stall.ID)
	if out := expectOutput("w", "", "status") + expectOutput("w", stall.ID, "report"); strings.Contains(out, "INCIDENT "+stall.ID) || strings.Contains(out, "nobody yet") {
		t.Errorf("after the acknowledgement:\n%s", out)
	}

	// A reboot, which here changes only the saved boot ID.
	g = s.protected()
	s.power(g.Primary, false)
	moved(g)
	path := filepath.Join(stage.Node(g.Primary).Config.StateDir, "measurements.json")
	var saved map[string]json.RawMessage
	b, err := os.ReadFile(path)
	must(err)
	must(json.Unmarshal(b, &saved))
	saved["boot"] = json.RawMessage(`"earlier"`)
	b, err = json.Marshal(saved)
	must(err)
	must(os.WriteFile(path, b, 0o600))
	s.power(g.Primary, true)
	expectOutput("w", "rebooted without a shutdown", "incident", "show", s.awaitIncident(2, incident.HostDown).ID)
	p := &planter{t: t, stage: stage, secrets: map[string]string{"ticket 12": "note"}}
	p.bundle(map[string]string{"cluster/incidents.json": "stalled", "cluster/incidents.*": `"samples"`})

	g = s.protected()
	expectOutput(g.Primary, "", "fault", "report", "A1", "--errors", "100000")
	moved(g)
	if i := s.awaitIncident(3, incident.Memory); i.Effects[0].Outcome != incident.Evacuated {
		t.Errorf("failing memory: %+v", i)
	}
}
