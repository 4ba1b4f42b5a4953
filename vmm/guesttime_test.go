package vmm

import (
	"math"
	"math/bits"
	"math/rand/v2"
	"testing"
	"time"
)

const year = 365 * 24 * time.Hour

func TestCycles(t *testing.T) {
	for _, c := range []struct {
		d    time.Duration
		khz  int
		want uint64
	}{
		{0, 3_000_000, 0}, {time.Microsecond, 999, 0}, {time.Second, 1, 1000}, {time.Second, 2_100_000, 2_100_000_000},
		{10 * year, 2_100_000, 315_360_000 * 2_100_000_000}, {math.MaxInt64, 1_000_000, math.MaxInt64},
	} {
		if got := cycles(c.d, c.khz); got != c.want {
			t.Errorf("%v at %d kHz: %d, want %d", c.d, c.khz, got, c.want)
		}
	}
}

// What KVM's page does not explain is not the guest's clock.
func TestShownClock(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		name               string
		clock, ahead, want time.Duration
	}{
		{"as KVM has it", day, 0, 0}, {"read a little earlier", day, -time.Millisecond, 0},
		{"a day at a scaled rate", day, 41 * time.Millisecond, 41 * time.Millisecond},
		{"ten years", 10 * year, 150 * time.Second, 150 * time.Second},
		{"KVM's page is not there any more", day, time.Second, 0}, {"nor ever was", time.Second, math.MaxInt64 - day, 0},
		{"far behind", day, -day, 0}, {"negative", day, math.MinInt64, 0},
	} {
		if got := observedClock(c.clock, 2_100_000, uint64(c.clock+c.ahead)) - c.clock; got != c.want {
			t.Errorf("%s: %v further on than KVM's clock, want %v", c.name, got, c.want)
		}
	}
}

// modelKVM computes as KVM does for a guest whose counter is scaled (set_tsc_khz, kvm_guest_time_update and get_kvmclock of arch/x86/kvm/x86.c).
type modelKVM struct {
	host, guest int  // kHz
	fraction    uint // bits of the ratio: 48 on Intel, 32 on AMD
	offset      uint64
	begun       uint64 // the host's counter, as of which
	clock       uint64 // kvmclock was this
}

func (k *modelKVM) scale(n uint64) uint64 {
	hi, lo := bits.Mul64(1<<k.fraction, uint64(k.guest))
	ratio, _ := bits.Div64(hi, lo, uint64(k.host))
	hi, lo = bits.Mul64(n, ratio)
	return hi<<(64-k.fraction) | lo>>k.fraction
}

func (k *modelKVM) tsc(host uint64) uint64 { return k.scale(host) + k.offset }

// page is what the guest has in its memory, and host what KVM computes its own clock from.
func (k *modelKVM) page() (guest, host pvclock) {
	at := func(tsc uint64, khz int) pvclock {
		p, hz := pvclock{tsc: tsc, system: k.clock}, uint64(khz)*1000
		for ; hz > 2e9; hz >>= 1 {
			p.shift--
		}
		for ; hz <= 1e9; hz <<= 1 {
			p.shift++
		}
		mul, _ := bits.Div64(1e9>>32, 1e9<<32&math.MaxUint64, hz)
		p.mul = uint32(mul)
		return p
	}
	return at(k.tsc(k.begun), int(k.scale(uint64(k.host)))), at(k.begun, k.host)
}

// A guest moves from host to host, each with a rate of its own, and runs for up to ten years on each: none of its clocks ever goes back or leaps.
func TestGuestTimeNeverGoesBack(t *testing.T) {
	r := rand.New(rand.NewPCG(24, 1))
	most := time.Duration(0)
	for range 20_000 {
		khz := func() int { return 800_000 + r.IntN(5_200_000) }
		guest := khz()
		var clock, real time.Duration
		var tsc uint64
		for range 4 {
			k := modelKVM{host: khz(), guest: guest, fraction: 48 - 16*uint(r.IntN(2)), clock: uint64(clock)}
			if r.IntN(4) == 0 {
				k.host = guest
			}
			k.begun = cycles(time.Duration(r.Int64N(int64(10*year))), k.host)
			k.offset = tsc - k.scale(k.begun)
			ran := time.Duration(math.Exp(r.Float64() * math.Log(float64(10*year))))
			now := k.begun + cycles(ran, k.host)
			page, own := k.page()
			seen := page.at(k.tsc(now))

			outage := time.Duration(r.Int64N(int64(time.Minute)))
			real += ran + outage
			clock = observedClock(time.Duration(own.at(now)), guest, seen) + outage
			if clock < time.Duration(seen)+outage {
				t.Fatalf("%+v, for %v: kvmclock goes back by %v", k, ran, time.Duration(seen)+outage-clock)
			}
			tsc = latestTSC([]vcpuClock{{tsc: k.tsc(now) - 1000}, {tsc: k.tsc(now)}}) + cycles(outage, guest)
			// KVM takes rates in whole kHz, and the slowest is 800,000.
			if off, fine := (clock - real).Abs(), 2*real/800_000+time.Microsecond; off > fine {
				t.Fatalf("%+v, for %v: kvmclock is %v off", k, ran, off)
			}
			most = max(most, time.Duration(seen)-time.Duration(own.at(now)))
		}
	}
	if most < time.Minute {
		t.Errorf("the guest's clock was never further than %v ahead of KVM's: the test is inconclusive", most)
	}
}
