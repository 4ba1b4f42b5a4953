package campaign

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/server/notify/deliver"
)

// webhookAddress is served on each host's loopback, but not on the witness's, so that a host sends the alerts.
const webhookAddress = "127.0.0.1:7780"

// webhook is a receiver of alerts.
type webhook struct {
	server http.Server

	mu     sync.Mutex
	got    map[string]bool // IDs
	sender string          // of the last message
}

func (h *webhook) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var d deliver.Document
	if err := json.NewDecoder(r.Body).Decode(&d); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sender = d.Member
	for _, item := range d.New {
		h.got[item.ID] = true
	}
}

func (r *run) openWebhook(ctx context.Context) error {
	h := &r.webhook
	h.got, h.server.Handler, h.server.ReadHeaderTimeout = map[string]bool{}, h, time.Minute
	for _, host := range []string{"a", "b"} {
		l, err := r.stage.Node(host).Listen(webhookAddress)
		if err != nil {
			return err
		}
		go func() { _ = h.server.Serve(l) }() // until it is closed
	}
	q := console.AddReceiverRequest{Operator: "campaign"}
	q.Name, q.Kind, q.URL = "campaign", alert.Webhook, "http://"+webhookAddress
	_, err := r.stage.Node("a").Client().AddReceiver(ctx, q)
	return err
}

// eventually repeats a check until it passes, and otherwise returns its last error.
func (r *run) eventually(ctx context.Context, what string, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, 2*r.options.waitTimeout()) // members take turns at long intervals
	defer cancel()
	return r.patiently("until "+what, func() error {
		for {
			if err := check(); err == nil || !throttle.Sleep(ctx, time.Second) {
				return err
			}
		}
	})
}

// checkNotifications cuts the power of the host that sends alerts while it runs the guest, and then compares the incidents with all injected faults.
func (r *run) checkNotifications(ctx context.Context) error {
	g, err := r.moveToSender(ctx)
	if err != nil {
		return err
	}
	last := &Outcome{Incidents: []Incident{{Power, Primary}}}
	last.begin(g)
	strokes := r.strokes(last.Incidents, g)
	if err := r.strike(ctx, strokes); err != nil {
		return err
	}
	rounds := append(slices.Clone(r.report.Incidents), last)
	return r.eventually(ctx, "each failover has reached the webhook", func() error {
		changes, err := r.roleChanges(ctx)
		if err != nil || len(changes) == 0 || changes[len(changes)-1].Term <= last.TermBefore {
			return errors.Join(err, errors.New("the witness has not recorded the last failover"))
		}
		all, err := r.stage.Node("w").Client().Incidents(ctx, console.IncidentsQuery{Limit: console.MaxIncidents})
		if err != nil {
			return err
		}
		r.webhook.mu.Lock()
		defer r.webhook.mu.Unlock()
		r.report.Causes = map[incident.Cause]int{}
		for _, i := range all.Incidents {
			if r.report.Causes[i.Cause]++; !r.webhook.got[i.ID] {
				return fmt.Errorf("the incident %s has not reached the webhook: %s. %s", i.ID, i.Title, i.Impact)
			}
		}
		return compareIncidents(all.Incidents, changes, rounds)
	})
}

func (r *run) moveToSender(ctx context.Context) (g *console.Guest, err error) {
	err = r.eventually(ctx, "the guest runs on the host that sends alerts", func() error {
		if g, err = r.stage.AwaitHealthy(ctx); err != nil {
			return err
		}
		r.webhook.mu.Lock()
		sender := r.webhook.sender
		r.webhook.mu.Unlock()
		switch sender {
		case "":
			return errors.New("the webhook has received nothing, not even the alarm about the CA's key")
		case g.Primary:
			return nil
		}
		if r.plannedFrom == 0 {
			r.plannedFrom = uint64(g.Term)
		}
		return errors.Join(r.stage.Switchover(ctx), errors.New("the guest is on the other host"))
	})
	return g, err
}

// roleChanges are the witness's records of a new primary. Incidents are not built from these.
func (r *run) roleChanges(ctx context.Context) (all []audit.Event, _ error) {
	log := audit.OpenHistory(r.stage.Node("w").Config.EventLog())
	for e, err := range log.Events(ctx, audit.Query{Filter: audit.Filter{Kinds: []audit.Kind{audit.Assignment}}}) {
		if err != nil {
			return nil, err
		}
		ours := r.plannedFrom != 0 && e.Term > r.plannedFrom && e.Detail["change"] == string(raftstate.Switchover)
		if from, to := e.Detail["from_primary"], e.Detail["primary"]; from != nil && to != nil && from != to && !ours {
			all = append(all, e)
		}
	}
	return all, nil
}

// causes are those that agree with a fault. Other kinds must cause no incident.
var causes = map[Kind]incident.Cause{
	Process: incident.Process, Power: incident.HostDown, Hang: incident.Stall, Stutter: incident.Stall, Memory: incident.Memory,
	Disk: incident.Disk, DiskHang: incident.Disk, Isolate: incident.Network, Cable: incident.Network, Link: incident.Network,
	Deaf: incident.Network, Mute: incident.Network, Loss: incident.Network, Slow: incident.Network, Narrow: incident.Network,
}

// explains reports whether a round's faults agree with a cause, or the cause is stated as unknown.
func (o *Outcome) explains(c incident.Cause) bool {
	return slices.ContainsFunc(o.Incidents, func(i Incident) bool {
		want, faulty := causes[i.Kind]
		return i.Target != Witness && (faulty && (c == want || c == incident.Unknown) || c == incident.Unreachable && effects[i.Kind].word)
	})
}

// compareIncidents checks that each unplanned role change is in exactly one incident with the right cause, and that there are no others.
func compareIncidents(all []console.Incident, changes []audit.Event, rounds []*Outcome) error {
	byTerm := map[uint64][]console.Incident{}
	for _, i := range all {
		if !slices.ContainsFunc(rounds, func(o *Outcome) bool { return o.explains(i.Cause) }) {
			return fmt.Errorf("no injected fault explains the incident %s: %s", i.ID, i.Explanation)
		}
		for _, e := range i.Effects {
			if e.Term != 0 && e.Outcome != incident.ReplicaLost {
				byTerm[uint64(e.Term)] = append(byTerm[uint64(e.Term)], i)
			}
		}
	}
	for _, e := range changes {
		n := len(rounds) - 1
		for n > 0 && rounds[n].TermBefore >= e.Term {
			n--
		}
		round, found, live := rounds[n], byTerm[e.Term], e.Detail["change"] == string(raftstate.Switchover)
		delete(byTerm, e.Term)
		switch {
		case len(found) == 0 && live && (round.has(Switchover) || round.has(DaemonEnd)):
		case len(found) != 1:
			return fmt.Errorf("the %v of term %d, after %v, is in %d incidents", e.Detail["change"], e.Term, round.Incidents, len(found))
		case round.explains(found[0].Cause):
		case e.Detail["change"] == string(raftstate.Promote) || n == 0 || !rounds[n-1].explains(found[0].Cause): // a host may give the guest away after its repair
			return fmt.Errorf("the incident of term %d, after %v, has the cause %s: %s", e.Term, round.Incidents, found[0].Cause, found[0].Explanation)
		}
	}
	if len(byTerm) > 0 {
		return fmt.Errorf("incidents without an unplanned change of roles, by term: %+v", byTerm)
	}
	return nil
}
