package incident

import (
	"cmp"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/incident/evidence"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// key finds records. name is a guest, a host, a process or an incident, depending on the mark.
type key struct {
	mark Mark
	name string
	term raftstate.Term
}

// index holds the records of all members without duplicates. Each list is ordered by time.
type index struct {
	effects []*Record
	sites   []*Record // the guests of site failovers
	by      map[key][]*Record
	moves   map[key]*evidence.Move
}

func newIndex(records []Record) *index {
	sorted := make([]*Record, len(records))
	for n := range records {
		sorted[n] = &records[n]
	}
	slices.SortFunc(sorted, func(a, b *Record) int {
		return cmp.Or(a.At().Compare(b.At()), cmp.Compare(a.Guest, b.Guest), cmp.Compare(a.Term, b.Term), cmp.Compare(a.event.Hash, b.event.Hash))
	})
	x := &index{by: map[key][]*Record{}, moves: map[key]*evidence.Move{}}
	seen, proofs := map[key]bool{}, map[string][]audit.Event{}
	for _, r := range sorted {
		if seen[r.identity()] {
			continue
		}
		if seen[r.identity()] = true; r.event.Kind == audit.Evidence {
			proofs[r.Guest] = append(proofs[r.Guest], r.event)
		}
		x.add(r)
	}
	for guest, events := range proofs {
		for _, e := range evidence.Join(guest, evidence.Logs{Events: events}).Entries {
			if e.Move != nil {
				x.moves[key{name: guest, term: e.Move.Term}] = e.Move
			}
		}
	}
	return x
}

// identity returns a key that is the same for all members' records of one decision.
func (r *Record) identity() key {
	if r.Mark == MarkChange || r.Mark == MarkRecovered {
		return key{r.Mark, r.Guest, r.Term}
	}
	return key{name: r.event.Hash}
}

func (x *index) add(r *Record) {
	file := func(name string) {
		k := key{r.Mark, name, 0}
		x.by[k] = append(x.by[k], r)
	}
	switch r.Mark {
	case MarkChange, MarkCrash, MarkMemoryRepair, MarkDiskRepair:
		x.effects = append(x.effects, r)
	case MarkSiteFailover, MarkSiteTakenOver:
		x.sites = append(x.sites, r)
	case MarkRecovered, MarkSiteStarted:
		file(r.Guest)
	case MarkAcknowledged:
		file(r.ID)
	case MarkExit, MarkHung, MarkShutdown, markLoser:
		if r.Process != "" {
			file(r.Process)
		}
	case MarkUnreachable, MarkFenced, MarkMeasurements:
		file(r.host())
		for _, process := range r.Lost {
			file(process)
		}
	}
}

// about returns the first record with a mark about the process that lost its guest in a change, or nil.
func (x *index) about(mark Mark, change *Record) *Record {
	return first(x.by[key{mark, change.Process, 0}])
}

// between returns the records with a mark about a host or guest in a period.
func (x *index) between(mark Mark, name string, from, to time.Time) []*Record {
	all := x.by[key{mark, name, 0}]
	position := func(t time.Time) int {
		n, _ := slices.BinarySearchFunc(all, t, func(r *Record, t time.Time) int { return r.At().Compare(t) })
		return n
	}
	return all[position(from):position(to)]
}

// recovery returns the record of a guest's first recovery since a change, or nil.
func (x *index) recovery(change *Record) *Record {
	all := x.by[key{MarkRecovered, change.Guest, 0}]
	if n := slices.IndexFunc(all, func(r *Record) bool { return r.Term >= change.Term }); n >= 0 {
		return all[n]
	}
	return nil
}

// downSince returns when the host of a guest that has restarted without a failover was last known to run, or zero if it
// did not go down.
func (x *index) downSince(change *Record) time.Time {
	back := x.about(MarkMeasurements, change)
	if change.Effect != Restarted || change.Reason != "" || back == nil || len(back.Samples) == 0 {
		return time.Time{}
	}
	if last := back.Samples[len(back.Samples)-1].At; last.Before(change.At()) {
		return last
	}
	return time.Time{}
}

// History is how far back a host keeps samples.
const History = 3 * time.Minute

// samples returns what a host measured around an effect, or last before it went down.
func (x *index) samples(host string, effect *Record) []Sample {
	at := effect.At()
	r := first(x.between(MarkMeasurements, host, at, at.Add(History)))
	if saved := x.about(MarkMeasurements, effect); saved != nil && saved.host() == host && (r == nil || saved.At().Before(r.At())) {
		r = saved
	}
	if r == nil {
		return nil
	}
	return r.Samples
}

func first(all []*Record) *Record {
	if len(all) == 0 {
		return nil
	}
	return all[0]
}
