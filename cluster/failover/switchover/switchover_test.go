package switchover

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestWhenACopyIsGivenUp(t *testing.T) {
	const never, size = -1, 256 << 30
	outage, shutdown := Outage(raftstate.Spec{}), Within(20*time.Second)
	for name, c := range map[string]struct {
		budget              Budget
		latched             bool
		takes, stalls, want int // seconds
	}{
		"no limit":                  {Budget{}, false, 1800, never, never},
		"shutdown, in time":         {shutdown, false, 19, never, never},
		"shutdown, too slow":        {shutdown, false, 1800, never, 20},
		"shutdown, no time left":    {Within(-time.Second), false, 1800, never, 1},
		"outage, in time":           {outage, false, 25, never, never},
		"outage, too slow":          {outage, false, 35, never, 10},
		"outage, awaiting its turn": {outage, false, 5, 0, 10},
		"outage, long delay":        {Outage(raftstate.Spec{RestartDelayMS: 60000}), false, 170, never, never},
		"latched, advancing":        {shutdown, true, 1800, never, never},
		"latched, stalled":          {shutdown, true, 1800, 100, 120},
	} {
		progress, got, done := Copy{Latched: c.latched}, never, uint64(0)
		for s := 0; done < size && got == never && s < 3600; s++ {
			progress.Observe(time.Duration(s)*time.Second, size+done, size-done) // as much was copied before
			if progress.Exceeds(c.budget) {
				got = s
			}
			if c.stalls == never || s < c.stalls {
				done += size/uint64(c.takes) + 1
			}
		}
		if got != c.want {
			t.Errorf("%s: given up after %d s, want %d", name, got, c.want)
		}
	}
}

func TestForecast(t *testing.T) {
	small, large := Forecast{2000 << 20, 20 * time.Second}, Forecast{256 << 30, 20 * time.Second}
	if text := small.Text("b"); small.Restarts() || !strings.Contains(text, "unless") || !strings.Contains(text, "(100") {
		t.Error(text)
	}
	if text := large.Text("b"); !large.Restarts() || !strings.Contains(text, "restart on b, because") {
		t.Error(text)
	}
}
