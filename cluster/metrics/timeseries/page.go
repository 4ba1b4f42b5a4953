package timeseries

import "math"

// code is a value stored as its logarithm in two bytes, accurate to 0.1 %. 0 means unknown, and 1 zero or nearly so.
type code uint16

const (
	perOctave = 1000
	smallest  = 1e-4
	largest   = code(math.MaxUint16)
)

func encode(v float64) code {
	if !(v >= smallest) { // NaN too
		return 1
	}
	return code(min(2+math.Round(math.Log2(v/smallest)*perOctave), float64(largest)))
}

func (c code) value() float64 {
	if c < 2 {
		return 0
	}
	return smallest * math.Exp2(float64(c-2)/perOctave)
}

// pagePoints is how many steps a page has.
const pagePoints = 12

// point is the data of one step: the number of seconds covered by readings, followed by the metrics of its kind.
type point []code

func (p point) seconds() float64 { return p[0].value() }

// addTo adds the point to the means of a longer period. step is the point's length in seconds.
func (p point) addTo(m *means, kind Kind, step int64) (seconds float64) {
	seconds = min(p.seconds(), float64(step)) // it can be more after the clock was set back
	for i, l := range metricsOf[kind] {
		if c := p[1+i]; c != 0 {
			m.add(l, c.value(), seconds)
		}
	}
	return seconds
}

func (p point) set(m *means, kind Kind, seconds float64) {
	p[0] = encode(seconds)
	for i, l := range metricsOf[kind] {
		if v := m.of(l); v >= 0 {
			p[1+i] = encode(v)
		}
	}
}

// row holds the points of one key in a page.
type row []code

func newRow(kind Kind) row { return make(row, pagePoints*(1+len(metricsOf[kind]))) }

func (r row) at(i int64) point {
	n := int64(len(r) / pagePoints)
	return point(r[i*n : (i+1)*n])
}

// page holds pagePoints steps of all keys. It is the unit of saving and of expiry.
type page struct {
	number  int64 // counted from the Unix epoch
	rows    map[Key]row
	bytes   int  // size of the rows in its file
	changed bool // since it was saved
}

// row returns the row of a key, creating it if necessary, or nil if the page is full. Part of a page is reserved for
// hosts.
func (p *page) row(k Key) row {
	r := p.rows[k]
	if r != nil {
		return r
	}
	limit, bytes := maxGuestBytes, rowBytes(k)
	if k.Kind == Host {
		limit = MaxPageBytes - frameBytes
	}
	if p.bytes+bytes > limit || len(k.Host) > maxNameLen || len(k.Guest.Name) > maxNameLen {
		return nil
	}
	r = newRow(k.Kind)
	p.rows[k], p.bytes = r, p.bytes+bytes
	return r
}

// ring is a ring buffer of pages. Each page records its own time, so a temporarily wrong clock spoils only the pages
// written meanwhile.
type ring struct {
	name  string
	step  int64 // seconds
	pages []*page
}

func newRing(name string, step, span int64) ring {
	return ring{name, step, make([]*page, span/step/pagePoints+1)}
}

// span returns how many seconds back the ring has every step.
func (r *ring) span() int64 { return int64(len(r.pages)-1) * pagePoints * r.step }

func (r *ring) slot(number int64) int { return int(uint64(number) % uint64(len(r.pages))) }

// open returns the page of a step for writing. It replaces any page of another time in that slot.
func (r *ring) open(step int64) *page {
	number := step / pagePoints
	p := &r.pages[r.slot(number)]
	if *p == nil || (*p).number != number {
		*p = &page{number: number, rows: map[Key]row{}}
	}
	(*p).changed = true
	return *p
}

// each calls visit for the known points of the wanted keys in the steps [from, to).
func (r *ring) each(from, to int64, wanted func(Key) bool, visit func(k Key, step int64, p point)) {
	for _, p := range r.pages {
		if p == nil {
			continue
		}
		first := p.number * pagePoints
		if first >= to || first+pagePoints <= from {
			continue
		}
		for k, row := range p.rows {
			if !wanted(k) {
				continue
			}
			for step := max(from, first); step < min(to, first+pagePoints); step++ {
				if point := row.at(step - first); point[0] != 0 {
					visit(k, step, point)
				}
			}
		}
	}
}
