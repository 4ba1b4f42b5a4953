package vmm

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/vmm/firmware"
	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// Diagnostics describes a machine for a bug report. Its size does not depend on what the guest does.
type Diagnostics []DiagnosticSection

// DiagnosticSection is a part of Diagnostics.
type DiagnosticSection struct {
	Name      string
	Lines     []string
	GuestData bool // the section may contain guest data
}

// WithoutGuestData returns the sections that may be logged and shared.
func (d Diagnostics) WithoutGuestData() Diagnostics {
	return slices.DeleteFunc(slices.Clone(d), func(s DiagnosticSection) bool { return s.GuestData })
}

func (d Diagnostics) String() string {
	var b strings.Builder
	for _, s := range d {
		fmt.Fprintf(&b, "[%s]\n%s\n\n", s.Name, strings.Join(s.Lines, "\n"))
	}
	return b.String()
}

const sampleInterval = 23 * time.Millisecond // not a multiple of the usual guest timer periods

// Diagnose samples the vCPUs and describes the devices, in any state of the machine. It waits up to timeout for the
// vCPUs and as long again for the device lock, and reports what has not responded. It pauses nothing, and reads neither
// guest memory nor disks.
func (m *Machine) Diagnose(ctx context.Context, samples int, timeout time.Duration) Diagnostics {
	m.diagnosing.RLock()
	defer m.diagnosing.RUnlock()
	if m.isClosed.Load() {
		return nil
	}
	vcpuCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	d := m.diagnoseVCPUs(vcpuCtx, samples)
	ctx, cancel = context.WithTimeout(ctx, timeout)
	defer cancel()
	d = append(d,
		DiagnosticSection{Name: "devices", Lines: append(m.deviceLines(ctx), m.irqChipLines()...)},
		DiagnosticSection{Name: "missing devices", Lines: m.unmapped.lines()})
	if f := m.cfg.Firmware; f != nil {
		messages, registers := m.debugPort.Lines()
		d = append(d,
			DiagnosticSection{Name: "firmware", Lines: []string{firmware.Identify(flashReader{ctx, m}, f.BIOS, f.Image)}},
			DiagnosticSection{Name: "firmware output", Lines: messages},
			DiagnosticSection{Name: "registers in firmware output", Lines: registers, GuestData: true})
	}
	return d
}

// poll waits until done returns true. Locks are polled too, so that a hung lock leaks no goroutine.
func (m *Machine) poll(ctx context.Context, done func() bool) bool {
	for !done() {
		if !m.sleep(ctx, time.Millisecond) {
			return false
		}
	}
	return true
}

func (m *Machine) sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
	case <-m.closed:
	}
	return false
}

func (m *Machine) diagnoseVCPUs(ctx context.Context, samples int) Diagnostics {
	state, runs := "the gate's lock is not available", true
	if g := &m.gate; m.poll(ctx, g.TryLock) {
		runs = g.started || m.branch.Load() != nil // lockstep's second copy stops briefly at each checkpoint
		state = fmt.Sprintf("started=%t stopped_vcpus=%d/%d pause_requested=%t in_pause=%t kept_paused=%t overdue_disks=%d holds=%d exclusive=%t host_fault=%t",
			g.started, g.crew.arrived.Load(), len(m.vcpus), g.requested, g.pausing, g.keptPaused, g.overdue, g.holds, g.busy, g.broken)
		if g.power != 0 {
			state += " power_event=" + g.power.String()
		}
		g.Unlock()
	}
	d := Diagnostics{{Name: "machine", Lines: []string{state}}, {Name: "exits", Lines: m.exitLines()}}
	if !runs {
		return d
	}
	positions, general := make([][]string, len(m.vcpus)), make([]string, len(m.vcpus))
	began := time.Now()
	for n := 0; n < samples && (n == 0 || m.sleep(ctx, sampleInterval)); n++ {
		end, _ := ctx.Deadline() // a hung vCPU must not use up the other vCPUs' samples
		round, cancel := context.WithTimeout(ctx, time.Until(end)/time.Duration(samples-n))
		for id, s := range m.sampleVCPUs(round) {
			positions[id] = append(positions[id], fmt.Sprintf("vcpu%d: %s", id, s.position()))
			if s != nil && s.err == nil {
				general[id] = fmt.Sprintf("vcpu%d: %s", id, s.general())
			}
		}
		cancel()
	}
	if samples > 1 {
		d = append(d, DiagnosticSection{Name: fmt.Sprintf("exits %d ms later", time.Since(began).Milliseconds()), Lines: m.exitLines()})
	}
	return append(d,
		DiagnosticSection{Name: "instruction pointers", Lines: slices.Concat(positions...)},
		DiagnosticSection{Name: "general registers", Lines: general, GuestData: true})
}

func (m *Machine) deviceLines(ctx context.Context) (lines []string) {
	if !m.poll(ctx, m.lock.TryLock) {
		return []string{errDeviceLock.Error()}
	}
	defer m.Unlock()
	for _, d := range m.devices.all {
		if d, ok := d.(platform.Diagnoser); ok {
			for _, line := range d.Diagnose() {
				lines = append(lines, d.StateID()+": "+line)
			}
		}
	}
	return lines
}

// irqChipLines decodes struct kvm_pic_state and kvm_ioapic_state.
func (m *Machine) irqChipLines() (lines []string) {
	for i := range kvm.IRQChips {
		var chip kvm.IRQChip
		if err := m.vm.IRQChipState(i, &chip); err != nil {
			return append(lines, err.Error())
		}
		state := chip[8:]
		if i < kvm.IRQChips-1 {
			lines = append(lines, fmt.Sprintf("pic%d: irr=%#x imr=%#x isr=%#x", i, state[1], state[2], state[3]))
			continue
		}
		var table [kvm.IOAPICInputs]uint64
		for pin := range table {
			table[pin] = binary.LittleEndian.Uint64(state[24+8*pin:])
		}
		lines = append(lines, fmt.Sprintf("ioapic: irr=%#x redirection=%x", binary.LittleEndian.Uint32(state[16:]), table))
	}
	return lines
}

var errDeviceLock = errors.New("the device lock is not available")

// flashReader reads the firmware's code, and holds the device lock for only one read at a time.
type flashReader struct {
	ctx context.Context
	m   *Machine
}

func (r flashReader) ReadAt(p []byte, offset int64) (int, error) {
	if !r.m.poll(r.ctx, r.m.lock.TryLock) {
		return 0, errDeviceLock
	}
	defer r.m.Unlock()
	return r.m.devices.flash.CopyCode(p, offset), nil
}
