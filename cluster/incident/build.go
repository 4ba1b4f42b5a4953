package incident

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/incident/evidence"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// recurrenceWindow is how far apart the effects of a failing component, or the crashes of a guest, may be in one
	// incident.
	recurrenceWindow = time.Hour
	// recurrenceThreshold incidents with the same host and cause within recurrenceWindow make the last one recurring.
	recurrenceThreshold = 3
	// maxRepeats bounds the crashes and repairs of one guest in a timeline.
	maxRepeats = 3
)

// group holds the records of one incident, oldest first.
type group struct {
	records []*Record
	moved   map[string]bool // guests whose roles have changed
}

// Build returns the incidents in some records, newest first.
func Build(records []Record) []Incident {
	x := newIndex(records)
	groups := x.groups()
	all, earlier := make([]Incident, len(groups)), map[key][]time.Time{}
	for n, g := range groups {
		i := x.incident(g)
		same := key{mark: string(i.Cause), name: i.Host}
		earlier[same] = append(earlier[same], i.At)
		if times := earlier[same]; len(times) >= recurrenceThreshold && i.At.Sub(times[len(times)-recurrenceThreshold]) < recurrenceWindow {
			i.Recurring = true
		}
		all[len(all)-1-n] = i
	}
	for _, i := range x.siteIncidents() {
		n := slices.IndexFunc(all, func(o Incident) bool { return !o.At.After(i.At) })
		if n < 0 {
			n = len(all)
		}
		all = slices.Insert(all, n, i)
	}
	return all
}

// groups partitions the records into incidents. It does not depend on the diagnosis, so an incident keeps its ID when
// its cause becomes known.
func (x *index) groups() (all []*group) {
	latest, byReturn, byHost := map[key]*group{}, map[*Record]*group{}, map[string][]*group{}
	var lost []*Record
	var outage *group // the last one that begins with a restart after its host was down
	for _, r := range x.effects {
		if r.Effect == ReplicaLost {
			lost = append(lost, r)
		}
		if r.Effect == ReplicaLost || x.about(MarkShutdown, r) != nil {
			continue
		}
		cause := r.ownCause()
		ofHost, ofGuest, back := key{mark: string(cause), name: r.host()}, key{mark: r.Mark, name: r.Guest}, x.about(MarkMeasurements, r)
		g, window := latest[ofHost], recurrenceWindow
		if cause == Unknown || cause == GuestCrash {
			window = correlationWindow + r.delay()
		}
		switch {
		case cause == GuestCrash && latest[ofGuest].accepts(r, recurrenceWindow):
			g = latest[ofGuest]
		case cause == Unknown && byReturn[back] != nil: // a guest without a replica restarts only when its host is back
			g = byReturn[back]
		case outage != nil && x.downSince(r).Sub(x.downSince(outage.records[0])).Abs() <= 2*SampleInterval: // hosts that went down together
			g = outage
		case !g.accepts(r, window):
			g = &group{moved: map[string]bool{}}
			all, latest[ofHost] = append(all, g), g
			if !x.downSince(r).IsZero() {
				outage = g
			}
			if cause != GuestCrash && x.about(MarkExit, r) == nil { // the fault may have hit other processes too
				byHost[r.host()] = append(byHost[r.host()], g)
			}
		}
		g.records, latest[ofGuest] = append(g.records, r), g
		g.moved[r.Guest] = g.moved[r.Guest] || r.Effect.changesRoles()
		if back != nil && cause == Unknown {
			byReturn[back] = g
		}
	}
	addLostReplicas(byHost, lost)
	return all
}

func addLostReplicas(byHost map[string][]*group, lost []*Record) {
	for _, r := range lost {
		near := byHost[r.host()]
		n, _ := slices.BinarySearchFunc(near, r.At().Add(-correlationWindow), func(g *group, t time.Time) int { return g.records[0].At().Compare(t) })
		if n < len(near) && near[n].records[0].At().Sub(r.At()) <= correlationWindow+near[n].records[0].delay() && !near[n].moved[r.Guest] {
			near[n].records, near[n].moved[r.Guest] = append(near[n].records, r), true
		}
	}
}

// accepts reports whether a record continues a group. If a guest leaves a host for the second time, that is another
// fault.
func (g *group) accepts(r *Record, window time.Duration) bool {
	if g == nil || r.Effect.changesRoles() && g.moved[r.Guest] {
		return false
	}
	return cmp.Or(r.First, r.At()).Sub(g.records[len(g.records)-1].At()) <= window
}

// id returns the ID of an incident that begins with this record.
func (r *Record) id() string {
	logged := r.Of(cmp.Or(r.logged, r.Guest))
	k := logged.identity()
	return fmt.Sprintf("%.6x", sha256.Sum256(fmt.Appendf(nil, "%s %d %d", k.name, k.term, r.At().Unix())))
}

func (x *index) incident(g *group) Incident {
	lead := g.records[0]
	i := Incident{ID: lead.id(), At: lead.At(), Host: lead.host()}
	i.Recurring = lead.ownCause() != Unknown && g.records[len(g.records)-1].At().Sub(i.At) > 2*correlationWindow
	var best diagnosis
	positions, clues := map[key]int{}, map[string]bool{}
	for _, r := range g.records {
		d := x.diagnose(r)
		if best.cause == "" || d.rank() > best.rank() {
			best = d
		}
		e := x.effect(r, d.cause)
		k := key{string(e.Outcome), e.Guest, e.Term}
		if _, again := positions[k]; again {
			i.Effects[positions[k]].Count += e.Count
		} else {
			positions[k], i.Effects = len(i.Effects), append(i.Effects, e)
		}
		if i.Effects[positions[k]].Count <= maxRepeats {
			i.Timeline = append(i.Timeline, Step{e.At, e.sentence([]string{e.Guest}) + because(r.Reason)})
		}
		for _, clue := range d.clues {
			if !clues[clue.Text] {
				clues[clue.Text], i.Timeline = true, append(i.Timeline, clue)
			}
		}
	}
	i.Cause, i.Title, i.Explanation, i.Action = best.cause, best.title, best.explanation, best.action
	if crashed := i.guests(Crashed); len(crashed) > 1 {
		i.Title = fmt.Sprintf("%d guests crashed on host %s", len(crashed), i.Host)
	}
	i.Impact, i.Loss = i.impact(), i.loss()
	x.addOutage(&i, g)
	x.addMeasurements(&i, lead)
	x.addRecovery(&i, g)
	for _, r := range g.records { // its ID changes if a late log gives it an earlier first record
		x.addAcknowledgements(&i, r.id())
	}
	slices.SortStableFunc(i.Timeline, func(a, b Step) int { return a.At.Compare(b.At) })
	return i
}

func (x *index) effect(r *Record, cause Cause) Effect {
	e := Effect{Guest: r.Guest, Outcome: Repaired, At: r.At(), Host: r.event.Host, Cause: cause, Count: max(1, r.Count), LossPossible: r.Rewound}
	switch r.Mark {
	case MarkCrash:
		e.Outcome = Crashed
	case MarkChange:
		e.Outcome, e.Host, e.Term = r.Effect, r.To, r.Term
	}
	if since := x.downSince(r); !since.IsZero() {
		e.PauseUS = e.At.Sub(since).Microseconds()
	}
	m := x.moves[key{name: e.Guest, term: e.Term}]
	if m == nil || m.Survivor == nil {
		return e
	}
	e.LossPossible = m.Basis == evidence.Contradicted
	// Unlike Move.GapUS this ends when the guest runs: an idle guest sends its first frame much later.
	for _, phase := range []*int64{m.Survivor.DetectUS, m.Survivor.DecideUS, m.Survivor.ActivateUS} {
		if phase != nil && e.Outcome == Continued && !r.Reported { // a failing host may have held the guest before it gave up
			e.PauseUS += *phase
		}
	}
	return e
}

// addOutage dates an incident that was only recorded when its hosts came back.
func (x *index) addOutage(i *Incident, g *group) {
	since := x.downSince(g.records[0])
	if since.IsZero() {
		return
	}
	var hosts []string
	for _, r := range g.records {
		if at := x.downSince(r); !at.IsZero() && !slices.Contains(hosts, r.host()) {
			hosts, i.Timeline = append(hosts, r.host()), append(i.Timeline, Step{at, "Host " + r.host() + " was last known to run"})
		}
	}
	if i.At = since; len(hosts) > 1 {
		slices.Sort(hosts)
		i.Title = "Hosts " + textfmt.Some(hosts, maxNames) + " failed together"
		i.Action = "Check what these hosts share, such as power and cooling."
	}
}

func (x *index) addMeasurements(i *Incident, lead *Record) {
	hosts := []string{i.Host}
	for _, e := range i.Effects {
		if !slices.Contains(hosts, e.Host) {
			hosts = append(hosts, e.Host)
		}
	}
	for _, host := range hosts {
		if samples := x.samples(host, lead); len(samples) > 0 {
			i.Measurements = append(i.Measurements, Measurements{host, samples})
		}
	}
}

func (x *index) addRecovery(i *Incident, g *group) {
	for _, r := range g.records {
		if r.Mark != MarkChange {
			continue
		}
		switch back := x.recovery(r); {
		case back == nil:
			i.Pending = append(i.Pending, r.Guest)
		case back.Term > r.Term && back.To != "":
			i.Timeline = append(i.Timeline, Step{back.At(), fmt.Sprintf("%s has a replica again, on %s", r.Guest, back.To)})
			if back.At().After(i.RecoveredAt) {
				i.RecoveredAt = back.At()
			}
		}
	}
	if slices.Sort(i.Pending); i.Open() {
		i.RecoveredAt = time.Time{}
	}
}

func (x *index) addAcknowledgements(i *Incident, id string) {
	for _, ack := range x.by[key{MarkAcknowledged, id, 0}] {
		if i.Acknowledged == nil && ack.Revision >= i.Revision() {
			i.Acknowledged = ack.acknowledgement()
		}
		i.Timeline = append(i.Timeline, Step{ack.At(), "Acknowledged by " + person(ack.event.Actor)})
	}
}
