package legacy

import (
	"time"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// What the clock interrupts for. The bits are the same in register B, which enables them, and in register C, which
// tells of them.
const (
	rtcPeriodic = 0x40
	rtcAlarm    = 0x20
	rtcUpdated  = 0x10
	rtcFlags    = rtcPeriodic | rtcAlarm | rtcUpdated
	rtcIRQF     = 0x80 // in register C: one that is enabled has happened

	rtcAnything = 0xc0 // both bits, in an alarm register: it matches whatever the time is

	rtcCrystal = 32768                        // Hz
	rtcNotice  = 8 * time.Second / rtcCrystal // how long before a new second register A tells of it
	rtcSoonest = 4 * time.Second / rtcCrystal // the shortest period that there is
	rtcLongest = time.Minute                  // between two looks at the time: the host's clock may be set
)

// updating is rtcAUIP where the next second is about to begin.
func (r *RTC) updating() byte {
	if !r.stands() && time.Duration(r.running().Nanosecond()) >= time.Second-rtcNotice {
		return rtcAUIP
	}
	return 0
}

// happened are the flags that have come up after one moment of the clock, until another. They follow from the time alone, so that
// a host that takes over finds what the other one would have.
func (r *RTC) happened(after, until time.Time) (flags byte) {
	if !until.After(after) {
		return 0
	}
	if shift := r.period(); shift != 0 && crystal(after)>>shift != crystal(until)>>shift {
		flags |= rtcPeriodic
	}
	if r.stands() || after.Unix() == until.Unix() { // an alarm, too, comes with a new second
		return flags
	}
	flags |= rtcUpdated
	if t, ok := r.nextAlarm(after); ok && !t.After(until) {
		flags |= rtcAlarm
	}
	return flags
}

// period is the distance of two periodic interrupts, as a power of two of the crystal's; 0: there are none.
func (r *RTC) period() uint {
	a := r.ram[rtcA]
	rate := uint(a & rtcARate)
	switch {
	case rate == 0 || a&rtcADivider == rtcADivider:
		return 0
	case rate < 3: // with this crystal they are those of 8 and 9
		rate += 7
	}
	return rate - 1
}

// crystal counts the crystal's beats.
func crystal(t time.Time) int64 {
	return t.Unix()*rtcCrystal + int64(t.Nanosecond())*rtcCrystal/int64(time.Second)
}

// nextAlarm is when the time matches the alarm registers first after a moment; false: it never does.
func (r *RTC) nextAlarm(after time.Time) (time.Time, bool) {
	at := func(register int, decode func(byte) int) int {
		if v := r.ram[register]; v&rtcAnything != rtcAnything {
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

// interrupts says that one of the flags is up that the guest wants to hear of.
func (r *RTC) interrupts() bool { return r.ram[rtcC]&r.ram[rtcB]&rtcFlags != 0 }

// look brings the flags up to date.
func (r *RTC) look() {
	now := r.running()
	r.ram[rtcC] |= r.happened(r.seen, now)
	r.seen = now
}

// takeFlags reads register C, which ends the interrupt.
func (r *RTC) takeFlags() byte {
	r.look()
	flags := r.ram[rtcC]
	if r.interrupts() {
		flags |= rtcIRQF
	}
	r.ram[rtcC] = 0
	r.drive()
	return flags
}

// drive makes the interrupt line follow the flags, and has time looked at again when the next one comes up that the guest wants to
// hear of. None is awaited before the guest has asked what the last one was for.
func (r *RTC) drive() {
	if r.tick != nil {
		r.tick.Stop()
		r.tick = nil
	}
	if !r.active {
		return
	}
	if line := r.interrupts(); line != r.line {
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
		if r.tick == tick { // else it was stopped too late
			r.tick = nil
			r.look()
			r.drive()
		}
	})
	r.tick = tick
}

// next is how long it is until one of the enabled flags may come up.
func (r *RTC) next() (wait time.Duration, ok bool) {
	wait = rtcLongest
	sooner := func(d time.Duration) { wait, ok = min(wait, max(d, rtcSoonest)), true }
	enabled := r.ram[rtcB]
	if shift := r.period(); shift != 0 && enabled&rtcPeriodic != 0 {
		beats := (crystal(r.seen)>>shift+1)<<shift - crystal(r.seen)
		sooner(time.Duration(beats) * time.Second / rtcCrystal)
	}
	if r.stands() {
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

// Activate implements platform.Activator: a restored clock goes on from what it showed, whatever this host's
// wall clock says.
func (r *RTC) Activate() error {
	if !r.loaded.IsZero() {
		seen := r.seen
		r.setTime(r.loaded)
		r.loaded, r.seen = time.Time{}, seen
	}
	r.active = true
	r.look()
	r.line = r.interrupts()
	r.p.SetIRQ(platform.RTCIRQ, r.line) // the interrupt controller's state does not include the levels of its inputs
	r.drive()
	return nil
}

// Suspend implements platform.Suspender.
func (r *RTC) Suspend() {
	r.active = false
	r.drive()
}

// Close ends the timer. The device lock is held.
func (r *RTC) Close() error {
	r.Suspend()
	return nil
}
