package simkvm

import "math/bits"

// Registers of the local APIC (Intel SDM volume 3, table 11-6), and their bits.
const (
	apicEOI          = 0x0b
	apicSpurious     = 0x0f
	apicInService    = 0x10
	apicRequested    = 0x20
	apicTimer        = 0x32
	apicInitialCount = 0x38
	apicCurrentCount = 0x39
	apicDivide       = 0x3e
	apicRegisters    = 0x40

	apicEnabled = 1 << 8
	apicMasked  = 1 << 16
)

// apicPage is struct kvm_lapic_state.
type apicPage [apicRegisters]struct {
	value uint32
	_     [3]uint32
}

// apic is a local APIC with a one-shot timer. Times are in nanoseconds.
type apic struct {
	page     apicPage
	deadline uint64 // 0 while the timer is off
}

func (a *apic) request(vector uint8) {
	if a.page[apicSpurious].value&apicEnabled != 0 {
		a.page[apicRequested+vector/32].value |= 1 << (vector % 32)
	}
}

// pending returns the highest requested vector, if its priority class is above that in service.
func (a *apic) pending(now uint64) (uint8, bool) {
	a.expire(now)
	vector := a.highest(apicRequested)
	return vector, vector/16 > a.highest(apicInService)/16
}

func (a *apic) acknowledge(vector uint8) {
	a.page[apicRequested+vector/32].value &^= 1 << (vector % 32)
	a.page[apicInService+vector/32].value |= 1 << (vector % 32)
}

func (a *apic) highest(register int) uint8 {
	for i := 7; i >= 0; i-- {
		if word := a.page[register+i].value; word != 0 {
			return uint8(32*i + bits.Len32(word) - 1)
		}
	}
	return 0
}

func (a *apic) write(register, v uint32, now uint64) {
	a.page[register].value = v
	switch register {
	case apicEOI:
		vector := a.highest(apicInService)
		a.page[apicInService+vector/32].value &^= 1 << (vector % 32)
	case apicInitialCount:
		a.startTimer(v, now)
	}
}

func (a *apic) tick() uint64 {
	d := a.page[apicDivide].value
	return 1 << ((d&3 + d>>1&4 + 1) % 8)
}

func (a *apic) startTimer(count uint32, now uint64) {
	if a.deadline = 0; count != 0 {
		a.deadline = now + uint64(count)*a.tick()
	}
}

func (a *apic) expire(now uint64) {
	if a.deadline != 0 && now >= a.deadline {
		if a.deadline = 0; a.page[apicTimer].value&apicMasked == 0 {
			a.request(uint8(a.page[apicTimer].value))
		}
	}
}

// save returns the registers. A pending timer interrupt appears in them either as requested or as a remaining count.
func (a *apic) save(now uint64) apicPage {
	a.expire(now)
	if a.page[apicCurrentCount].value = 0; a.deadline != 0 {
		a.page[apicCurrentCount].value = uint32((a.deadline - now + a.tick() - 1) / a.tick())
	}
	return a.page
}

func (a *apic) restore(page *apicPage, now uint64) {
	a.page = *page
	a.startTimer(page[apicCurrentCount].value, now)
}
