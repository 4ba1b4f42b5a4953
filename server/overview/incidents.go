package overview

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/events/history"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const (
	// maxIncidentRecords limits incidents to this many of the newest events.
	maxIncidentRecords = 20_000
	// incidentTimeout is how long a member may take before its sealed copy is read instead.
	incidentTimeout = 5 * time.Second
)

// incidentCache keeps the incidents of all logs. They are read in the background, because a log or a member may hang.
type incidentCache struct {
	journal *Journal[incident.Record]

	mu            sync.Mutex
	running, next chan struct{} // closed when that read ends; nil if there is none
	began         time.Time     // start of the last completed read
	all           []incident.Incident
	warnings      []string
}

func newIncidentCache(h *history.History) *incidentCache {
	q := history.Query{Selection: history.Selection{Kinds: incident.Kinds, Incidents: true}, Newest: maxIncidentRecords, Timeout: incidentTimeout}
	return &incidentCache{journal: newJournal(h, q, 0, "records", incident.Read), warnings: []string{"the event logs have not been read yet"}}
}

// RefreshIncidents returns a channel that is closed once the incidents are no older than age. It does not block.
func (o *Overview) RefreshIncidents(age time.Duration) <-chan struct{} {
	c := o.incidents
	c.mu.Lock()
	defer c.mu.Unlock()
	done := make(chan struct{})
	switch {
	case time.Since(c.began) < age:
		close(done)
	case c.running == nil:
		c.running = done
		go c.read(o.ctx)
	case age > 0:
		done = c.running
	case c.next == nil: // the running read may have missed what the caller has just done
		c.next = done
	default:
		done = c.next
	}
	return done
}

func (c *incidentCache) read(ctx context.Context) {
	for again := true; again; {
		began, version, all := time.Now(), c.journal.version, c.all
		records, warnings, err := c.journal.Records(ctx, 0)
		if c.journal.version != version {
			all = incident.Build(records)
		}
		if err != nil {
			warnings = []string{"incidents may be missing: " + err.Error()}
		} else if len(records) == maxIncidentRecords {
			warnings = append(warnings, "incidents before "+records[0].At().Format(time.DateOnly)+" are listed only by `pollux report --archive`")
		}
		c.mu.Lock()
		close(c.running)
		c.began, c.all, c.warnings = began, all, warnings
		c.running, c.next, again = c.next, nil, c.next != nil
		c.mu.Unlock()
	}
}

// Incidents waits up to timeout for a refresh. It returns the incidents, newest first, and warnings about what may be
// missing.
func (o *Overview) Incidents(ctx context.Context, refreshed <-chan struct{}, timeout time.Duration) ([]incident.Incident, []string) {
	select {
	case <-refreshed:
	case <-ctx.Done():
	case <-time.After(timeout):
	}
	c := o.incidents
	c.mu.Lock()
	all, warnings := c.all, c.warnings
	c.mu.Unlock()
	if !o.d.Node().Current() { // its assignments may be older than the records
		return append([]incident.Incident{}, all...), warnings
	}
	return incident.Update(all, o.present, o.downOn), warnings
}

func (o *Overview) present(guest string) incident.GuestState {
	a, exists := o.d.Node().Guest(guest)
	if !exists {
		return incident.GuestState{}
	}
	h := o.d.Reports().Health(a)
	cutOff := slices.ContainsFunc(h.Reasons, func(r health.Reason) bool {
		return r.Code == health.NetworkLost || r.Code == health.NICSilent || r.Code == health.VLANMissing
	})
	return incident.GuestState{Assignment: a, Crashed: a.Halted == raftstate.HaltCrash || h.Crash != nil, Starting: h.State == health.Starting, ReplicaCutOff: cutOff}
}

// downOn returns the guests that ran on a host without a replica, and are down.
func (o *Overview) downOn(host string) (names []string) {
	for a := range o.d.Node().GuestsOf(host) {
		if a.Mode == raftstate.Solo && a.Primary.Host == host && health.IsDown(o.d.Reports().Health(*a).State) {
			names = append(names, a.Guest)
		}
	}
	return names
}
