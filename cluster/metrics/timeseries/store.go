package timeseries

import "maps"

const (
	hourSeconds = 60 * 60
	daySeconds  = 24 * hourSeconds
	// MonthSeconds is how far back anything is known.
	MonthSeconds = 30 * daySeconds
	// silenceSeconds is how long a host may say nothing. After that nobody knows when its counters grew.
	silenceSeconds = 60
	rings          = 3
)

// Time is a moment by two clocks, in seconds. Spans are measured by the steady one alone, so setting the other makes no spike.
type Time struct {
	Wall   float64 // since 1970
	Steady float64 // since any moment
}

// Store has the lines of all guests and hosts. Whoever owns it guards it.
type Store struct {
	rings [rings]ring // from the finest on
	hosts map[string]*heard
}

// heard is what a host has said last.
type heard struct {
	at     float64 // by the steady clock
	took   float64 // seconds since the time before
	tracks map[Key]*track
}

type track struct {
	last Reading
	// recent is what happened between the last two readings; nil: not known.
	recent *[lines]float64
	open   [rings]openStep
}

// openStep is the step of a ring that readings are added to, more exactly than a point has it.
type openStep struct {
	step    int64
	seconds float64 // 0: there is none
	means
}

// NewStore makes an empty Store.
func NewStore() *Store {
	return &Store{
		rings: [rings]ring{newRing("hour", 10, hourSeconds), newRing("day", 120, daySeconds), newRing("month", hourSeconds, MonthSeconds)},
		hosts: map[string]*heard{},
	}
}

// Told says whether a host has told something within the last seconds.
func (s *Store) Told(host string, seconds float64, now Time) bool {
	h := s.hosts[host]
	return h != nil && now.Steady-h.at < seconds
}

// Tell takes all readings of a host.
func (s *Store) Tell(host string, readings []Reading, now Time) {
	maps.DeleteFunc(s.hosts, func(_ string, h *heard) bool { return now.Steady-h.at > silenceSeconds })
	before, is := s.hosts[host], &heard{at: now.Steady, tracks: make(map[Key]*track, len(readings))}
	if s.hosts[host] = is; before != nil {
		is.took = now.Steady - before.at
	}
	for i := range readings {
		r := &readings[i]
		if before == nil || before.tracks[r.Key] == nil {
			is.tracks[r.Key] = &track{last: *r}
			continue
		}
		t := before.tracks[r.Key]
		values, ok := between(&t.last, r)
		if is.tracks[r.Key], t.last, t.recent = t, *r, nil; ok {
			t.recent = &values
			for i := range s.rings {
				t.open[i].spread(&s.rings[i], r.Key, &values, now.Wall-is.took, now.Wall)
			}
		}
	}
}

// spread adds values that have held for some time to the steps of that time.
func (o *openStep) spread(r *ring, k Key, values *[lines]float64, from, to float64) {
	for from = max(from, 0); from < to; {
		step := int64(from) / r.step
		end := min(to, float64((step+1)*r.step))
		if row := r.open(step).row(k); row != nil {
			p := row.at(step % pagePoints)
			if o.seconds == 0 || o.step != step { // an earlier process or daemon may have begun it
				*o = openStep{step: step}
				o.seconds = p.addTo(&o.means, k.Kind, r.step)
			}
			o.seconds += end - from
			for _, l := range linesOf[k.Kind] {
				o.add(l, values[l], end-from)
			}
			p.set(&o.means, k.Kind, o.seconds)
		}
		from = end
	}
}
