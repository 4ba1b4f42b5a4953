package legacy

import (
	"math/bits"
	"time"
)

// halfTurn is after how many ticks the highest bit of the power management timer changes: about ten minutes. Each change sets TMR_STS,
// and interrupts a guest that has set TMR_EN (ACPI 6.5, section 4.8.3.1.1). A system may count the timer's turns by it; Linux does not.
const halfTurn = 1 << 31

// carry follows the timer's highest bit. Nothing ticks unless the guest wants the interrupt.
type carry struct {
	after  func(time.Duration, func()) stopper // as time.AfterFunc
	seen   uint64                              // half turns that the status has been set for
	active bool                                // not suspended
	tick   stopper                             // nil: none is awaited
}

// ticks converts a duration to ticks of the timer.
func ticks(d time.Duration) uint64 {
	hi, lo := bits.Mul64(uint64(d), pmTimerHz)
	t, _ := bits.Div64(hi%uint64(time.Second), lo, uint64(time.Second))
	return t
}

// timer is what the timer has counted. The guest sees the lower 32 bits.
func (a *ACPI) timer() uint64 {
	if !a.runs {
		return a.base
	}
	return a.base + ticks(a.clock()-a.started)
}

// noteCarry brings TMR_STS up to date, and returns the count for which it is.
func (a *ACPI) noteCarry() uint64 {
	now := a.timer()
	if half := now / halfTurn; half != a.carry.seen {
		a.carry.seen = half
		a.status |= pm1Timer
	}
	return now
}

// awaitCarry has the guest interrupted at the next carry, if it wants that.
func (a *ACPI) awaitCarry() {
	c := &a.carry
	if c.tick != nil {
		c.tick.Stop()
		c.tick = nil
	}
	if !c.active || a.enable&pm1Timer == 0 {
		return
	}
	left := halfTurn - a.noteCarry()%halfTurn
	var tick stopper
	tick = c.after(time.Duration(left)*time.Second/pmTimerHz+time.Microsecond, func() {
		a.p.Lock()
		defer a.p.Unlock()
		if c.tick == tick { // else it was stopped too late
			a.update()
		}
	})
	c.tick = tick
}

// Suspend implements platform.Suspender. The timer counts on.
func (a *ACPI) Suspend() {
	a.carry.active = false
	a.awaitCarry()
}

// Close ends the timer's interrupts. The device lock is held.
func (a *ACPI) Close() error {
	a.Suspend()
	return nil
}
