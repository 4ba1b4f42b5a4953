package legacy

import (
	"math/bits"
	"time"
)

// halfPeriod is the number of ticks between changes of the power management timer's highest bit: about ten minutes.
// Each change sets TMR_STS, and interrupts a guest that has set TMR_EN (ACPI 6.5, section 4.8.3.1.1). An OS may use
// this to count overflows; Linux does not.
const halfPeriod = 1 << 31

// carry tracks the timer's highest bit. No host timer runs unless the guest has enabled the interrupt.
type carry struct {
	after  func(time.Duration, func()) stopper // as time.AfterFunc
	seen   uint64                              // half periods for which the status has been set
	active bool                                // not suspended
	tick   stopper                             // nil if none is scheduled
}

// ticks converts a duration to ticks of the timer.
func ticks(d time.Duration) uint64 {
	hi, lo := bits.Mul64(uint64(d), pmTimerHz)
	t, _ := bits.Div64(hi%uint64(time.Second), lo, uint64(time.Second))
	return t
}

// timer returns the timer's count. The guest sees the lower 32 bits.
func (a *ACPI) timer() uint64 {
	if !a.running {
		return a.base
	}
	return a.base + ticks(a.clock()-a.started)
}

// noteCarry updates TMR_STS, and returns the count that it used.
func (a *ACPI) noteCarry() uint64 {
	now := a.timer()
	if half := now / halfPeriod; half != a.carry.seen {
		a.carry.seen = half
		a.status |= pm1Timer
	}
	return now
}

// scheduleCarry schedules an interrupt for the next carry, if the guest has enabled it.
func (a *ACPI) scheduleCarry() {
	c := &a.carry
	if c.tick != nil {
		c.tick.Stop()
		c.tick = nil
	}
	if !c.active || a.enable&pm1Timer == 0 {
		return
	}
	left := halfPeriod - a.noteCarry()%halfPeriod
	var tick stopper
	tick = c.after(time.Duration(left)*time.Second/pmTimerHz+time.Microsecond, func() {
		a.p.Lock()
		defer a.p.Unlock()
		if c.tick == tick { // otherwise it was canceled after it fired
			a.update()
		}
	})
	c.tick = tick
}

// Suspend implements platform.Suspender. The timer keeps counting.
func (a *ACPI) Suspend() {
	a.carry.active = false
	a.scheduleCarry()
}

// Close stops the timer's interrupts. The caller holds the device lock.
func (a *ACPI) Close() error {
	a.Suspend()
	return nil
}
