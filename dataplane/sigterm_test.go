package dataplane

import (
	"encoding/binary"
	"os"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// buttonPressed reports whether the guest has a pending power button press (PWRBTN_STS).
func (m *member) buttonPressed() bool {
	m.p.machine.Lock()
	defer m.p.machine.Unlock()
	var status [2]byte
	m.p.machine.Ports().Read(platform.PMBase+platform.PM1EventOffset, status[:])
	return binary.LittleEndian.Uint16(status[:])&(1<<8) != 0
}

// A machine that shuts down without a daemon sends SIGTERM. A guest that a replica could take over does not wait, another one shuts down.
func TestTermShutsALoneGuestDown(t *testing.T) {
	r, a, b, _ := pairUp(t, func(s *raftstate.Spec) { s.Cmdline += " ignore_power_button=1" })
	r.until("its process knows", func(raftstate.Assignment) bool { return a.status.Mode == "protected" })
	a.p.shutDown(nil)
	if a.buttonPressed() {
		t.Error("the power button of a protected guest is pressed")
	}
	r.kill(b)
	r.until("alone", func(x raftstate.Assignment) bool { return x.Mode == raftstate.Solo })
	r.until("its process knows that", func(raftstate.Assignment) bool { return a.status.Mode == "solo" })

	again, done := make(chan os.Signal, 1), make(chan struct{}, 1)
	shutDown := func() {
		a.p.shutDown(again)
		done <- struct{}{}
	}
	go shutDown()
	r.until("the power button is pressed", func(raftstate.Assignment) bool { return a.buttonPressed() })
	again <- os.Interrupt // whatever it is, it does not wait any more
	<-done

	r.mu.Lock()
	r.mute = true // there is no daemon to take note of it
	r.mu.Unlock()
	go shutDown()
	a.meets(platform.PowerOff)
	<-done
	r.until("it reports that it is off", func(raftstate.Assignment) bool { return a.status.Off != "" })
	r.mu.Lock()
	r.mute = false
	r.mu.Unlock()
	a.exited(t, ipc.ExitDone)
}
