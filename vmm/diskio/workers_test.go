package diskio

import (
	"testing"
	"testing/synctest"
)

// synctest fails the test if a worker outlives the last Drain.
func TestWorkersAreParkedUntilDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		for range 2 {
			r.Do(r.q.Resume)
			for range 3 {
				r.run((*Request).Read, make([]byte, 512))
				synctest.Wait()
				if w := &r.q.workers; len(w.parked) != 1 || w.running != 0 {
					t.Fatalf("%d workers are parked and %d run", len(w.parked), w.running)
				}
			}
			r.q.Drain()
		}
	})
}

// A new goroutine for each flush would grow its stack each time.
func TestFlusherIsParked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		for range 3 {
			r.Do(func() {
				req := r.q.Request()
				req.Op = Flush
				r.q.Submit(req)
				r.q.Wake()
			})
			<-r.done
			synctest.Wait()
			if w := &r.q.workers; len(w.parked) != 1 || w.running != 0 || w.flushing {
				t.Fatalf("%d goroutines are parked and %d run; flushing: %v", len(w.parked), w.running, w.flushing)
			}
		}
		r.q.Drain()
	})
}
