package legacy

import (
	"time"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// Interrupt sources. The bits are the same in register B, which enables them, and register C, which reports them.
const (
	rtcPeriodic = 0x40
	rtcAlarm    = 0x20
	rtcUpdated  = 0x10
	rtcFlags    = rtcPeriodic | rtcAlarm | rtcUpdated
	rtcIRQF     = 0x80 // in register C: an enabled source has fired

	rtcDontCare = 0xc0 // both bits set in an alarm register match any value

	rtcCrystal   = 32768                        // Hz
	rtcUIPLead   = 8 * time.Second / rtcCrystal // how long before each second register A shows UIP
	rtcMinPeriod = 4 * time.Second / rtcCrystal // the shortest periodic interval
	rtcMaxWait   = time.Minute                  // between two checks, because the host's clock may be stepped
)

// updating returns rtcAUIP if the next second is about to begin.
func (r *RTC) updating() byte {
	if !r.stopped() && time.Duration(r.runningTime().Nanosecond()) >= time.Second-rtcUIPLead {
		return rtcAUIP
	}
	return 0
}

// flagsBetween returns the flags raised in the interval (after, until] of the clock's time. They depend only on the
// time, so after a failover the new host computes the same flags as the old one would have.
func (r *RTC) flagsBetween(after, until time.Time) (flags byte) {
	if !until.After(after) {
		return 0
	}
	if shift := r.period(); shift != 0 && crystalTicks(after)>>shift != crystalTicks(until)>>shift {
		flags |= rtcPeriodic
	}
	if r.stopped() || after.Unix() == until.Unix() { // alarms also fire only at the start of a second
		return flags
	}
	flags |= rtcUpdated
	if t, ok := r.nextAlarm(after); ok && !t.After(until) {
		flags |= rtcAlarm
	}
	return flags
}

// period returns log2 of the periodic interrupt's interval in crystal ticks, or 0 if it is off.
func (r *RTC) period() uint {
	a := r.ram[rtcA]
	rate := uint(a & rtcARate)
	switch {
	case rate == 0 || a&rtcADivider == rtcADivider:
		return 0
	case rate < 3: // with this crystal, rates 1 and 2 equal 8 and 9
		rate += 7
	}
	return rate - 1
}

// crystalTicks converts t to ticks of the crystal.
func crystalTicks(t time.Time) int64 {
	return t.Unix()*rtcCrystal + int64(t.Nanosecond())*rtcCrystal/int64(time.Second)
}

// nextAlarm returns the first time after the given one that matches the alarm registers, or false if none ever does.
func (r *RTC) nextAlarm(after time.Time) (time.Time, bool) {
	at := func(register int, decode func(byte) int) int {
		if v := r.ram[register]; v&rtcDontCare != rtcDontCare {
			return decode(v)
		}
		return -1
	}
	hour, minute, second := at(rtcHourAlarm, r.decodeHour), at(rtcMinuteAlarm, r.decode), at(rtcSecondAlarm, r.decode)
	if hour > 23 || minute > 59 || second > 59 {
		return time.Time{}, false
	}
	t := after.Truncate(time.Second).Add(time.Second)
	for {
		switch h, m, s := t.Clock(); {
		case hour >= 0 && h != hour:
			t = t.Truncate(time.Hour).Add(time.Hour)
		case minute >= 0 && m != minute:
			t = t.Truncate(time.Minute).Add(time.Minute)
		case second >= 0 && s != second:
			t = t.Add(time.Second)
		default:
			return t, true
		}
	}
}

// irqPending reports whether an enabled flag is set.
func (r *RTC) irqPending() bool { return r.ram[rtcC]&r.ram[rtcB]&rtcFlags != 0 }

// updateFlags brings the flags of register C up to date.
func (r *RTC) updateFlags() {
	now := r.runningTime()
	r.ram[rtcC] |= r.flagsBetween(r.seen, now)
	r.seen = now
}

// takeFlags reads and clears register C, which ends the interrupt.
func (r *RTC) takeFlags() byte {
	r.updateFlags()
	flags := r.ram[rtcC]
	if r.irqPending() {
		flags |= rtcIRQF
	}
	r.ram[rtcC] = 0
	r.updateIRQ()
	return flags
}

// updateIRQ sets the interrupt line from the flags, and schedules a timer for the next enabled flag. No timer runs
// until the guest has acknowledged the last interrupt.
func (r *RTC) updateIRQ() {
	if r.tick != nil {
		r.tick.Stop()
		r.tick = nil
	}
	if !r.active {
		return
	}
	if line := r.irqPending(); line != r.line {
		r.line = line
		r.p.SetIRQ(platform.RTCIRQ, line)
	}
	wait, ok := r.next()
	if r.line || !ok {
		return
	}
	var tick stopper
	tick = r.after(wait, func() {
		r.p.Lock()
		defer r.p.Unlock()
		if r.tick == tick { // otherwise it was canceled after it fired
			r.tick = nil
			r.updateFlags()
			r.updateIRQ()
		}
	})
	r.tick = tick
}

// next returns the time until an enabled flag may next be raised.
func (r *RTC) next() (wait time.Duration, ok bool) {
	wait = rtcMaxWait
	sooner := func(d time.Duration) { wait, ok = min(wait, max(d, rtcMinPeriod)), true }
	enabled := r.ram[rtcB]
	if shift := r.period(); shift != 0 && enabled&rtcPeriodic != 0 {
		beats := (crystalTicks(r.seen)>>shift+1)<<shift - crystalTicks(r.seen)
		sooner(time.Duration(beats) * time.Second / rtcCrystal)
	}
	if r.stopped() {
		return wait, ok
	}
	if enabled&rtcUpdated != 0 {
		sooner(time.Second - time.Duration(r.seen.Nanosecond()))
	}
	if enabled&rtcAlarm != 0 {
		if t, can := r.nextAlarm(r.seen); can {
			sooner(t.Sub(r.seen))
		}
	}
	return wait, ok
}

// Activate implements platform.Activator. A restored clock resumes from its saved time, regardless of this host's wall
// clock.
func (r *RTC) Activate() error {
	if !r.loaded.IsZero() {
		seen := r.seen
		r.setTime(r.loaded)
		r.loaded, r.seen = time.Time{}, seen
	}
	r.active = true
	r.updateFlags()
	r.line = r.irqPending()
	r.p.SetIRQ(platform.RTCIRQ, r.line) // the interrupt controller's state does not include the levels of its inputs
	r.updateIRQ()
	return nil
}

// Suspend implements platform.Suspender.
func (r *RTC) Suspend() {
	r.active = false
	r.updateIRQ()
}

// Close stops the timer. The caller holds the device lock.
func (r *RTC) Close() error {
	r.Suspend()
	return nil
}
