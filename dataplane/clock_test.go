package dataplane

import (
	"errors"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A guest in local time follows the host's, also over summer time. What the guest adds comes on top.
func TestClockOffset(t *testing.T) {
	winter, summer := time.FixedZone("CET", 3600), time.FixedZone("CEST", 7200)
	now := time.Date(2026, 12, 21, 12, 0, 0, 0, winter)
	for _, c := range []struct {
		clock string
		added int32
		now   time.Time
		want  time.Duration
	}{
		{"", 0, now, 0}, {raftstate.ClockUTC, -90, now, -90 * time.Second}, {raftstate.ClockLocal, 0, now, time.Hour}, {raftstate.ClockLocal, 60, now.In(summer), 2*time.Hour + time.Minute},
	} {
		if got := clockOffset(raftstate.Spec{Clock: c.clock, ClockOffset: c.added}, c.now); got != c.want {
			t.Errorf("%s, %d s added, %v: %v, want %v", c.clock, c.added, c.now, got, c.want)
		}
	}
}

// When the guest sets its clock, the process that runs it notifies the cluster, and no other process does.
func TestClockIsRemembered(t *testing.T) {
	self, other := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 2}
	berlin := time.FixedZone("CET", 3600)
	now := time.Date(2026, 12, 21, 12, 0, 0, 0, berlin)
	a := raftstate.Assignment{Guest: "g", Term: 3, Mode: raftstate.Solo, Primary: self, Spec: raftstate.Spec{Clock: raftstate.ClockLocal}}
	for _, c := range []struct {
		name    string
		change  func(*raftstate.Assignment)
		offset  time.Duration
		want    int32
		refused bool
	}{
		{name: "to UTC", offset: 0, want: -3600},
		{name: "what it shows already", offset: time.Hour + 2*time.Second, refused: true},
		{name: "back to what it was", offset: time.Hour, change: func(a *raftstate.Assignment) { a.Spec.ClockOffset = -3600 }, want: 0},
		{name: "to an impossible year", offset: 1 << 62, want: 1<<31 - 1},
		{name: "no clock was chosen", change: func(a *raftstate.Assignment) { a.Spec.Clock = "" }, refused: true},
		{name: "elsewhere", change: func(a *raftstate.Assignment) { a.Primary = other }, refused: true},
		{name: "stopped", change: func(a *raftstate.Assignment) { a.Mode = raftstate.Stopped }, refused: true},
	} {
		k, is := newClockRecorder(nil), a
		if c.change != nil {
			c.change(&is)
		}
		k.setAssignment(is)
		k.onClockSet(c.offset)
		got, ok := k.command(self, now)
		if ok == c.refused || ok && (got.Kind != raftstate.SetClock || got.ClockOffset != c.want || got.Term != 3 || got.By != self || got.Guest != "g" || got.ID == "") {
			t.Errorf("%s: %t, %+v", c.name, ok, got)
		}
	}
}

// It is reported once the guest's writes have settled.
func TestClockSettles(t *testing.T) {
	self := raftstate.ProcessID{Host: "a", Incarnation: 1}
	reported := make(chan raftstate.Command, 4)
	k := newClockRecorder(func(c raftstate.Command) { reported <- c })
	k.setAssignment(raftstate.Assignment{Guest: "g", Mode: raftstate.Solo, Primary: self, Spec: raftstate.Spec{Clock: raftstate.ClockUTC}})
	for _, d := range []time.Duration{time.Minute, time.Hour, 2 * time.Hour} {
		k.onClockSet(d)
	}
	go k.run(t.Context(), self, time.Millisecond)
	if c := <-reported; c.ClockOffset != 7200 {
		t.Errorf("%+v", c)
	}
}

// cmos reads a register of the guest's hardware clock, after it has written what is given, as the guest does it.
func (m *member) cmos(register byte, write ...byte) byte {
	m.p.machine.Lock()
	defer m.p.machine.Unlock()
	ports, value := m.p.machine.Ports(), []byte{0}
	ports.Write(0x70, []byte{register})
	if len(write) > 0 {
		ports.Write(0x71, write)
	}
	ports.Read(0x71, value)
	return value[0]
}

// What the guest has made of its clock goes on with it on the other host, and the cluster remembers it for the next start.
func TestClockOfAPair(t *testing.T) {
	r, a, b, _ := pairUp(t, func(s *raftstate.Spec) { s.Clock = raftstate.ClockUTC })
	const hour, controlB, set, day24 = 4, 0xb, 0x80, 2
	bcd := func(v int) byte { return byte(v/10<<4 | v%10) }
	forward := func(hours int) (from, to int) {
		a.cmos(controlB, set|day24)
		from = int(a.cmos(hour)>>4)*10 + int(a.cmos(hour)&0xf)
		to = (from + hours) % 24
		a.cmos(hour, bcd(to))
		a.cmos(controlB, day24)
		return from, to
	}
	from, to := forward(3)
	now := r.until("it is remembered", func(x raftstate.Assignment) bool { return x.Spec.ClockOffset != 0 })
	if want := int32(to-from) * 3600; now.Spec.ClockOffset < want-5 || now.Spec.ClockOffset > want+5 {
		t.Errorf("%d s are remembered, want %d", now.Spec.ClockOffset, want)
	}
	a.answers(t) // and this answer, from before the next change, stays on the wire
	_, to = forward(3)
	r.ask(a, b) // the guest's state at the time of this request is on the other host
	r.kill(a)
	r.until("b has taken over", func(x raftstate.Assignment) bool { return x.Primary == processB && x.Mode == raftstate.Solo })
	if r.ask(b) != b { // it runs there
		t.Fatal("the wrong host answered")
	}
	if got := b.cmos(hour); got != bcd(to) && got != bcd((to+1)%24) {
		t.Errorf("after the failover it is hour %x, want %x", got, bcd(to))
	}
}

// answers asks the guest, and leaves its answer where it is.
func (m *member) answers(t *testing.T) {
	t.Helper()
	m.drain()
	if _, err := m.wire.Write(whoHas); err != nil {
		t.Fatal(err)
	}
	raw, err := m.wire.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var n int
	if e := raw.Control(func(fd uintptr) {
		for err = unix.EINTR; errors.Is(err, unix.EINTR); {
			n, err = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(bound.Milliseconds()))
		}
	}); e != nil || err != nil || n != 1 {
		t.Fatalf("no answer: %d, %v, %v", n, err, e)
	}
}
