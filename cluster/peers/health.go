package peers

import (
	"context"
	"maps"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// Health evaluates a guest from the cached reports. Call All to refresh them.
func (r *Reports) Health(a raftstate.Assignment) health.Health { return r.Evaluator()(a) }

// Evaluator returns a function like Health, for evaluating many guests at one point in time.
func (r *Reports) Evaluator() func(raftstate.Assignment) health.Health {
	voters, since := r.client.node.VoterNames(), time.Now().Add(-r.Standby)
	silent, fenced := r.Silent(), fencedHosts(r.client.node.Quarantines())
	return func(a raftstate.Assignment) health.Health {
		hosts := r.cache.hosts(a, voters, since)
		for name, why := range fenced {
			if h, responding := hosts[name]; responding {
				h.Obstacles = append(h.Obstacles, why)
				hosts[name] = h
			}
		}
		return health.Evaluate(health.Facts{Guest: a, Hosts: hosts, Silent: silent, Voters: voters})
	}
}

// fencedHosts returns the hosts that accept no guest even as a last resort, with the reason. They may respond until
// their power is cut.
func fencedHosts(out []raftstate.Quarantine) map[string]health.Reason {
	all := map[string]health.Reason{}
	for _, o := range out {
		p := eligibility.Candidate{Host: o.Host, Out: []raftstate.Quarantine{o}}
		if p.Ineligible(eligibility.LastResort) != "" {
			text, remedy := eligibility.QuarantineParts(o)
			all[o.Host] = health.Reason{Code: health.HostFenced, Host: o.Host, Text: text, Remedy: remedy}
		}
	}
	return all
}

// Silent returns the members that have not responded for so long that they count as lost, with the time of their last
// response.
func (r *Reports) Silent() map[string]ipc.Timestamp {
	since := time.Now().Add(-r.Standby)
	all := r.cache.silent(since)
	if !r.Oversees() { // it knows nothing about members that it has not queried
		maps.DeleteFunc(all, func(member string, _ ipc.Timestamp) bool { return !r.cache.lost(member, since) })
	}
	return all
}

// Unresponsive reports whether a member was queried recently and has not responded. Silent also includes members that
// were not queried, as in a cluster where no guest runs.
func (r *Reports) Unresponsive(member string) bool {
	return r.cache.failing(member, time.Now().Add(-r.Standby))
}

// Responsive reports whether a member has responded recently enough not to count as lost.
func (r *Reports) Responsive(member string) bool {
	return r.cache.respondedSince(member, time.Now().Add(-r.Standby))
}

// Unable returns why a host can't hold a guest's replica, by its own report or because the guest's primary can't reach
// it. The problem must have lasted as long as a silent host is waited for. Until then, and for a host that can, the
// result is "".
func (r *Reports) Unable(a raftstate.Assignment, host string) string {
	return r.cache.unable(a, host, r.Standby, time.Now())
}

// Run polls the members periodically while any guest runs. That distinguishes a short silence from a long one, even if
// users view the cluster only now and then. It logs what it learns about the guests that run here in the event log.
func (r *Reports) Run(ctx context.Context) {
	interval := r.Standby / 4
	known := map[string]*health.Record{}
	for throttle.Sleep(ctx, interval) {
		r.cache.forget(time.Now().Add(-streamFailureFactor * r.Standby))
		if r.cache.anyRuns() {
			r.round(ctx)
			known = r.record(known)
		}
	}
}

// record logs why guests that run here are unprotected, once that has persisted, and when they are protected again. It
// returns those guests' records for the next call.
func (r *Reports) record(known map[string]*health.Record) map[string]*health.Record {
	evaluate, all := r.Evaluator(), map[string]*health.Record{}
	for a := range r.client.node.GuestsOf(r.Name) {
		if !a.Runs() || a.Primary.Host != r.Name || a.Desired != raftstate.DesiredRunning || len(a.Spec.Hosts) < 2 || a.IsTrial() {
			continue
		}
		one := known[a.Guest]
		if one == nil {
			one = &health.Record{}
		}
		all[a.Guest] = one
		h := evaluate(*a)
		switch failed, recovered := one.Update(h, int64(fencing.Boot()/time.Second), int64(r.Standby/time.Second)); {
		case failed:
			r.Records.Note(audit.Fault, a.Guest, a.Term, map[string]any{"what": "the guest is not protected", "state": h.State, "reason": h.Sentence()})
		case recovered:
			r.Records.Note(audit.Heal, a.Guest, a.Term, map[string]any{"what": "the guest is " + h.State + " again"})
		}
	}
	return all
}
