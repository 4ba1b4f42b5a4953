package timeseries

import "maps"

const (
	hourSeconds = 60 * 60
	daySeconds  = 24 * hourSeconds
	// MonthSeconds is the retention.
	MonthSeconds = 30 * daySeconds
	// silenceSeconds is the longest interval between readings of a host. After a longer one it is unknown when its
	// counters grew.
	silenceSeconds = 60
	rings          = 3
)

// Time is a point in time on two clocks, in seconds. Intervals use only the monotonic one, so stepping the wall clock
// causes no spike.
type Time struct {
	Wall   float64 // Unix time
	Steady float64 // monotonic, from any origin
}

// Store holds the series of all guests and hosts. It is not safe for concurrent use.
type Store struct {
	rings [rings]ring // finest first
	hosts map[string]*hostState
}

// hostState holds a host's last readings.
type hostState struct {
	at       float64 // monotonic time
	interval float64 // seconds since the previous readings
	tracks   map[Key]*track
}

type track struct {
	last Reading
	// recent holds the metrics between the last two readings, or nil if they are unknown.
	recent *[numMetrics]float64
	open   [rings]openStep
}

// openStep accumulates a ring's current step, with more precision than a point has.
type openStep struct {
	step    int64
	seconds float64 // 0 if no step is open
	means
}

// NewStore returns an empty Store.
func NewStore() *Store {
	return &Store{
		rings: [rings]ring{newRing("hour", 10, hourSeconds), newRing("day", 120, daySeconds), newRing("month", hourSeconds, MonthSeconds)},
		hosts: map[string]*hostState{},
	}
}

// HasRecent reports whether a host has a reading within the last seconds.
func (s *Store) HasRecent(host string, seconds float64, now Time) bool {
	h := s.hosts[host]
	return h != nil && now.Steady-h.at < seconds
}

// Add records all readings of a host.
func (s *Store) Add(host string, readings []Reading, now Time) {
	maps.DeleteFunc(s.hosts, func(_ string, h *hostState) bool { return now.Steady-h.at > silenceSeconds })
	before, is := s.hosts[host], &hostState{at: now.Steady, tracks: make(map[Key]*track, len(readings))}
	if s.hosts[host] = is; before != nil {
		is.interval = now.Steady - before.at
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
				t.open[i].spread(&s.rings[i], r.Key, &values, now.Wall-is.interval, now.Wall)
			}
		}
	}
}

// spread adds values that held during an interval to the steps that it covers.
func (o *openStep) spread(r *ring, k Key, values *[numMetrics]float64, from, to float64) {
	for from = max(from, 0); from < to; {
		step := int64(from) / r.step
		end := min(to, float64((step+1)*r.step))
		if row := r.open(step).row(k); row != nil {
			p := row.at(step % pagePoints)
			if o.seconds == 0 || o.step != step { // an earlier process or daemon may have started this step
				*o = openStep{step: step}
				o.seconds = p.addTo(&o.means, k.Kind, r.step)
			}
			o.seconds += end - from
			for _, l := range metricsOf[k.Kind] {
				o.add(l, values[l], end-from)
			}
			p.set(&o.means, k.Kind, o.seconds)
		}
		from = end
	}
}
