package vmm

import (
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/vmm/firmware"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// awaitDiagnostics waits for a report without guest data that matches all patterns.
func awaitDiagnostics(t *testing.T, m *Machine, patterns ...string) Diagnostics {
	t.Helper()
	end := time.Now().Add(5 * time.Minute)
	for timeout := 250 * time.Millisecond; ; timeout *= 2 { // emulated hosts are slow
		d, missing := m.Diagnose(t.Context(), 2, timeout), ""
		for _, p := range patterns {
			if !regexp.MustCompile(p).MatchString(d.WithoutGuestData().String()) {
				missing = p
			}
		}
		if missing == "" {
			return d
		}
		if time.Now().After(end) {
			t.Fatalf("timed out: no %q in\n%v", missing, d)
		}
		time.Sleep(timeout / 4)
	}
}

// pollMissingPort is a guest that waits for a device that is not there, with a secret in a register.
func pollMissingPort() []byte {
	return newAsm().ebx(0x1337beef).edx(0x1f7).label("poll").raw(0xec).jmp("poll").bytes() // in al, dx
}

func TestDiagnoseAHungGuest(t *testing.T) {
	var stay atomic.Bool
	paused := make(chan struct{}, 1)
	m := newMachine(t, Config{CPUs: 2, OnPause: func(*Pause) bool {
		defer func() { paused <- struct{}{} }()
		return !stay.Load()
	}})
	load(t, m, pollMissingPort(), nil)
	awaitDiagnostics(t, m, "started=false", "pci-host: slot 0")
	start(t, m)
	const position, missing = `vcpu0: rip=0x1000[ab] `, `port read 0x1f7 size=1 count=\d\d`
	d := awaitDiagnostics(t, m, position, missing, "vcpu1: rip=", `port=\d\d`, "serial0: ier=", "ioapic: ")
	if !strings.Contains(d.String(), "rbx=0x1337beef") || strings.Contains(d.WithoutGuestData().String(), "1337beef") {
		t.Errorf("general registers must be there, and only as guest data:\n%v", d)
	}

	func() { // the first vCPU hangs at the device lock
		m.Lock()
		defer m.Unlock()
		awaitDiagnostics(t, m, "vcpu0: no response", "vcpu1: rip=", `last=\(port read 0x1f7`, missing, errDeviceLock.Error())
	}()

	closed := make(chan struct{})
	go func() { // through pauses, a stay and Close
		defer close(closed)
		for m.Diagnose(t.Context(), 1, time.Second) != nil {
		}
	}()
	for i := range 30 {
		stay.Store(i == 29)
		m.RequestPause()
		eventually(t, "the pause happens", func() bool { return len(paused) > 0 })
		<-paused
	}
	awaitDiagnostics(t, m, position, "kept_paused=true")
	before := m.vcpus[0].exits.port.Load()
	m.Resume()
	eventually(t, "the guest continues", func() bool { return m.vcpus[0].exits.port.Load() > before+100 })
	if err := m.Close(); err != nil {
		t.Error(err)
	}
	<-closed
}

func TestDiagnoseRealFirmware(t *testing.T) {
	requireKVM(t)
	for _, bios := range []bool{true, false} {
		image, err := firmware.ReadImage("", "")
		want := []string{`UEFI sha256=\w{64} from_this_host=true`, "rip="}
		if bios {
			image, err = firmware.ReadBIOS("", "")
			want = []string{`SeaBIOS 1\.\S+ sha256=\w{64} from_this_host=true`, `SeaBIOS \(version`, "rip="}
		}
		if err != nil {
			t.Skip("needs the packages ovmf and seabios: ", err)
		}
		m := newMachine(t, Config{MemoryBytes: 256 << 20, Firmware: &FirmwareConfig{BIOS: bios, File: &flashFile{make([]byte, platform.FlashSize)}, Image: image}})
		if err := m.Boot(); err != nil {
			t.Fatal(err)
		}
		start(t, m)
		t.Log(awaitDiagnostics(t, m, want...))
		if err := m.Stop(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDiagnosticsKeepTheNewest(t *testing.T) {
	var unmapped unmappedLog
	var port firmware.DebugPort
	for addr := range uint64(0x2000) {
		unmapped.note(mmioAccess.at(1<<51+addr, 8, true), zap.NewNop())
		for _, b := range fmt.Appendf(nil, "\x1bline %d\r\n   a=1337beef  b=00000000\nRAX  - 000000001337BEEF\n", addr) {
			port.Write(0, []byte{b})
		}
	}
	if l := unmapped.lines(); len(unmapped.index) != unmappedMax || l[len(l)-1] != "MMIO write 0x8000000001fff size=8 count=1" {
		t.Errorf("accesses: %q", l)
	}
	if l, registers := port.Lines(); len(l) > 1000 || l[len(l)-1] != "line 8191" || strings.Contains(fmt.Sprint(l), "1337") || len(registers) == 0 {
		t.Errorf("firmware output: %q", l)
	}
}

// BenchmarkExitAccounting is what diagnostics add to an exit at worst: for a missing device.
func BenchmarkExitAccounting(b *testing.B) {
	exits, unmapped, log := new(exitCounts), new(unmappedLog), zap.NewNop()
	for b.Loop() {
		access := portAccess.at(0x80, 1, true)
		exits.port.Add(1)
		exits.last.Store(uint64(access))
		unmapped.note(access, log)
	}
}
