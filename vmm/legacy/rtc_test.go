package legacy

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// asleep is a timer of the RTC's that a test lets go off.
type asleep struct {
	wait    time.Duration
	fn      func()
	stopped bool
}

func (a *asleep) Stop() bool { a.stopped = true; return true }

// sleeper replaces the timers of a PC's clock. pass lets time go by, and each timer go off when it is due.
func sleeper(m *pc) (pass func(time.Duration)) {
	var last *asleep
	m.rtc.after = func(d time.Duration, fn func()) stopper {
		last = &asleep{wait: d, fn: fn}
		return last
	}
	return func(d time.Duration) {
		for last != nil && !last.stopped && last.wait <= d {
			due := last
			m.now, d, due.stopped = m.now.Add(due.wait), d-due.wait, true
			due.fn()
		}
		if last != nil {
			last.wait -= d
		}
		m.now = m.now.Add(d)
	}
}

func bcd(v int) uint32 { return uint32(v/10<<4 | v%10) }

// Guests write the fields of a date in any order, with the clock stopped or running. On the way there may be dates that no calendar has.
func TestDateInAnyOrder(t *testing.T) {
	date := func(y, m, d int) time.Time { return time.Date(y, time.Month(m), d, 12, 30, 15, 0, time.UTC) }
	days := []time.Time{date(2027, 1, 31), date(2028, 2, 29), date(2027, 2, 28), date(2026, 12, 31), date(2030, 4, 30), date(1999, 3, 1)}
	registers := []uint32{platform.RTCCenturyIndex, rtcYear, rtcMonth, rtcDay}
	var orders [][]int
	var permute func(done, left []int)
	permute = func(done, left []int) {
		if len(left) == 0 {
			orders = append(orders, done)
		}
		for i := range left {
			rest := append(append([]int{}, left[:i]...), left[i+1:]...)
			permute(append(append([]int{}, done...), left[i]), rest)
		}
	}
	permute(nil, []int{0, 1, 2, 3})
	m := newPC(t)
	m.activate(t)
	for _, stopped := range []bool{false, true} {
		for _, from := range days {
			for _, to := range days {
				for _, order := range orders {
					m.Do(func() { m.rtc.setTime(from) })
					if stopped {
						m.setCMOS(rtcB, rtcBSet|rtcB24Hours)
					}
					values := []uint32{bcd(to.Year() / 100), bcd(to.Year() % 100), bcd(int(to.Month())), bcd(to.Day())}
					for _, i := range order {
						m.setCMOS(registers[i], values[i])
					}
					m.setCMOS(rtcB, rtcB24Hours)
					if got := m.rtc.runningTime(); !got.Equal(to) {
						t.Fatalf("from %v to %v in the order %v, stopped: %t: %v", from, to, order, stopped, got)
					}
				}
			}
		}
	}
}

func TestClockInterrupts(t *testing.T) {
	m := newPC(t)
	pass := sleeper(m)
	m.activate(t)
	line := func(what string, want bool) {
		t.Helper()
		if m.Lines[platform.RTCIRQ] != want {
			t.Fatalf("%s: the line is %v", what, m.Lines[platform.RTCIRQ])
		}
	}
	flags := func(what string, want uint32) {
		t.Helper()
		if got := m.cmos(rtcC); got != want {
			t.Fatalf("%s: register C has %#x, want %#x", what, got, want)
		}
	}
	m.cmos(rtcC)
	pass(3 * time.Second)
	line("nothing is enabled", false)
	flags("they are reported nevertheless, midnight's alarm among them", rtcPeriodic|rtcUpdated|rtcAlarm)
	flags("reading has cleared them", 0)

	m.setCMOS(rtcB, rtcB24Hours|rtcUpdated)
	pass(999 * time.Millisecond)
	line("before the second ends", false)
	pass(time.Millisecond)
	line("a second has ended", true)
	pass(5 * time.Second)
	flags("a second has ended", rtcIRQF|rtcUpdated|rtcPeriodic)
	line("it was read", false)
	pass(time.Second)
	line("the next second", true)
	m.setCMOS(rtcB, rtcB24Hours)
	line("disabled", false)
	m.cmos(rtcC)

	// It is 00:00:08 by now. Any hour, minute 1, second 30; then each second of a minute.
	if now := m.rtc.runningTime(); now.Minute() != 0 || now.Second() != 8 {
		t.Fatal(now)
	}
	m.setCMOS(rtcHourAlarm, rtcDontCare)
	m.setCMOS(rtcMinuteAlarm, 1)
	m.setCMOS(rtcSecondAlarm, 0x30)
	m.setCMOS(rtcB, rtcB24Hours|rtcAlarm)
	pass(81 * time.Second)
	line("a second before the alarm", false)
	pass(time.Second)
	line("the alarm", true)
	flags("the alarm", rtcIRQF|rtcAlarm|rtcUpdated|rtcPeriodic)
	pass(time.Hour - time.Second)
	line("a second before the next alarm", false)
	pass(time.Second)
	line("an hour later", true)
	m.cmos(rtcC)
	m.setCMOS(rtcMinuteAlarm, 0x99)
	pass(25 * time.Hour)
	line("a minute that never comes", false)

	m.setCMOS(rtcA, rtcAValue&^rtcARate|0xf) // 2 Hz
	m.setCMOS(rtcB, rtcB24Hours|rtcPeriodic)
	m.cmos(rtcC)
	for i := range 8 {
		pass(499 * time.Millisecond)
		line(fmt.Sprint("before beat ", i), false)
		pass(time.Millisecond)
		line(fmt.Sprint("beat ", i), true)
		m.cmos(rtcC)
	}
	m.setCMOS(rtcA, rtcAValue&^rtcARate)
	pass(time.Minute)
	line("no rate", false)
	m.setCMOS(rtcA, rtcAValue)
	pass(time.Second)
	line("1,024 Hz", true)
	m.Do(m.rtc.Reset)
	line("a reset", false)
	flags("a reset", 0)
}

// A host's clock that is set neither stops the guest's interrupts nor makes up for those that it has skipped.
func TestHostsClockIsSet(t *testing.T) {
	for _, by := range []time.Duration{-time.Hour, 21 * 24 * time.Hour} {
		m := newPC(t)
		pass := sleeper(m)
		m.activate(t)
		m.setCMOS(rtcB, rtcB24Hours|rtcPeriodic) // 1,024 Hz
		m.cmos(rtcC)
		m.now = m.now.Add(by)
		for i := range 10 {
			pass(2 * time.Second / 1024)
			if !m.Lines[platform.RTCIRQ] {
				t.Fatalf("by %v: interrupt %d does not come", by, i)
			}
			if m.cmos(rtcC); m.Lines[platform.RTCIRQ] {
				t.Fatalf("by %v: interrupt %d does not end", by, i)
			}
		}
	}
}

// An alarm fires on the host that the guest has moved to, even one that was due while no host ran it.
func TestAlarmMoves(t *testing.T) {
	for _, outage := range []time.Duration{0, time.Minute} {
		m := newPC(t)
		m.activate(t)
		m.setCMOS(rtcHourAlarm, 0)
		m.setCMOS(rtcMinuteAlarm, 0)
		m.setCMOS(rtcSecondAlarm, 0x30)
		m.setCMOS(rtcB, rtcB24Hours|rtcAlarm)
		m.cmos(rtcC)
		to := m.move(t)
		to.now = to.now.Add(-300 * time.Hour)
		pass := sleeper(to)
		to.Do(func() { to.rtc.Advance(outage) })
		to.activate(t)
		if got := to.Lines[platform.RTCIRQ]; got != (outage > 0) {
			t.Errorf("after an outage of %v: %t", outage, got)
		}
		pass(32 * time.Second) // it is 23:59:58
		if !to.Lines[platform.RTCIRQ] {
			t.Errorf("after an outage of %v the alarm does not come", outage)
		}
	}
}

// A new second is announced, so that guests can read the time, or start theirs, in step with it.
func TestUpdateInProgress(t *testing.T) {
	m := newPC(t)
	m.now = m.now.Add(999_700 * time.Microsecond)
	if m.cmos(rtcA)&rtcAUIP != 0 {
		t.Error("300 µs before the end of a second it is announced")
	}
	m.now = m.now.Add(100 * time.Microsecond)
	if m.cmos(rtcA)&rtcAUIP == 0 {
		t.Error("200 µs before the end of a second it is not announced")
	}
	// Linux holds the divider while it sets the time: the next second comes half a second after it has let go.
	m.setCMOS(rtcA, rtcAValue|0x70)
	m.setCMOS(rtcSecond, 0x10)
	if m.cmos(rtcA)&rtcAUIP != 0 {
		t.Error("a clock that stands announces a second")
	}
	m.now = m.now.Add(time.Hour)
	m.setCMOS(rtcA, rtcAValue)
	m.now = m.now.Add(499 * time.Millisecond)
	if got := m.cmos(rtcSecond); got != 0x10 {
		t.Errorf("second %#x", got)
	}
	m.now = m.now.Add(time.Millisecond)
	if got := m.cmos(rtcSecond); got != 0x11 {
		t.Errorf("second %#x, half a second later", got)
	}
}

// The guest's changes to its clock are reported, so that they are kept for the next cold start.
func TestClockReportsItsOffset(t *testing.T) {
	m := newPC(t)
	var reported time.Duration
	m.Do(func() {
		m.rtc.SetOffset(time.Hour)
		m.rtc.OnSet(func(d time.Duration) { reported = d })
	})
	m.activate(t)
	if got := m.cmos(rtcHour); got != 0 { // an hour after 23:59:58
		t.Errorf("hour %#x", got)
	}
	m.setCMOS(rtcHour, 2)
	if reported != 3*time.Hour {
		t.Errorf("an offset of %v is reported", reported)
	}
}

// A released version keeps the date of a clock that is being set elsewhere, and no flags.
func TestReleasedClock(t *testing.T) {
	m := newPC(t)
	state := m.Save(m.rtc)
	at := len(state) - 16
	set := time.Date(2031, 2, 28, 12, 34, 56, 0, time.UTC)
	state[1+rtcB] |= rtcBSet
	binary.LittleEndian.PutUint64(state[at:], uint64(set.Unix()))
	if err := m.Restore(m.rtc, state); err != nil {
		t.Fatal(err)
	}
	m.activate(t)
	m.setCMOS(rtcMinute, 0x40)
	m.setCMOS(rtcB, rtcB24Hours)
	if got, want := m.rtc.runningTime(), set.Add(6*time.Minute); !got.Equal(want) {
		t.Errorf("%v, want %v", got, want)
	}
	// And the other way round: it takes the date from where it expects it.
	m.setCMOS(rtcB, rtcBSet|rtcB24Hours)
	m.setCMOS(rtcDay, 0x27)
	state = m.Save(m.rtc)
	if got, want := int64(binary.LittleEndian.Uint64(state[at:])), set.Add(6*time.Minute).AddDate(0, 0, -1).Unix(); got != want {
		t.Errorf("a released version reads %v, want %v", time.Unix(got, 0).UTC(), time.Unix(want, 0).UTC())
	}
}
