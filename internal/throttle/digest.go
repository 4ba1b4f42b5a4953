package throttle

import (
	"sync"
	"time"
)

// Digest rate-limits the reporting of events per key, and counts those that it suppresses. None is dropped silently:
// the count comes with the key's next reported event, or from Due. It is safe for concurrent use.
type Digest[T any] struct {
	each, all *Limiter

	mu   sync.Mutex
	late map[string]*Late[T]
}

// Suppressed summarizes events that were not reported.
type Late[T any] struct {
	Newest T
	Count  int
	Mixed  bool // they have several keys
}

// maxSuppressedKeys is how many keys are counted separately. Further keys share one count.
const lateKeys = 64

// NewDigest returns a Digest. all, which may be nil, limits the events of all keys together.
func NewDigest[T any](each, all *Limiter) *Digest[T] {
	return &Digest[T]{each: each, all: all, late: map[string]*Late[T]{}}
}

// Add returns whether to report an event, and how many of its key were suppressed before it.
func (d *Digest[T]) Add(key string, event T, now time.Time) (before int, tell bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.may(key, now) {
		d.skip(key, event)
		return 0, false
	}
	if l := d.late[key]; l != nil {
		before = l.Count
		delete(d.late, key)
	}
	return before, true
}

func (d *Digest[T]) may(key string, now time.Time) bool {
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
	l := d.late[key]
	if l == nil && len(d.late) >= lateKeys {
		key = others
		l = d.late[key]
	}
	if l == nil {
		l = &Late[T]{Mixed: key == others}
		d.late[key] = l
	}
	l.Newest = event
	l.Count++
}

// Due returns the summaries that the limits allow to be reported now, or all of them if end is true.
func (d *Digest[T]) Due(now time.Time, end bool) (due []Late[T]) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for key, l := range d.late {
		if end || d.may(key, now) {
			due = append(due, *l)
			delete(d.late, key)
		}
	}
	return due
}
