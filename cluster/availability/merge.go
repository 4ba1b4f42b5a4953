package availability

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
)

// Stretch is a period in which nothing changed, with the observation that counts.
type Stretch struct {
	From, To time.Time
	Observation
	// If members that could observe the guest disagree, Observers saw the state that counts and Dissenters a better
	// one. Otherwise both are empty.
	Observers, Dissenters []string
	// withoutObserver is what would count if the sole observer were wrong.
	withoutObserver *Stretch
}

func (s Stretch) seconds() float64 { return s.To.Sub(s.From).Seconds() }

const (
	// startTimeout is how long a start may take. A guest that does not run by then counts as down since the request.
	startTimeout = time.Minute
	// maxNoticeSkew is how far apart members may notice the same change.
	maxNoticeSkew = 15 * time.Second
)

// memberStretch is what one member observed during a period.
type memberStretch struct {
	Stretch
	member string
}

// History combines the observations of all members.
type History struct {
	guests map[string][]memberStretch // by guest
	off    map[string][]Away          // by member: when the machine was off
	// stops holds the times at which a member with a quorum saw a guest stopped. A sealed record may end with that
	// observation, which then has no duration.
	stops map[string][]time.Time
}

// Join merges the records of members.
func Join(records []Record) *History {
	h := &History{guests: map[string][]memberStretch{}, off: map[string][]Away{}, stops: map[string][]time.Time{}}
	for _, r := range records {
		h.add(r)
	}
	return h
}

func (h *History) add(r Record) {
	open, starts := map[string]Observation{}, map[string][]memberStretch{}
	end := func(l Observation, to time.Time) {
		// Ignore observations in the future, from a clock that was ahead.
		to = earlier(to, r.Until)
		if !to.After(l.At) { // its clock was set back
			return
		}
		if s := (memberStretch{Stretch{From: l.At, To: to, Observation: l.upgraded()}, r.Member}); l.isStart() {
			starts[l.Guest] = append(starts[l.Guest], s)
		} else {
			h.guests[l.Guest] = append(h.guests[l.Guest], s)
		}
	}
	// started classifies a finished start. It has failed if it took too long, or if the guest was down afterwards.
	started := func(guest string, failed bool) {
		all := starts[guest]
		delete(starts, guest)
		for _, s := range all {
			if failed || all[len(all)-1].To.Sub(all[0].From) > startTimeout {
				s.State = Down
			} else {
				s.Code, s.Host, s.Text = "", "", ""
			}
			h.guests[guest] = append(h.guests[guest], s)
		}
	}
	for _, e := range r.Entries {
		switch {
		case e.Observation != nil && e.Observation.Code == SiteLost:
			l := *e.Observation
			l.At = l.Since
			end(l, e.Observation.At)
		case e.Observation != nil:
			if l, ok := open[e.Observation.Guest]; ok {
				e.Observation = new(e.Observation.backdated(l))
				end(l, e.Observation.At)
			}
			if !e.Observation.isStart() {
				started(e.Observation.Guest, e.Observation.State == Down)
				if e.Observation.State == Stopped && e.Observation.Visibility >= Remote {
					h.stops[e.Observation.Guest] = append(h.stops[e.Observation.Guest], e.Observation.At)
				}
			}
			if open[e.Observation.Guest] = *e.Observation; e.Observation.Same(EndOfObservation(e.Observation.Guest, e.Observation.At)) {
				delete(open, e.Observation.Guest)
			}
		case e.Away != nil:
			for guest, l := range open {
				to := e.Away.From
				if e.Away.To.After(l.At) { // after a backward step, the repeated time is observed again
					to = earlier(to, e.Away.To)
				}
				end(l, to)
				started(guest, false)
				delete(open, guest)
			}
			if e.Away.Off && e.Away.To.After(e.Away.From) {
				h.off[r.Member] = append(h.off[r.Member], *e.Away)
			}
		}
	}
	for guest, l := range open {
		end(l, r.Until)
		if all := starts[guest]; len(all) > 0 && all[len(all)-1].To.Sub(all[0].From) <= startTimeout {
			h.guests[guest] = append(h.guests[guest], all...) // still starting: keep the code that marks this
			delete(starts, guest)
		}
		started(guest, false)
	}
}

// Guests returns the sorted names of the observed guests.
func (h *History) Guests() []string {
	sortedUnique := make([]string, 0, len(h.guests))
	for name := range h.guests {
		sortedUnique = append(sortedUnique, name)
	}
	slices.Sort(sortedUnique)
	return sortedUnique
}

// Of returns a guest's history between two times as contiguous stretches, oldest first. It starts at the guest's first
// observation.
func (h *History) Of(guest string, from, to time.Time) []Stretch {
	all := slices.Clone(h.guests[guest])
	slices.SortStableFunc(all, func(a, b memberStretch) int { return a.From.Compare(b.From) })
	var cuts []time.Time
	for _, s := range all {
		cuts = append(cuts, s.From, s.To)
	}
	slices.SortFunc(cuts, time.Time.Compare)
	cuts = slices.CompactFunc(cuts, time.Time.Equal)
	var out []Stretch
	var now []memberStretch // those that cover the current piece
	for i := 0; i+1 < len(cuts); i++ {
		now = slices.DeleteFunc(now, func(s memberStretch) bool { return !s.To.After(cuts[i]) })
		for len(all) > 0 && !all[0].From.After(cuts[i]) {
			now, all = append(now, all[0]), all[1:]
		}
		piece := resolve(now)
		piece.Guest, piece.From, piece.To = guest, cuts[i], cuts[i+1]
		out = append(out, piece)
	}
	return clip(h.inferGaps(h.stayStopped(coalesce(dropBriefDisputes(out)))), from, to)
}

// resolve chooses among simultaneous observations: the worst state seen by any member that could observe the guest. So
// no single member can make the record look better than it was. If members disagree, the result lists who saw what.
func resolve(now []memberStretch) Stretch {
	if len(now) > 0 && !slices.ContainsFunc(now, func(s memberStretch) bool {
		return s.State != now[0].State || s.State == Unknown || s.Visibility < Remote
	}) {
		return Stretch{Observation: slices.MaxFunc(now, worse).Observation} // the common case
	}
	now = slices.DeleteFunc(slices.Clone(now), func(s memberStretch) bool { return s.State == Unknown })
	if len(now) == 0 {
		return Stretch{Observation: Observation{State: Unknown}}
	}
	could := slices.DeleteFunc(slices.Clone(now), func(s memberStretch) bool { return s.Visibility < Remote })
	if len(could) == 0 { // the host that runs a guest knows better than members that cannot reach it
		could = slices.DeleteFunc(slices.Clone(now), func(s memberStretch) bool { return !s.runsIt() })
	}
	if len(could) == 0 {
		could = now
	}
	worst := slices.MaxFunc(could, worse)
	out := Stretch{Observation: worst.Observation}
	if missed := slices.MaxFunc(now, worse); missed.State == Down && (worst.State == Protected || worst.State == Mirrored) && worst.runsIt() && !slices.ContainsFunc(could, func(s memberStretch) bool { return s.member != worst.member }) {
		out.Observation = missed.Observation // it ran, but on an unreachable host, so it was unprotected
		out.State, out.Primary, out.Replica = Unprotected, worst.Primary, worst.Replica
	}
	var others []memberStretch
	for _, s := range could {
		if severity(s.State) == severity(worst.State) {
			out.Observers = append(out.Observers, s.member)
		}
	}
	for _, s := range could {
		if !slices.Contains(out.Observers, s.member) {
			others, out.Dissenters = append(others, s), append(out.Dissenters, s.member)
		}
	}
	out.Observers, out.Dissenters = sortedUnique(out.Observers), sortedUnique(out.Dissenters)
	if len(others) == 0 {
		out.Observers = nil
	} else if len(out.Observers) == 1 {
		without := resolve(others)
		out.withoutObserver = &without
	}
	return out
}

func sortedUnique(all []string) []string {
	slices.Sort(all)
	return slices.Compact(all)
}

// dropBriefDisputes ignores short disagreements: members notice a change at different times, and a daemon that has just
// started has no reports from the others yet. A state that only one member saw briefly, and no member before or after,
// does not count.
func dropBriefDisputes(all []Stretch) []Stretch {
	var j int
	for i := 0; i < len(all); i = j {
		for j = i + 1; j < len(all) && slices.Equal(all[j].Observers, all[i].Observers); {
			j++
		}
		if len(all[i].Observers) == 0 || all[j-1].To.Sub(all[i].From) >= maxNoticeSkew {
			continue
		}
		mistaken := all[i].withoutObserver != nil && (i == 0 || severity(all[i-1].State) < severity(all[i].State)) && (j == len(all) || severity(all[j].State) < severity(all[j-1].State))
		for k := range all[i:j] {
			s := &all[i+k]
			if mistaken && s.Code != health.Restarting { // a short restart may end before the others sample
				s.Observation = s.withoutObserver.Observation
			}
			s.Observers, s.Dissenters = nil, nil
		}
	}
	return all
}

func (s memberStretch) runsIt() bool {
	return s.Primary == s.member && (s.State == Protected || s.State == Mirrored || s.State == Unprotected)
}

// worse orders simultaneous observations so that the one that counts is the maximum.
func worse(a, b memberStretch) int {
	return cmp.Or(cmp.Compare(severity(a.State), severity(b.State)), cmp.Compare(a.Visibility, b.Visibility), strings.Compare(b.member, a.member))
}

func severity(state string) int {
	return slices.Index([]string{Stopped, Protected, Mirrored, Unprotected, Down}, state)
}

// stayStopped marks unobserved time as stopped from a stop on, unless the guest was seen running after that.
func (h *History) stayStopped(all []Stretch) (out []Stretch) {
	var ran time.Time // earlier stops are outdated
	for _, s := range all {
		if s.State != Unknown {
			if s.State != Stopped && (s.State != Down || s.Visibility >= Remote) {
				ran = later(s.From, s.To.Add(-maxNoticeSkew))
			}
			out = append(out, s)
			continue
		}
		stopped := Stretch{From: s.To, To: s.To, Observation: Observation{Guest: s.Guest, State: Stopped}}
		for _, at := range h.stops[s.Guest] {
			if at.After(ran) {
				stopped.From = earlier(stopped.From, later(at, s.From))
			}
		}
		s.To = stopped.From
		out = append(out, clip([]Stretch{s, stopped}, s.From, stopped.To)...)
	}
	return out
}

// inferGaps classifies the unobserved periods, each of which is one stretch. A stopped guest stays stopped, because
// only members can start it. A guest whose hosts were all off was down.
func (h *History) inferGaps(all []Stretch) (out []Stretch) {
	for i, s := range all {
		if s.State != Unknown || i == 0 {
			out = append(out, s)
			continue
		}
		last := all[i-1]
		if last.State == Stopped {
			last.From, last.To = s.From, s.To
			out = append(out, last)
			continue
		}
		off := Away{From: s.From, To: s.To}
		for _, host := range []string{last.Primary, last.Replica} {
			if host != "" {
				off = longestOverlap(off, h.off[host])
			}
		}
		if last.Primary == "" || !off.To.After(off.From) {
			out = append(out, s)
			continue
		}
		for _, p := range []Stretch{
			{From: s.From, To: off.From, Observation: s.Observation},
			{From: off.From, To: off.To, Observation: Observation{Guest: s.Guest, State: Down, Code: AllOff, Text: "all of its hosts were off"}},
			{From: off.To, To: s.To, Observation: s.Observation},
		} {
			if p.To.After(p.From) {
				out = append(out, p)
			}
		}
	}
	return coalesce(out)
}

// longestOverlap returns the longest period within a that one of the others also covers.
func longestOverlap(a Away, others []Away) Away {
	best := Away{From: a.From, To: a.From}
	for _, o := range others {
		both := Away{From: later(a.From, o.From), To: earlier(a.To, o.To)}
		if both.To.Sub(both.From) > best.To.Sub(best.From) {
			best = both
		}
	}
	return best
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// coalesce merges adjacent stretches that do not differ.
func coalesce(all []Stretch) (out []Stretch) {
	for _, s := range all {
		if n := len(out) - 1; n >= 0 {
			last := out[n]
			last.Visibility = s.Visibility // visibility no longer matters
			if last.Same(s.Observation) && slices.Equal(last.Observers, s.Observers) && slices.Equal(last.Dissenters, s.Dissenters) {
				out[n].To = s.To
				continue
			}
		}
		out = append(out, s)
	}
	return out
}

// clip restricts stretches to the period between two times.
func clip(all []Stretch, from, to time.Time) (out []Stretch) {
	for _, s := range all {
		s.From, s.To = later(s.From, from), earlier(s.To, to)
		if s.To.After(s.From) {
			out = append(out, s)
		}
	}
	return out
}
