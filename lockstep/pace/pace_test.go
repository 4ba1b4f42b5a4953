package pace

import (
	"math/rand/v2"
	"testing"
	"time"
)

// wire is a link with a queue, shared by transfers.
type wire struct {
	speed, queue float64 // bytes a second, bytes
	shortest     time.Duration
}

// pass lets some time go by in which the transfers send at their rates, and returns the round trip and what arrives of each.
func (w *wire) pass(rates []float64, d time.Duration) (time.Duration, []uint64) {
	sum := 0.0
	for _, r := range rates {
		sum += r
	}
	arrives := make([]uint64, len(rates))
	for i, r := range rates {
		arrives[i] = uint64(r * min(1, w.speed/sum))
	}
	w.queue = min(max(0, w.queue+(sum-w.speed)*d.Seconds()), w.speed/5) // it holds 200 ms
	return w.shortest + time.Duration(w.queue/w.speed*float64(time.Second)), arrives
}

// A host that always answers late does not stop a transfer.
func TestLateAnswers(t *testing.T) {
	var p Pace
	rate := p.Next(time.Millisecond, time.Millisecond, 0)
	for range 1000 {
		rate = p.Next(50*time.Millisecond, time.Millisecond, min(rate, 400<<20))
	}
	if rate < initialRate/10 {
		t.Errorf("%d bytes a second are left", rate)
	}
}

// Transfers that begin one after the other come to equal shares, use the link, and leave its queue short.
func TestShares(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 50 {
		w := &wire{speed: float64(uint64(20+rng.IntN(1200)) << 20), shortest: time.Duration(100+rng.IntN(900)) * time.Microsecond}
		n := 1 + rng.IntN(4)
		paces, rates, got := make([]Pace, n), make([]float64, n), make([]float64, n)
		begins := make([]int, n)
		for i := range begins {
			begins[i] = rng.IntN(300)
		}
		begins[0] = 0
		const rounds, counted = 6000, 3000
		delay := time.Duration(0)
		for round := range rounds {
			rtt, arrives := w.pass(rates, Interval)
			for i := range n {
				if round >= begins[i] {
					rates[i] = float64(paces[i].Next(rtt, w.shortest, arrives[i]))
				}
				if round >= counted {
					got[i] += float64(arrives[i]) / (rounds - counted)
				}
			}
			if round >= counted {
				delay += (rtt - w.shortest) / (rounds - counted)
			}
		}
		sum, low, high := 0.0, got[0], got[0]
		for _, g := range got {
			sum, low, high = sum+g, min(low, g), max(high, g)
		}
		if sum < w.speed*0.6 || high > 1.3*low || delay > 15*time.Millisecond {
			t.Errorf("%d transfers on %.0f MB/s: %.0f to %.0f each, a queue of %v", n, w.speed/1e6, low/1e6, high/1e6, delay)
		}
	}
}
