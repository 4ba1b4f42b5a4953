package legacy

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/platform"
)

const (
	pmStatusPort = platform.PMBase + platform.PM1EventOffset
	pmEnablePort = pmStatusPort + 2
	carryTime    = 599932 * time.Millisecond // 2^31 ticks, less a part of a millisecond
)

// TMR_STS is set whenever the timer's highest bit has changed, on any host and however long it has not been read.
func TestPMTimerStatus(t *testing.T) {
	m := newPC(t)
	m.activate(t)
	expect := func(when string, want uint32) {
		t.Helper()
		if got := m.In(pmStatusPort, 2); got != want || m.Lines[platform.SCIIRQ] {
			t.Fatalf("%s: status %#x, interrupt %v", when, got, m.Lines[platform.SCIIRQ])
		}
		m.Out(pmStatusPort, 2, pm1Timer)
	}
	m.clock += carryTime
	expect("just before the bit is set", 0)
	m.clock += time.Millisecond
	expect("when it is set", pm1Timer)
	expect("cleared", 0)
	m.clock += carryTime
	expect("when it is 0 again", pm1Timer)
	m.clock += 2 * carryTime
	expect("after a whole turn", pm1Timer)
	m.clock += carryTime
	m.Out(pmStatusPort, 2, pm1Timer)
	expect("cleared without a read", 0)
	m = m.move(t)
	m.activate(t)
	expect("after a move", 0)
	m.clock += carryTime
	m = m.move(t)
	m.activate(t)
	expect("set before a move", pm1Timer)
	m = m.move(t)
	m.Do(func() { m.acpi.Advance(carryTime) })
	m.activate(t)
	expect("set during an outage", pm1Timer)
}

func TestPMTimerInterrupts(t *testing.T) {
	var last *asleep
	wind := func(m *pc) {
		last = nil
		m.acpi.carry.after = func(d time.Duration, fn func()) stopper {
			last = &asleep{wait: d, fn: fn}
			return last
		}
		m.activate(t)
	}
	m := newPC(t)
	rings := func(in time.Duration) {
		t.Helper()
		if last == nil || last.stopped || (last.wait-in).Abs() > time.Millisecond || m.Lines[platform.SCIIRQ] {
			t.Fatalf("awaited is %+v, not %v; interrupt %v", last, in, m.Lines[platform.SCIIRQ])
		}
		m.clock += last.wait
		if last.fn(); !m.Lines[platform.SCIIRQ] {
			t.Fatal("no interrupt")
		}
		m.Out(pmStatusPort, 2, pm1Timer)
	}
	wind(m)
	if m.Out(pmEnablePort, 2, pm1PowerButton); last != nil {
		t.Fatal("the timer ticks for a guest that does not want it")
	}
	m.clock += time.Minute
	m.Out(pmEnablePort, 2, pm1Timer)
	rings(carryTime - time.Minute)
	rings(carryTime)
	m.clock += time.Minute
	m = m.move(t)
	wind(m)
	rings(carryTime - time.Minute)
	m.Do(m.acpi.Suspend)
	m.clock += last.wait
	if last.fn(); !last.stopped || m.Lines[platform.SCIIRQ] {
		t.Fatal("a machine that is suspended is interrupted")
	}
	if m.activate(t); !m.Lines[platform.SCIIRQ] {
		t.Fatal("the interrupt is lost")
	}
	if m.Do(m.acpi.Reset); !last.stopped || m.Lines[platform.SCIIRQ] {
		t.Fatal("it goes on after a reset")
	}
}
