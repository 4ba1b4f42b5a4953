package availability

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
)

// Stretch is a time in which nothing changed, with the look that counts.
type Stretch struct {
	From, To time.Time
	Look
	// Told are the members that saw the state that counts, where others that could see the guest as well saw a better one: Against. Else both are empty.
	Told, Against []string
	// without is what would count if a member that stands alone with its word were wrong.
	without *Stretch
}

func (s Stretch) seconds() float64 { return s.To.Sub(s.From).Seconds() }

const (
	// startTime is how long a start may take. A guest that does not run by then was down since it was ordered.
	startTime = time.Minute
	// noticeTime is how far apart members may notice the same change.
	noticeTime = 15 * time.Second
)

// seen is what one member saw in a time.
type seen struct {
	Stretch
	member string
}

// History is what all members together know.
type History struct {
	guests map[string][]seen // by guest
	off    map[string][]Away // by member: when the machine was off
	// stops are the times at which a member with a quorum saw a guest stopped. A sealed record may end with that look, which then has no duration.
	stops map[string][]time.Time
}

// Join puts the records of members together.
func Join(records []Record) *History {
	h := &History{guests: map[string][]seen{}, off: map[string][]Away{}, stops: map[string][]time.Time{}}
	for _, r := range records {
		h.add(r)
	}
	return h
}

func (h *History) add(r Record) {
	open, starts := map[string]Look{}, map[string][]seen{}
	end := func(l Look, to time.Time) {
		// A clock that was ahead has seen nothing of the future.
		to = earlier(to, r.Until)
		if !to.After(l.At) { // its clock was set back
			return
		}
		if s := (seen{Stretch{From: l.At, To: to, Look: l.released()}, r.Member}); l.isStart() {
			starts[l.Guest] = append(starts[l.Guest], s)
		} else {
			h.guests[l.Guest] = append(h.guests[l.Guest], s)
		}
	}
	// started judges a start that is over: one that took too long, or after which the guest was down, has failed.
	started := func(guest string, failed bool) {
		all := starts[guest]
		delete(starts, guest)
		for _, s := range all {
			if failed || all[len(all)-1].To.Sub(all[0].From) > startTime {
				s.State = Down
			} else {
				s.Code, s.Host, s.Text = "", "", ""
			}
			h.guests[guest] = append(h.guests[guest], s)
		}
	}
	for _, e := range r.Entries {
		switch {
		case e.Look != nil:
			if l, ok := open[e.Look.Guest]; ok {
				e.Look = new(e.Look.backdated(l))
				end(l, e.Look.At)
			}
			if !e.Look.isStart() {
				started(e.Look.Guest, e.Look.State == Down)
				if e.Look.State == Stopped && e.Look.Sight >= FromAfar {
					h.stops[e.Look.Guest] = append(h.stops[e.Look.Guest], e.Look.At)
				}
			}
			if open[e.Look.Guest] = *e.Look; e.Look.Same(LookAway(e.Look.Guest, e.Look.At)) {
				delete(open, e.Look.Guest)
			}
		case e.Away != nil:
			for guest, l := range open {
				to := e.Away.From
				if e.Away.To.After(l.At) { // a clock that is set back counts the rest once more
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
		if all := starts[guest]; len(all) > 0 && all[len(all)-1].To.Sub(all[0].From) <= startTime {
			h.guests[guest] = append(h.guests[guest], all...) // it is being started: the code stays, which says so
			delete(starts, guest)
		}
		started(guest, false)
	}
}

// Guests are those of which something is known, by name.
func (h *History) Guests() []string {
	names := make([]string, 0, len(h.guests))
	for name := range h.guests {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// Of is what became of a guest between two times: stretches without gaps, oldest first. It begins when a member knew of the guest first.
func (h *History) Of(guest string, from, to time.Time) []Stretch {
	all := slices.Clone(h.guests[guest])
	slices.SortStableFunc(all, func(a, b seen) int { return a.From.Compare(b.From) })
	var cuts []time.Time
	for _, s := range all {
		cuts = append(cuts, s.From, s.To)
	}
	slices.SortFunc(cuts, time.Time.Compare)
	cuts = slices.CompactFunc(cuts, time.Time.Equal)
	var out []Stretch
	var now []seen // those that cover the present piece
	for i := 0; i+1 < len(cuts); i++ {
		now = slices.DeleteFunc(now, func(s seen) bool { return !s.To.After(cuts[i]) })
		for len(all) > 0 && !all[0].From.After(cuts[i]) {
			now, all = append(now, all[0]), all[1:]
		}
		piece := judge(now)
		piece.Guest, piece.From, piece.To = guest, cuts[i], cuts[i+1]
		out = append(out, piece)
	}
	return cut(h.fill(h.stayStopped(join(settle(out)))), from, to)
}

// judge chooses what counts of what members saw at one moment: the worst that any of them saw that could see the guest. So nobody makes it better
// than it was by his word alone. Where members disagree, it says who saw what.
func judge(now []seen) Stretch {
	if len(now) > 0 && !slices.ContainsFunc(now, func(s seen) bool { return s.State != now[0].State || s.State == Unknown || s.Sight < FromAfar }) {
		return Stretch{Look: slices.MaxFunc(now, worse).Look} // as nearly always
	}
	now = slices.DeleteFunc(slices.Clone(now), func(s seen) bool { return s.State == Unknown })
	if len(now) == 0 {
		return Stretch{Look: Look{State: Unknown}}
	}
	could := slices.DeleteFunc(slices.Clone(now), func(s seen) bool { return s.Sight < FromAfar })
	if len(could) == 0 { // who runs a guest that the others only miss knows better than they
		could = slices.DeleteFunc(slices.Clone(now), func(s seen) bool { return !s.runsIt() })
	}
	if len(could) == 0 {
		could = now
	}
	worst := slices.MaxFunc(could, worse)
	out := Stretch{Look: worst.Look}
	if missed := slices.MaxFunc(now, worse); missed.State == Down && (worst.State == Protected || worst.State == Mirrored) && worst.runsIt() && !slices.ContainsFunc(could, func(s seen) bool { return s.member != worst.member }) {
		out.Look = missed.Look // it ran, and a host that nobody hears has nobody's protection
		out.State, out.Primary, out.Replica = Unprotected, worst.Primary, worst.Replica
	}
	var others []seen
	for _, s := range could {
		if weight(s.State) == weight(worst.State) {
			out.Told = append(out.Told, s.member)
		}
	}
	for _, s := range could {
		if !slices.Contains(out.Told, s.member) {
			others, out.Against = append(others, s), append(out.Against, s.member)
		}
	}
	out.Told, out.Against = names(out.Told), names(out.Against)
	if len(others) == 0 {
		out.Told = nil
	} else if len(out.Told) == 1 {
		without := judge(others)
		out.without = &without
	}
	return out
}

func names(all []string) []string {
	slices.Sort(all)
	return slices.Compact(all)
}

// settle takes disagreements of moments for what they are: members notice a change at different times, and one whose daemon has just started does not
// hear the others yet. What a single member saw for a moment, and nobody before or after it, does not count.
func settle(all []Stretch) []Stretch {
	var j int
	for i := 0; i < len(all); i = j {
		for j = i + 1; j < len(all) && slices.Equal(all[j].Told, all[i].Told); {
			j++
		}
		if len(all[i].Told) == 0 || all[j-1].To.Sub(all[i].From) >= noticeTime {
			continue
		}
		mistaken := all[i].without != nil && (i == 0 || weight(all[i-1].State) < weight(all[i].State)) && (j == len(all) || weight(all[j].State) < weight(all[j-1].State))
		for k := range all[i:j] {
			s := &all[i+k]
			if mistaken && s.Code != health.Restarting { // a short restart may be over before the others look
				s.Look = s.without.Look
			}
			s.Told, s.Against = nil, nil
		}
	}
	return all
}

func (s seen) runsIt() bool {
	return s.Primary == s.member && (s.State == Protected || s.State == Mirrored || s.State == Unprotected)
}

// worse orders what members saw at one moment by what counts.
func worse(a, b seen) int {
	return cmp.Or(cmp.Compare(weight(a.State), weight(b.State)), cmp.Compare(a.Sight, b.Sight), strings.Compare(b.member, a.member))
}

func weight(state string) int {
	return slices.Index([]string{Stopped, Protected, Mirrored, Unprotected, Down}, state)
}

// stayStopped marks unobserved time as stopped from a stop on, unless the guest was seen running after that.
func (h *History) stayStopped(all []Stretch) (out []Stretch) {
	var ran time.Time // earlier stops are outdated
	for _, s := range all {
		if s.State != Unknown {
			if s.State != Stopped && (s.State != Down || s.Sight >= FromAfar) {
				ran = later(s.From, s.To.Add(-noticeTime))
			}
			out = append(out, s)
			continue
		}
		stopped := Stretch{From: s.To, To: s.To, Look: Look{Guest: s.Guest, State: Stopped}}
		for _, at := range h.stops[s.Guest] {
			if at.After(ran) {
				stopped.From = earlier(stopped.From, later(at, s.From))
			}
		}
		s.To = stopped.From
		out = append(out, cut([]Stretch{s, stopped}, s.From, stopped.To)...)
	}
	return out
}

// fill judges the times that no member saw, which have one stretch each. A stopped guest stays so, because only members can start it. One whose hosts
// were off was down.
func (h *History) fill(all []Stretch) (out []Stretch) {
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
				off = common(off, h.off[host])
			}
		}
		if last.Primary == "" || !off.To.After(off.From) {
			out = append(out, s)
			continue
		}
		for _, p := range []Stretch{
			{From: s.From, To: off.From, Look: s.Look},
			{From: off.From, To: off.To, Look: Look{Guest: s.Guest, State: Down, Code: AllOff, Text: "all of its hosts were off"}},
			{From: off.To, To: s.To, Look: s.Look},
		} {
			if p.To.After(p.From) {
				out = append(out, p)
			}
		}
	}
	return join(out)
}

// common is the longest time within a that one of the others covers too.
func common(a Away, others []Away) Away {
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

// join makes one stretch of those between which nothing has changed.
func join(all []Stretch) (out []Stretch) {
	for _, s := range all {
		if n := len(out) - 1; n >= 0 {
			last := out[n]
			last.Sight = s.Sight // who has seen it is of no interest any more
			if last.Same(s.Look) && slices.Equal(last.Told, s.Told) && slices.Equal(last.Against, s.Against) {
				out[n].To = s.To
				continue
			}
		}
		out = append(out, s)
	}
	return out
}

// cut leaves what lies between two times.
func cut(all []Stretch, from, to time.Time) (out []Stretch) {
	for _, s := range all {
		s.From, s.To = later(s.From, from), earlier(s.To, to)
		if s.To.After(s.From) {
			out = append(out, s)
		}
	}
	return out
}
