package legacy

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

// CMOS registers (MC146818A data sheet, table 3; the memory sizes are a PC convention).
const (
	rtcPort = 0x70

	rtcSecond      = 0x00
	rtcSecondAlarm = 0x01
	rtcMinute      = 0x02
	rtcMinuteAlarm = 0x03
	rtcHour        = 0x04
	rtcHourAlarm   = 0x05
	rtcWeekday     = 0x06
	rtcDay         = 0x07
	rtcMonth       = 0x08
	rtcYear        = 0x09
	rtcA           = 0x0a
	rtcB           = 0x0b
	rtcC           = 0x0c
	rtcD           = 0x0d
	cmosBaseMem    = 0x15 // KiB below 640 KiB
	cmosExtMem     = 0x17 // KiB above 1 MiB, at most 65535
	cmosExtMem2    = 0x30 // the same
	cmosMem16M     = 0x34 // 64 KiB blocks above 16 MiB
	cmosMem4G      = 0x5b // 64 KiB blocks above 4 GiB, three bytes
	cmosSize       = 128
	rtcAValue      = 0x26 // 32,768 Hz, 1,024 Hz
	rtcAUIP        = 0x80 // the time changes within the next 244 µs
	rtcADivider    = 0x60 // both bits set: the divider is held in reset, and the clock is stopped
	rtcARate       = 0x0f // of the periodic interrupt; 0: none
	rtcBSet        = 0x80 // the clock is stopped and may be set
	rtcBBinary     = 0x04
	rtcB24Hours    = 0x02
	rtcPM          = 0x80
	rtcDValid      = 0x80
	rtcIndexMask   = 0x7f // bit 7 masks NMIs
)

// RTC is the CMOS with its real-time clock. It shows the host's UTC plus an offset, which is nonzero if the guest's
// clock shows local time or the guest has set it. rtcevents.go implements its interrupts.
type RTC struct {
	p     platform.Platform
	now   func() time.Time
	after func(time.Duration, func()) stopper // as time.AfterFunc; runs without the device lock
	onSet func(offset time.Duration)

	index byte
	// ram holds registers A and B, the flags of C, the alarms, and the guest's data in the rest. The time registers
	// hold the date as the guest wrote it, each field in binary; see fields.
	ram [cmosSize]byte
	// offset is the clock's offset from the host's time.
	offset time.Duration
	// loaded is the time in the loaded checkpoint, from which the clock resumes when it is activated. It is zero once
	// the clock runs.
	loaded time.Time

	active bool
	tick   stopper   // nil if none is scheduled
	seen   time.Time // time up to which the flags of register C are current
	line   bool
}

type stopper interface{ Stop() bool }

// NewRTC maps ports 0x70 and 0x71. The caller holds the device lock.
func NewRTC(p platform.Platform) (*RTC, error) {
	r := &RTC{p: p, now: time.Now, onSet: func(time.Duration) {}, after: func(d time.Duration, fn func()) stopper { return time.AfterFunc(d, fn) }}
	r.ram[rtcA], r.ram[rtcB] = rtcAValue, rtcB24Hours
	r.seen = r.runningTime()
	var low, high uint64
	for _, g := range p.RAM().Regions() {
		if g.GPA < memory.HighBase {
			low = max(low, g.GPA+g.Size)
		} else {
			high += g.Size
		}
	}
	le := binary.LittleEndian
	le.PutUint16(r.ram[cmosBaseMem:], 640)
	extended := uint16(min(max(low, 1<<20)-1<<20, 65535<<10) >> 10)
	le.PutUint16(r.ram[cmosExtMem:], extended)
	le.PutUint16(r.ram[cmosExtMem2:], extended)
	le.PutUint16(r.ram[cmosMem16M:], uint16((max(low, 16<<20)-16<<20)>>16))
	blocks := min(high>>16, 1<<24-1)
	r.ram[cmosMem4G], r.ram[cmosMem4G+1], r.ram[cmosMem4G+2] = byte(blocks), byte(blocks>>8), byte(blocks>>16)
	if err := p.Ports().Map(rtcPort, 2, ports{r.read, r.write}); err != nil {
		return nil, fmt.Errorf("map the CMOS: %w", err)
	}
	return r, nil
}

// SetOffset sets the clock's offset from the host's UTC, for a guest that is about to boot. The caller holds the device
// lock.
func (r *RTC) SetOffset(offset time.Duration) {
	r.offset = offset
	r.seen = r.runningTime()
}

// OnSet sets a callback that gets the new offset from the host's UTC whenever the guest sets the clock. It is called
// with the device lock held.
func (r *RTC) OnSet(fn func(offset time.Duration)) { r.onSet = fn }

func (r *RTC) read(port int) byte {
	if port == 0 {
		return 0xff // the index is write-only
	}
	switch r.index {
	case rtcA:
		return r.ram[rtcA] | r.updating()
	case rtcC:
		return r.takeFlags()
	case rtcD:
		return rtcDValid
	}
	if isTime(r.index) {
		return r.field(r.index)
	}
	return r.ram[r.index]
}

func isTime(index byte) bool {
	switch index {
	case rtcSecond, rtcMinute, rtcHour, rtcWeekday, rtcDay, rtcMonth, rtcYear, platform.RTCCenturyIndex:
		return true
	}
	return false
}

// stopped reports whether the clock is stopped, as it is while being set.
func (r *RTC) stopped() bool {
	return r.ram[rtcB]&rtcBSet != 0 || r.ram[rtcA]&rtcADivider == rtcADivider
}

// runningTime returns the time that the clock shows while it runs.
func (r *RTC) runningTime() time.Time { return r.now().Round(0).Add(r.offset).UTC() }

// calendar is a date as held in the registers. It may be invalid between two writes of a guest that is setting its
// clock, such as February 31 on the way to March 31.
type calendar struct{ year, month, day, hour, minute, second int }

func calendarOf(t time.Time) calendar {
	return calendar{t.Year(), int(t.Month()), t.Day(), t.Hour(), t.Minute(), t.Second()}
}

// time converts c to a time. A day beyond the end of the month is clamped to its last day. Other out-of-range values
// carry over; real clocks leave that undefined.
func (c calendar) time() time.Time {
	last := time.Date(c.year, time.Month(c.month)+1, 0, 0, 0, 0, 0, time.UTC).Day()
	return time.Date(c.year, time.Month(c.month), min(c.day, last), c.hour, c.minute, c.second, 0, time.UTC)
}

// fields returns the date in the registers. While the clock runs, that is the current time, except that it keeps an
// out-of-range day that the guest has written ahead of its month.
func (r *RTC) fields() calendar {
	written := calendar{
		int(r.ram[platform.RTCCenturyIndex])*100 + int(r.ram[rtcYear]), int(r.ram[rtcMonth]), int(r.ram[rtcDay]),
		int(r.ram[rtcHour]), int(r.ram[rtcMinute]), int(r.ram[rtcSecond]),
	}
	if r.stopped() {
		return written
	}
	c := calendarOf(r.runningTime())
	if shown := calendarOf(written.time()); shown.year == c.year && shown.month == c.month && shown.day == c.day && written.month == c.month {
		c.day = written.day
	}
	return c
}

// storeDate writes a date to the registers.
func (r *RTC) storeDate(c calendar) {
	r.ram[platform.RTCCenturyIndex], r.ram[rtcYear], r.ram[rtcMonth], r.ram[rtcDay] = byte(c.year/100), byte(c.year%100), byte(c.month), byte(c.day)
	r.ram[rtcHour], r.ram[rtcMinute], r.ram[rtcSecond] = byte(c.hour), byte(c.minute), byte(c.second)
}

func (r *RTC) field(index byte) byte {
	c := r.fields()
	if !r.stopped() {
		c = calendarOf(r.runningTime())
	}
	switch index {
	case rtcSecond:
		return r.encode(c.second)
	case rtcMinute:
		return r.encode(c.minute)
	case rtcHour:
		if r.ram[rtcB]&rtcB24Hours != 0 {
			return r.encode(c.hour)
		}
		v := r.encode((c.hour+11)%12 + 1)
		if c.hour >= 12 {
			v |= rtcPM
		}
		return v
	case rtcWeekday:
		return r.encode(int(c.time().Weekday()) + 1)
	case rtcDay:
		return r.encode(c.day)
	case rtcMonth:
		return r.encode(c.month)
	case rtcYear:
		return r.encode(c.year % 100)
	}
	return r.encode(c.year / 100)
}

// encode and decode follow register B's data mode: binary, or BCD.
func (r *RTC) encode(v int) byte {
	if r.ram[rtcB]&rtcBBinary != 0 {
		return byte(v)
	}
	return byte(v/10<<4 | v%10)
}

func (r *RTC) decode(v byte) int {
	if r.ram[rtcB]&rtcBBinary != 0 {
		return int(v)
	}
	return int(v>>4)*10 + int(v&0xf)
}

func (r *RTC) write(port int, v byte) {
	if port == 0 {
		r.index = v & rtcIndexMask
		return
	}
	r.updateFlags()
	switch r.index {
	case rtcA:
		r.control(v&^rtcAUIP, r.ram[rtcB])
	case rtcB:
		if v&rtcBSet != 0 {
			v &^= rtcUpdated // as the data sheet specifies
		}
		r.control(r.ram[rtcA], v)
	case rtcC, rtcD: // read-only
	default:
		if isTime(r.index) {
			r.setField(r.index, v)
		} else {
			r.ram[r.index] = v
		}
	}
	r.updateIRQ()
}

// control writes registers A and B, which may stop or restart the clock.
func (r *RTC) control(a, b byte) {
	wasStopped, held := r.stopped(), r.ram[rtcA]&rtcADivider == rtcADivider
	date := r.fields()
	r.storeDate(date)
	r.ram[rtcA], r.ram[rtcB] = a, b
	if !wasStopped || r.stopped() {
		return
	}
	// The divider keeps its phase, unless it was held in reset: then the first second is half as long.
	part := time.Duration(r.runningTime().Nanosecond())
	if held {
		part = time.Second / 2
	}
	r.set(date.time().Add(part))
}

// set sets the clock on behalf of the guest.
func (r *RTC) set(t time.Time) {
	r.setTime(t)
	r.onSet(r.offset)
}

func (r *RTC) setTime(t time.Time) {
	r.offset = t.Sub(r.now().Round(0))
	r.seen = r.runningTime()
}

// setField replaces one field of the time.
func (r *RTC) setField(index, v byte) {
	c, n := r.fields(), r.decode(v)
	switch index {
	case rtcSecond:
		c.second = n
	case rtcMinute:
		c.minute = n
	case rtcHour:
		c.hour = r.decodeHour(v)
	case rtcWeekday:
		return // follows from the date
	case rtcDay:
		c.day = n
	case rtcMonth:
		c.month = n
	case rtcYear:
		c.year = c.year/100*100 + n%100
	default:
		c.year = n*100 + c.year%100
	}
	part := time.Duration(r.runningTime().Nanosecond())
	r.storeDate(c)
	if !r.stopped() {
		r.set(c.time().Add(part))
	}
}

// decodeHour decodes an hour in register B's mode: 24-hour, or 12-hour with a PM bit.
func (r *RTC) decodeHour(v byte) int {
	if r.ram[rtcB]&rtcB24Hours != 0 {
		return r.decode(v)
	}
	hour := r.decode(v&^rtcPM) % 12
	if v&rtcPM != 0 {
		hour += 12
	}
	return hour
}

// Reset implements platform.Resetter. The clock is battery-backed, and keeps its time, mode and memory. It is restarted
// if the guest died while setting it.
func (r *RTC) Reset() {
	r.updateFlags()
	r.control(rtcAValue, r.ram[rtcB]&(rtcBBinary|rtcB24Hours))
	r.index, r.ram[rtcC] = 0, 0
	r.updateIRQ()
}

// StateID implements platform.Stateful.
func (r *RTC) StateID() string { return "rtc0" }

// StateVersion implements platform.Stateful.
func (r *RTC) StateVersion() uint16 { return 1 }

// SaveState appends the index u8, the CMOS, the offset u64, the time at which the clock is stopped u64 (Unix seconds; 0
// if it runs), and the time that it would show if running u64 (Unix nanoseconds). Before level 2: a host may ignore the
// date in the CMOS and the flags of register C, and leave them 0.
func (r *RTC) SaveState(b []byte) []byte {
	now := r.loaded
	if now.IsZero() {
		r.updateFlags()
		now = r.seen
	}
	b = append(b, r.index)
	b = append(b, r.ram[:]...)
	b = binary.LittleEndian.AppendUint64(b, uint64(r.offset))
	var stoppedAt int64
	if r.stopped() {
		stoppedAt = r.fields().time().Unix()
	}
	b = binary.LittleEndian.AppendUint64(b, uint64(stoppedAt))
	return binary.LittleEndian.AppendUint64(b, uint64(now.UnixNano()))
}

// RestoreState implements platform.Stateful.
func (r *RTC) RestoreState(_ uint16, b []byte) error {
	d := codec.NewReader(b)
	index := d.U8()
	var ram [cmosSize]byte
	d.ReadInto(ram[:])
	offset, stoppedAt, loaded := time.Duration(d.U64()), time.Unix(int64(d.U64()), 0).UTC(), time.Unix(0, int64(d.U64())).UTC()
	if index&^rtcIndexMask != 0 || ram[rtcA]&rtcAUIP != 0 || ram[rtcC]&^rtcFlags != 0 {
		d.Failf("CMOS index %#x, register A %#x, register C %#x", index, ram[rtcA], ram[rtcC])
	}
	if err := d.Done(); err != nil {
		return err
	}
	r.index, r.ram, r.offset, r.loaded, r.seen = index, ram, offset, loaded, loaded
	if r.stopped() && !r.fields().time().Equal(stoppedAt) { // before level 2: the state was saved by such a host
		if ram[rtcB]&rtcBSet == 0 {
			stoppedAt = loaded
		}
		r.storeDate(calendarOf(stoppedAt))
	}
	return nil
}

// Advance advances the clock by d, the time that the guest has missed since the loaded checkpoint. The caller holds the
// device lock.
func (r *RTC) Advance(d time.Duration) {
	if d > 0 && !r.loaded.IsZero() {
		r.loaded = r.loaded.Add(d)
	}
}
