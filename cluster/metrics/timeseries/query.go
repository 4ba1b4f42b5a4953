package timeseries

import (
	"cmp"
	"math"
	"slices"
)

// Query asks for the series of a host, or of a guest on all hosts that it was on.
type Query struct {
	Host    string `json:"host,omitempty"`
	Guest   Guest  `json:"guest,omitzero"`
	Seconds int64  `json:"seconds"` // how far back; a month at most
	Now     int64  `json:"now"`     // Unix time
}

// Series holds the values of metrics over a period.
type Series struct {
	From        int64                `json:"from"` // start of the first step, in Unix time
	StepSeconds int64                `json:"step_seconds"`
	Values      map[string][]float64 `json:"values"` // by metric name, all of equal length; negative means unknown
}

// steps returns the finest ring that covers the last seconds, and the range of its steps. The last step may be
// incomplete.
func (s *Store) steps(seconds, now int64) (r *ring, from, to int64) {
	for i := range s.rings {
		if r = &s.rings[i]; seconds <= r.span() {
			break
		}
	}
	to = (now + r.step - 1) / r.step
	return r, to - (min(max(seconds, 1), r.span())+r.step-1)/r.step, to
}

// Series evaluates a query.
func (s *Store) Series(q Query) Series {
	r, from, to := s.steps(q.Seconds, q.Now)
	wanted, asked := func(k Key) bool { return k.Kind != Host && k.Guest.Created == q.Guest.Created }, slices.Concat(metricsOf[Primary], metricsOf[Replica])
	if q.Host != "" {
		wanted, asked = func(k Key) bool { return k.Kind == Host && k.Host == q.Host }, metricsOf[Host]
	}
	all := make([]means, to-from)
	r.each(from, to, wanted, func(k Key, step int64, p point) { p.addTo(&all[step-from], k.Kind, r.step) })
	out := Series{From: from * r.step, StepSeconds: r.step, Values: map[string][]float64{}}
	for _, l := range asked {
		values := make([]float64, len(all))
		for i := range all {
			values[i] = rounded(all[i].of(l))
		}
		out.Values[l.String()] = values
	}
	return out
}

// rounded rounds to four significant digits, which is the stored precision.
func rounded(v float64) float64 {
	if v <= 0 {
		return v
	}
	digits := 3 - int(math.Floor(math.Log10(v)))
	if digits < 0 {
		return math.Round(v/math.Pow10(-digits)) * math.Pow10(-digits)
	}
	return math.Round(v*math.Pow10(digits)) / math.Pow10(digits)
}

// HasGaps reports whether any step is unknown.
func (s Series) HasGaps() bool { return slices.Contains(s.Values[Memory.String()], unknown) }

// Fill fills unknown values from another result of the same query.
func (s Series) Fill(other Series) {
	if other.From != s.From || other.StepSeconds != s.StepSeconds {
		return
	}
	for name, own := range s.Values {
		theirs := other.Values[name]
		for i := range min(len(own), len(theirs)) {
			if own[i] < 0 && theirs[i] >= 0 {
				own[i] = theirs[i]
			}
		}
	}
}

// MeanAndMax returns the mean and maximum of values in their API form, where nil is unknown.
func MeanAndMax(values []*float64) (mean, most float64, known bool) {
	n := 0.0
	for _, v := range values {
		if v != nil {
			mean, most, n = mean+*v, max(most, *v), n+1
		}
	}
	return mean / max(n, 1), most, n > 0
}

// Figures is the load of a host or guest, with one number for each metric.
type Figures struct {
	Name string
	// Hosts are those on which a guest ran, and Replicas those that had its replica.
	Hosts, Replicas []string
	// Cores is the CPU usage of all of a guest's processes together. Periods in which it was absent count as zero.
	Cores float64
	// Seconds is how much of the period is covered. For a guest that is the time in which it ran.
	Seconds float64
	// Values maps metric names to their means over the time in which they are known. Unknown metrics are omitted.
	Values map[string]float64
}

// Load is the load of some hosts, sorted by name, and of their guests, busiest first. Members send it to each other, so
// its fields must keep their names.
type Load struct{ Hosts, Guests []Figures }

// Now returns the load between the last two readings of some hosts. guests selects the guests to include.
func (s *Store) Now(hosts []string, guests func(Guest) bool, now Time) Load {
	t := tally{}
	for _, host := range hosts {
		if !s.HasRecent(host, silenceSeconds, now) {
			continue
		}
		state := s.hosts[host]
		for k, track := range state.tracks {
			if track.recent != nil {
				sum := t.of(k)
				sum.known = state.interval
				for _, l := range metricsOf[k.Kind] {
					sum.add(l, track.recent[l], state.interval)
				}
			}
		}
	}
	return t.load(hosts, guests)
}

// Over is like Now for the last seconds.
func (s *Store) Over(hosts []string, guests func(Guest) bool, seconds int64, now Time) Load {
	r, from, to := s.steps(seconds, int64(now.Wall))
	wanted, t := map[string]bool{}, tally{}
	for _, h := range hosts {
		wanted[h] = true
	}
	r.each(from, to, func(k Key) bool { return wanted[k.Host] }, func(k Key, _ int64, p point) {
		sum := t.of(k)
		sum.known += p.addTo(&sum.means, k.Kind, r.step)
	})
	return t.load(hosts, guests)
}

// tally accumulates the totals of each key.
type tally map[Key]*total

type total struct {
	means
	known float64 // seconds
}

func (t tally) of(k Key) *total {
	if t[k] == nil {
		t[k] = &total{}
	}
	return t[k]
}

func (t tally) load(hosts []string, wanted func(Guest) bool) (out Load) {
	for _, name := range slices.Sorted(slices.Values(hosts)) {
		sum := t.of(Key{Host: name})
		out.Hosts = append(out.Hosts, Figures{Name: name, Seconds: rounded(sum.known), Values: sum.named()})
	}
	guests := map[Guest][]Key{}
	for k := range t {
		if k.Kind != Host {
			guests[k.Guest] = append(guests[k.Guest], k)
		}
	}
	for g, keys := range guests {
		if wanted(g) {
			out.Guests = append(out.Guests, t.guest(g.Name, keys))
		}
	}
	slices.SortFunc(out.Guests, func(a, b Figures) int { return cmp.Or(cmp.Compare(b.Cores, a.Cores), cmp.Compare(a.Name, b.Name)) })
	return out
}

// guest combines the processes of a guest.
func (t tally) guest(name string, keys []Key) Figures {
	slices.SortFunc(keys, func(a, b Key) int { return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Kind, b.Kind)) })
	f, all := Figures{Name: name}, means{}
	for _, k := range keys {
		one := t[k]
		for _, l := range metricsOf[k.Kind] {
			all.add(l, one.of(l), one.seconds[l])
		}
		if host := t[Key{Host: k.Host}].known; host > 0 {
			f.Cores += (one.sum[GuestCores] + one.sum[OverheadCores] + one.sum[ReplicaCores]) / host
		}
		if k.Kind == Primary {
			f.Hosts, f.Seconds = append(f.Hosts, k.Host), f.Seconds+one.known
		} else {
			f.Replicas = append(f.Replicas, k.Host)
		}
	}
	f.Cores, f.Seconds, f.Values = rounded(f.Cores), rounded(f.Seconds), all.named()
	return f
}

func (m *means) named() map[string]float64 {
	all := map[string]float64{}
	for l := range numMetrics {
		if v := m.of(l); v >= 0 {
			all[l.String()] = rounded(v)
		}
	}
	return all
}
