// Package portrange listens on free TCP ports of a range, so that a firewall needs to admit only that range.
//
// The kernel is the only record of which ports are taken, so any number of processes can share a range.
package portrange

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"syscall"
)

// Range is the ports from First to Last. The zero Range lets the kernel pick any port.
type Range struct{ First, Last int }

// firstUnprivileged is the lowest port that needs no capability.
const firstUnprivileged = 1024

// ErrExhausted means that every port of a range is in use.
var ErrExhausted = errors.New("no free port")

// Parse reads a range that is written like "28500-28999".
func Parse(text string) (Range, error) {
	from, to, _ := strings.Cut(text, "-")
	first, err1 := strconv.ParseUint(from, 10, 16)
	last, err2 := strconv.ParseUint(to, 10, 16)
	switch {
	case err1 != nil || err2 != nil || min(first, last) < firstUnprivileged:
		return Range{}, fmt.Errorf(`specify the first and last port, between %d and 65535, like "28500-28999"`, firstUnprivileged)
	case first > last:
		return Range{}, fmt.Errorf(`specify the lower port first: "%d-%d"`, last, first)
	}
	return Range{int(first), int(last)}, nil
}

// String returns what Parse reads, or "" for the zero Range.
func (r Range) String() string {
	if r == (Range{}) {
		return ""
	}
	return fmt.Sprintf("%d-%d", r.First, r.Last)
}

// Overlaps reports whether the ranges have a port in common.
func (r Range) Overlaps(o Range) bool { return r.First <= o.Last && o.First <= r.Last }

// Listen listens on a free port. The search starts at a random one, so that processes that start together rarely
// collide, and a peer with an outdated address rarely reaches the port's next owner.
func (r Range) Listen(lc net.ListenConfig, host string) (net.Listener, error) {
	return r.search(lc, host, rand.IntN(r.size()), 1)
}

// ListenAtEnds listens on the lowest and the highest free port, or on the only one.
func (r Range) ListenAtEnds(lc net.ListenConfig, host string) ([]net.Listener, error) {
	low, err := r.search(lc, host, 0, 1)
	if err != nil {
		return nil, err
	}
	high, err := r.search(lc, host, r.size()-1, -1)
	if errors.Is(err, ErrExhausted) {
		return []net.Listener{low}, nil
	}
	if err != nil {
		return nil, errors.Join(err, low.Close())
	}
	return []net.Listener{low, high}, nil
}

func (r Range) size() int { return r.Last - r.First + 1 }

// search tries each port once, beginning at an offset from First.
func (r Range) search(lc net.ListenConfig, host string, offset, step int) (net.Listener, error) {
	for i := range r.size() {
		port := r.First + (offset+i*step)%r.size()
		l, err := lc.Listen(context.Background(), "tcp", net.JoinHostPort(host, strconv.Itoa(port)))
		if !errors.Is(err, syscall.EADDRINUSE) {
			return l, err
		}
	}
	return nil, fmt.Errorf("%w in %v on %s", ErrExhausted, r, host)
}
