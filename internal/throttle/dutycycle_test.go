package throttle

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPacer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pace := Pacer(t.Context(), 2)
		const short = 300 * time.Microsecond
		for _, c := range []struct{ work, pause time.Duration }{{short, 0}, {short, 4 * short}, {time.Hour, time.Second}, {short, 0}} {
			time.Sleep(c.work) // on the fake clock
			began := time.Now()
			if pace(); time.Since(began) != c.pause {
				t.Errorf("paused for %v after %v, want %v", time.Since(began), c.work, c.pause)
			}
		}
	})
}
