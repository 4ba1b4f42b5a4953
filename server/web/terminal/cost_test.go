package terminal

import (
	"strings"
	"testing"
)

// A guest can have a screen begin anew again and again. That costs the daemon no new memory each time.
func TestBeginningAnewIsCheap(t *testing.T) {
	for _, unit := range []string{"\x1bc", "x\x1bc", "\x1b[?1049hx\x1bc", "\x1b[?1049hx\x1b[?1049l"} {
		s := New(80, 24)
		s.Write(unit)
		text := strings.Repeat(unit, 100)
		if n := testing.AllocsPerRun(3, func() { s.Write(text) }); n > 5 {
			t.Errorf("%q, 100 times: %v pieces of memory", unit, n)
		}
	}
}

// What was on either screen is gone once it has begun anew.
func TestBeginningAnewLeavesNothing(t *testing.T) {
	s := New(10, 4)
	for _, before := range []string{"abc", "\x1b[?1049habc", "\x1b[?1049habc\x1b[?1049l", "\x1b[44m\x1b[2J", "\x1b[5g\x1b[3gx"} {
		s.Write(before + "\x1bc\x1b[?25l")
		if got := text(s.Lines()); got != "" {
			t.Errorf("%q leaves %q", before, got)
		}
		s.Write("\tx\x1b[?47h")
		if got := text(s.Lines()); got != "" {
			t.Errorf("%q leaves %q on the second screen", before, got)
		}
		s.Write("\x1b[?47l")
		if got := text(s.Lines()); got != "        x" {
			t.Errorf("after %q a tab leads to %q", before, got)
		}
	}
}
