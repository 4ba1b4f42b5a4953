package dataplane

import (
	"slices"
	"testing"
	"time"
)

func TestCrashLoopDetection(t *testing.T) {
	type boot struct {
		seconds int
		crashed bool
	}
	repeat := func(n int, boots ...boot) []boot { return slices.Repeat(boots, n) }
	for name, c := range map[string]struct {
		boots []boot
		want  string
		lasts time.Duration // into the next boot
	}{
		"two crashes":                 {boots: repeat(2, boot{1, true})},
		"a crash every hour":          {boots: repeat(20, boot{3600, true})},
		"an installer's reboots":      {boots: repeat(5, boot{20, false})},
		"many ordinary reboots":       {boots: repeat(20, boot{90, false})},
		"one crash after a recovery":  {boots: append(repeat(20, boot{1, true}), boot{90, true})},
		"a panic at every boot":       {repeat(3, boot{1, true}), crashRule.text, time.Minute},
		"a slow boot and a dump":      {repeat(9, boot{100, true}), crashRule.text, 200 * time.Second},
		"a repair boot between":       {repeat(3, boot{10, false}, boot{10, true}), crashRule.text, time.Minute},
		"a panic without pvpanic":     {repeat(8, boot{2, false}), resetRule.text, time.Minute},
		"a watchdog that always ends": {repeat(4, boot{240, true}), crashRule.text, 5 * time.Minute},
	} {
		var l crashLoop
		var now time.Duration
		for _, b := range c.boots {
			now += time.Duration(b.seconds) * time.Second
			l.reset(b.crashed, now, maxResetPause)
			now += maxResetPause
		}
		if got, since := l.active(now + c.lasts - 1); got != c.want || since > now/2 {
			t.Errorf("%s: %q since %v, want %q", name, got, since, c.want)
		}
		if got, _ := l.active(now + c.lasts); got != "" {
			t.Errorf("%s: %q after a good boot", name, got)
		}
	}
}
