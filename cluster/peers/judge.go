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

// Health decides how a guest is, by what the members have said so far. All has them say it anew.
func (r *Reports) Health(a raftstate.Assignment) health.Health { return r.Judge()(a) }

// Judge is Health for many guests at one moment.
func (r *Reports) Judge() func(raftstate.Assignment) health.Health {
	voters, since := r.client.node.VoterNames(), time.Now().Add(-r.Standby)
	silent, fenced := r.Silent(), fencedHosts(r.client.node.Out())
	return func(a raftstate.Assignment) health.Health {
		hosts := r.heard.hosts(a, voters, since)
		for name, why := range fenced {
			if h, answers := hosts[name]; answers {
				h.Hindrances = append(h.Hindrances, why)
				hosts[name] = h
			}
		}
		return health.Judge(health.Facts{Guest: a, Hosts: hosts, Silent: silent, Voters: voters})
	}
}

// fencedHosts are those that take no guest even where that is the last resort, and why. They may answer until their power is gone.
func fencedHosts(out []raftstate.Out) map[string]health.Reason {
	all := map[string]health.Reason{}
	for _, o := range out {
		p := eligibility.Place{Host: o.Host, Out: []raftstate.Out{o}}
		if p.Bars(eligibility.LastResort) != "" {
			text, remedy := eligibility.KeptOutWords(o)
			all[o.Host] = health.Reason{Code: health.HostFenced, Host: o.Host, Text: text, Remedy: remedy}
		}
	}
	return all
}

// Silent are the members that have not answered for so long that they count as lost, with when they answered last.
func (r *Reports) Silent() map[string]ipc.Moment {
	since := time.Now().Add(-r.Standby)
	all := r.heard.silent(since)
	if !r.Oversees() { // of those that it has not asked it knows nothing
		maps.DeleteFunc(all, func(member string, _ ipc.Moment) bool { return !r.heard.lost(member, since) })
	}
	return all
}

// Unresponsive reports whether a member was asked lately, and has not answered. Silent also has those that nobody has asked, as in a cluster
// where no guest runs.
func (r *Reports) Unresponsive(member string) bool {
	return r.heard.fails(member, time.Now().Add(-r.Standby))
}

// Hears says whether a member has answered so lately that it does not count as lost.
func (r *Reports) Hears(member string) bool { return r.heard.since(member, time.Now().Add(-r.Standby)) }

// Unable says why a host can't hold a copy of a guest: by its own words, or because the guest's primary does not reach it. That has to have been so for
// as long as a silent host is waited for; before that, and for a host that can, the answer is "".
func (r *Reports) Unable(a raftstate.Assignment, host string) string {
	return r.heard.unable(a, host, r.Standby, time.Now())
}

// Listen has an overseer ask the members from time to time while a guest runs. So a short silence can be told from a long one, even if people look at the
// cluster only now and then. What it learns of guests that run here goes into the event log.
func (r *Reports) Listen(ctx context.Context) {
	every := r.Standby / 4
	known := map[string]*health.Record{}
	for throttle.Sleep(ctx, every) {
		r.heard.forget(time.Now().Add(-missedFor * r.Standby))
		if r.heard.anyRuns() {
			r.round(ctx)
			known = r.record(known)
		}
	}
}

// record notes in the event log why guests that run here are without protection, once that has lasted, and when they have it again. It
// returns the records of these guests, for the next time.
func (r *Reports) record(known map[string]*health.Record) map[string]*health.Record {
	judge, all := r.Judge(), map[string]*health.Record{}
	for a := range r.client.node.GuestsOf(r.Name) {
		if !a.Runs() || a.Primary.Host != r.Name || a.Desired != raftstate.DesiredRunning || len(a.Spec.Hosts) < 2 || a.IsTrial() {
			continue
		}
		one := known[a.Guest]
		if one == nil {
			one = &health.Record{}
		}
		all[a.Guest] = one
		h := judge(*a)
		switch failed, mended := one.Look(h, int64(fencing.Boot()/time.Second), int64(r.Standby/time.Second)); {
		case failed:
			r.Records.Note(audit.Fault, a.Guest, a.Term, map[string]any{"what": "the guest is not protected", "state": h.State, "reason": h.Sentence()})
		case mended:
			r.Records.Note(audit.Heal, a.Guest, a.Term, map[string]any{"what": "the guest is " + h.State + " again"})
		}
	}
	return all
}
