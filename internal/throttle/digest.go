package throttle

import (
	"sync"
	"time"
)

// Digest picks those of many events that are told one by one, and counts the others. Each key has a limit of its own. Nothing is left out
// in silence: the next event of a key that is told, or Due, says how many were not. It is safe for concurrent use.
type Digest[T any] struct {
	each, all *Limiter

	mu   sync.Mutex
	late map[string]*Late[T]
}

// Late stands for events that were not told.
type Late[T any] struct {
	Newest T
	Count  int
	Mixed  bool // they are of several keys
}

// lateKeys is for how many keys events are counted apart. Those of further keys are counted together.
const lateKeys = 64

// NewDigest makes a digest. all, which may be nil, limits the events of all keys together.
func NewDigest[T any](each, all *Limiter) *Digest[T] {
	return &Digest[T]{each: each, all: all, late: map[string]*Late[T]{}}
}

// Add says whether an event is to be told, and how many of its key were not told before it.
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

// Skip counts an event that is not to be told by itself.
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

// Due returns what is to be told by now of events that were not, or all of that where nobody will ask again.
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
