package vmm

import (
	"sync/atomic"
	"testing"
)

// The first vCPU spins until it is signalled to halt, and the second is never started.
func TestNotifyIdle(t *testing.T) {
	const halt = guestData + 32
	m := newMachine(t, Config{CPUs: 2})
	if m.idleWatch.blocking == nil {
		t.Skip(`needs a kernel whose KVM has the statistic "blocking"`)
	}
	load(t, m, newAsm().
		label("spin").eax(halt).raw(0x83, 0x38, 0).je("spin"). // cmp dword [rax], 0
		raw(0xcd, 0x40).                                       // int 0x40
		bytes(), []byte{0xf4, 0xeb, 0xfd})                     // 1: hlt; jmp 1b
	start(t, m)
	var calls atomic.Int32
	m.NotifyIdle(func() { t.Error("a cancelled function is called") })
	m.NotifyIdle(nil)
	m.NotifyIdle(func() { calls.Add(1) })
	ran := m.CPUTime()
	eventually(t, "the guest has spun through many polls", func() bool { return m.CPUTime() > ran+100*idlePoll })
	if calls.Load() != 0 {
		t.Error("a spinning guest counts as idle")
	}
	if err := m.RAM().Write(halt, []byte{1}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the halted guest counts as idle", func() bool { return calls.Load() == 1 })
	m.NotifyIdle(func() { calls.Add(10) })
	eventually(t, "it is reported once for each request", func() bool { return calls.Load() == 11 })
}
