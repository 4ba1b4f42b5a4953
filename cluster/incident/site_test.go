package incident

import (
	"strings"
	"testing"
	"time"
)

func TestASiteFailover(t *testing.T) {
	s := newScene(t)
	lost, began := s.now, s.now.Add(30*time.Second)
	s.wait(31 * time.Second)
	failover := Detail{Mark: MarkSiteFailover, Site: "north", SiteFailover: began, LostSince: lost.Add(-4 * time.Second)}
	s.mark("s", "retired", failover)
	failover.DownSince = lost
	s.mark("s", "ehr", failover)
	s.mark("s", "lab", failover)
	s.wait(2 * time.Second)
	s.mark("s", "ehr", Detail{Mark: MarkSiteStarted, Site: "north", SiteFailover: began, To: "s"})

	all := Build(s.records)
	if len(all) != 1 {
		t.Fatalf("%+v", all)
	}
	i := all[0]
	summary := i.Summary(func(at time.Time) string { return at.Format(time.TimeOnly) })
	for _, want := range []string{
		"Site north failed over to this site at 03:36:00", "ehr restarted on s after an outage of up to 33.0 s", "lab will restart on s",
		"retired failed over to s without starting", "of ehr since 2027-01-02 03:35:56 UTC", "Still down: lab",
	} {
		if !strings.Contains(summary, want) {
			t.Errorf("%q lacks %q", summary, want)
		}
	}

	// Each host of the first site may record it. A later failover is another incident.
	for _, host := range []string{"a", "b"} {
		s.mark(host, "ehr", Detail{Mark: MarkSiteTakenOver, Site: "south", SiteFailover: began.Add(time.Hour), LostSince: lost})
	}
	s.mark("s", "", Detail{Mark: MarkAcknowledged, ID: i.ID, Revision: i.Revision()})
	if all = Build(s.records); len(all) != 2 || len(all[0].Effects) != 1 || all[0].Effects[0].Outcome != TakenOver || all[1].AcknowledgedBy() != "ada" {
		t.Errorf("%+v", all)
	}
}
