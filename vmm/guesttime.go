package vmm

import (
	"encoding/binary"
	"math/bits"
	"time"
)

// This file has the pure functions that compute the time at which a guest resumes.

// cycles returns how far a TSC running at khz advances in d, modulo 2^64 like the TSC itself.
func cycles(d time.Duration, khz int) uint64 {
	hi, lo := bits.Mul64(uint64(d), uint64(khz))
	n, _ := bits.Div64(hi%1_000_000, lo, 1_000_000) // ns * kHz / 10^6
	return n
}

// latestTSC returns the highest TSC of any vCPU, excluding TSC_ADJUST. Without the adjustments the TSCs are
// synchronized, but they were read one after the other.
func latestTSC(vcpus []vcpuClock) uint64 {
	latest := vcpus[0].tsc - vcpus[0].adjust
	for _, v := range vcpus[1:] {
		if t := v.tsc - v.adjust; int64(t-latest) > 0 {
			latest = t
		}
	}
	return latest
}

// pvclock is the structure that KVM writes to guest memory, from which the guest computes kvmclock from its TSC (struct
// pvclock_vcpu_time_info, Documentation/virt/kvm/x86/msr.rst).
type pvclock struct {
	tsc    uint64 // a TSC value
	system uint64 // kvmclock at that TSC value, in ns
	mul    uint32 // ns per cycle, after the shift, in units of 2^-32
	shift  int8
}

const pvclockBytes = 32

func parsePVClock(b *[pvclockBytes]byte) pvclock {
	le := binary.LittleEndian
	return pvclock{tsc: le.Uint64(b[8:]), system: le.Uint64(b[16:]), mul: le.Uint32(b[24:]), shift: int8(b[28])}
}

// at returns the time that the guest reads when its TSC is tsc.
func (p pvclock) at(tsc uint64) uint64 {
	delta := tsc - p.tsc
	if int64(delta) < 0 {
		return p.system
	}
	if p.shift < 0 {
		delta >>= uint(-int(p.shift))
	} else {
		delta <<= uint(p.shift)
	}
	hi, lo := bits.Mul64(delta, uint64(p.mul))
	return p.system + (hi<<32 | lo>>32)
}

// maxPVClockSkew is how far a guest's kvmclock may be ahead of KVM's for reasons other than TSC scaling. A host whose
// clock source is not the TSC synchronizes the two only every few minutes.
const maxPVClockSkew = 100 * time.Millisecond

// observedClock returns the kvmclock value that the guest has seen, given KVM's value clock and the value seen computed
// from guest memory. With TSC scaling, KVM rounds the rate down to whole kHz before it computes mul. The guest's clock
// then runs faster than KVM's, by about 40 ms a day at 2 GHz, and would go backwards if it resumed from KVM's. A value
// that is further ahead is ignored: it was written not by KVM but by a guest that has reused the memory.
func observedClock(clock time.Duration, khz int, seen uint64) time.Duration {
	ahead := time.Duration(seen) - clock
	if limit := 2*(clock/time.Duration(khz)) + maxPVClockSkew; ahead <= 0 || ahead > limit {
		return clock
	}
	return clock + ahead
}
