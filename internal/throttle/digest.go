package throttle

import (
	"sync"
	"time"
)

// Digest rate-limits the reporting of events per key, and counts those that it suppresses. None is dropped silently:
// the count comes with the key's next reported event, or from Due. It is safe for concurrent use.
type Digest[T any] struct {
	each, all *Limiter

	mu         sync.Mutex
	suppressed map[string]*Suppressed[T]
}

// Suppressed summarizes events that were not reported.
type Suppressed[T any] struct {
	Newest T
	Count  int
	Mixed  bool // they have several keys
}

// maxSuppressedKeys is how many keys are counted separately. Further keys share one count.
const maxSuppressedKeys = 64

// NewDigest returns a Digest. all, which may be nil, limits the events of all keys together.
func NewDigest[T any](each, all *Limiter) *Digest[T] {
	return &Digest[T]{each: each, all: all, suppressed: map[string]*Suppressed[T]{}}
}

// Add returns whether to report an event, and how many of its key were suppressed before it.
func (d *Digest[T]) Add(key string, event T, now time.Time) (before int, report bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.allow(key, now) {
		d.skip(key, event)
		return 0, false
	}
	if l := d.suppressed[key]; l != nil {
		before = l.Count
		delete(d.suppressed, key)
	}
	return before, true
}

func (d *Digest[T]) allow(key string, now time.Time) bool {
	return d.each.Take(key, now) == 0 && (d.all == nil || d.all.Take("", now) == 0)
}

// Skip counts an event as suppressed.
func (d *Digest[T]) Skip(key string, event T) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.skip(key, event)
}

func (d *Digest[T]) skip(key string, event T) {
	const others = ""
	l := d.suppressed[key]
	if l == nil && len(d.suppressed) >= maxSuppressedKeys {
		key = others
		l = d.suppressed[key]
	}
	if l == nil {
		l = &Suppressed[T]{Mixed: key == others}
		d.suppressed[key] = l
	}
	l.Newest = event
	l.Count++
}

// Due returns the summaries that the limits allow to be reported now, or all of them if end is true.
func (d *Digest[T]) Due(now time.Time, end bool) (due []Suppressed[T]) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for key, l := range d.suppressed {
		if end || d.allow(key, now) {
			due = append(due, *l)
			delete(d.suppressed, key)
		}
	}
	return due
}
