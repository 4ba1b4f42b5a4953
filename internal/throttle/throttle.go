// Package throttle provides rate limits. A Limiter has a token bucket for each key, and no clock: callers pass the
// time.
package throttle

import (
	"math"
	"net"
	"net/netip"
	"sync"
	"time"
)

// Limiter limits by key. It is safe for concurrent use.
type Limiter struct {
	perSecond, burst float64
	maxKeys          int

	mu      sync.Mutex
	buckets map[string]bucket
}

type bucket struct {
	left float64
	at   time.Time
}

// New returns a Limiter with a rate of perSecond and a bucket size of burst, for at most maxKeys keys. Beyond that, the
// least recently used key is evicted.
func New(perSecond, burst float64, maxKeys int) *Limiter {
	return &Limiter{perSecond: perSecond, burst: burst, maxKeys: maxKeys, buckets: map[string]bucket{}}
}

// Take takes a token from a key's bucket and returns 0, or returns the time until one is available.
func (l *Limiter) Take(key string, now time.Time) time.Duration { return l.TakeN(key, 1, now) }

// TakeN takes n tokens from a key's bucket and returns 0, or takes none and returns the time until n are available. It
// never succeeds if n exceeds the burst.
func (l *Limiter) TakeN(key string, n int, now time.Time) time.Duration {
	const rounding = 1e-6 // so that a caller that waits the returned time succeeds
	l.mu.Lock()
	defer l.mu.Unlock()
	b, ok := l.buckets[key]
	if !ok {
		l.evict(now)
		b = bucket{left: l.burst, at: now}
	}
	b = l.refilled(b, now)
	wait := time.Duration(0)
	if missing := float64(n) - b.left; missing <= rounding {
		b.left -= float64(n)
	} else {
		wait = max(time.Duration(math.Ceil(missing/l.perSecond*float64(time.Second))), 1)
	}
	l.buckets[key] = b
	return wait
}

// RefundN returns tokens that TakeN took for something that should not count.
func (l *Limiter) RefundN(key string, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if b, ok := l.buckets[key]; ok {
		b.left = min(b.left+float64(n), l.burst)
		l.buckets[key] = b
	}
}

// refilled returns a bucket as of now. A clock that went back adds nothing.
func (l *Limiter) refilled(b bucket, now time.Time) bucket {
	if d := now.Sub(b.at); d > 0 {
		b.left, b.at = min(l.burst, b.left+d.Seconds()*l.perSecond), now
	}
	return b
}

// evict makes space for another key. Full buckets go first, because they are the same as new ones.
func (l *Limiter) evict(now time.Time) {
	if len(l.buckets) < l.maxKeys {
		return
	}
	oldest, since := "", now
	for k, b := range l.buckets {
		if l.refilled(b, now).left >= l.burst {
			delete(l.buckets, k)
			continue
		}
		if oldest == "" || b.at.Before(since) {
			oldest, since = k, b.at
		}
	}
	if len(l.buckets) >= l.maxKeys {
		delete(l.buckets, oldest)
	}
}

// Address returns the key for a remote address: an IPv4 address, or an IPv6 /64, because one machine may use all of it.
func Address(a net.Addr) string {
	if a == nil {
		return ""
	}
	text := a.String()
	p, err := netip.ParseAddrPort(text)
	if err != nil {
		return text
	}
	ip := p.Addr().Unmap().WithZone("")
	if ip.Is4() {
		return ip.String()
	}
	network, err := ip.Prefix(64)
	if err != nil {
		return ip.String()
	}
	return network.String()
}
