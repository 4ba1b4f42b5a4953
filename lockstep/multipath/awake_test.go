package multipath

import (
	"testing"
	"time"
)

// A stall of this process is a gap between two polls that is longer than the silence limit. Nothing else changes the
// time since which it has been running.
func TestAwake(t *testing.T) {
	const ms = time.Millisecond
	s := New(1, 100*ms)
	for _, c := range []struct {
		what      string
		now, want time.Duration
	}{
		{"the first poll shows nothing", 1000 * ms, 0},
		{"a pulse later", 1025 * ms, 0},
		{"late, as on a busy host", 1125 * ms, 0},
		{"after a stall", 9000 * ms, 9000 * ms},
		{"another goroutine checks at the same time", 9000 * ms, 9000 * ms},
		{"a pulse after it", 9025 * ms, 9000 * ms},
		{"after the next one", 9126 * ms, 9126 * ms},
	} {
		if got := s.Awake(c.now); got != c.want {
			t.Errorf("%s: awake since %v, want %v", c.what, got, c.want)
		}
	}
}
