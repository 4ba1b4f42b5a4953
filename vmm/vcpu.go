package vmm

import (
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// vcpu is a virtual CPU and its thread. Non-atomic fields belong to the thread while the machine runs, and to the
// goroutine that loads state while it is stopped.
type vcpu struct {
	m       *Machine
	kvm     *kvm.VCPU
	id      int
	tid     int
	times   threadTimes
	inGuest atomic.Bool // in KVM_RUN or about to be

	exits      exitCounts
	stats      *kvm.Counter // KVM's count of all exits; nil: unsupported
	wantSample atomic.Bool
	sample     atomic.Pointer[registerSample] // the newest

	halfDone bool // KVM_RUN must be entered again to complete the last access
	synced   bool // the synced registers in kvm_run are current
	asleep   haltTracker
	fault    atomic.Pointer[vcpuFault]

	alarmed     int // page of the last fault that turned out to be readable
	alarmedAt   time.Time
	falseAlarms int // consecutive such faults

	ownSaved bool // saveOwn has run for the next pause
	state    vcpuState
	deadline kvm.MSRs // scratch buffer for reconcileTimer
	powerOn  vcpuState
	hyperV   hyperVPages // from the loaded state
	saveErr  error
}

// haltTracker detects whether a vCPU has run since its state was saved.
type haltTracker struct {
	exits  *kvm.Counter // count of VM exits; nil if unavailable
	last   uint64       // its value at the last save
	halted bool         // it was not running then, and its registers have not been set since
}

// stillHalted reports whether the vCPU has executed nothing since the last save.
func (s *haltTracker) stillHalted() bool {
	if s.exits == nil {
		return false
	}
	n, err := s.exits.Value()
	same := s.halted && err == nil && n == s.last
	s.last, s.halted = n, same
	return same
}

// changed records that the vCPU's registers have been set.
func (v *vcpu) changed() { v.synced, v.asleep.halted = false, false }

// kick forces the vCPU out of the guest, or keeps it from entering. Any thread may call it.
func (v *vcpu) kick() {
	v.kvm.SetImmediateExit(true)
	if v.inGuest.Load() {
		// This fails only if the thread has exited, and so is not in the guest.
		_ = unix.Tgkill(v.m.pid, v.tid, kickSignal)
	}
}

// thread runs the vCPU until the machine is closed. It never unlocks its OS thread, whose signal mask is unsuitable for
// other goroutines, so the thread exits with it.
func (v *vcpu) thread(ready chan<- error) {
	runtime.LockOSThread()
	err := v.setUp()
	ready <- err
	if err != nil {
		return
	}
	m := v.m
	defer m.busyWatch.add(m.log, m.manyVCPUs())()
	for {
		switch {
		case m.attention.Load():
			if !m.passGate(v) {
				return
			}
			continue
		case v.fault.Load() != nil:
			v.awaitHeal()
			continue
		case v.wantSample.Load():
			v.takeSample()
		}
		v.inGuest.Store(true)
		if m.attention.Load() {
			v.inGuest.Store(false)
			continue
		}
		err := v.kvm.Run()
		v.inGuest.Store(false)
		if err != nil {
			v.kvm.SetImmediateExit(false) // a kicker sets its flag first, and the loop checks the flags next
		}
		v.exited(err)
		if errors.Is(err, unix.EINTR) && !m.attention.Load() {
			m.busyWatch.call()
		}
	}
}

func (v *vcpu) setUp() error {
	v.tid = unix.Gettid()
	v.times.open()
	requestShortTimeSlices()
	nameThread(ThreadName(v.id))
	if v.m.cfg.PinCPUs {
		v.pin()
	}
	mask, err := blockKicks()
	if err != nil {
		return err
	}
	return v.kvm.SetSignalMask(mask)
}

// pin pins the thread to the CPU with index id+1 in the process's affinity mask, which leaves the first CPU for
// everything else. It does nothing if there are too few CPUs.
func (v *vcpu) pin() {
	var all, one unix.CPUSet
	if unix.SchedGetaffinity(0, &all) != nil || all.Count() <= len(v.m.vcpus) {
		return
	}
	for cpu, n := 0, 0; n <= v.id+1; cpu++ {
		if all.IsSet(cpu) {
			if n == v.id+1 {
				one.Set(cpu)
			}
			n++
		}
	}
	if err := unix.SchedSetaffinity(0, &one); err != nil {
		v.m.log.Warn("a vCPU's thread is not pinned to a CPU", zap.Int("vcpu", v.id), zap.Error(err))
	}
}

// complete finishes an access that was half done when the vCPU exited. KVM consumes the result and advances past the
// instruction only when KVM_RUN is entered again.
func (v *vcpu) complete() {
	for v.halfDone {
		v.resync()
	}
}

// resync enters KVM_RUN and leaves it without running the guest.
func (v *vcpu) resync() {
	v.kvm.SetImmediateExit(true)
	v.exited(v.kvm.Run())
}

// exited handles a return from KVM_RUN.
func (v *vcpu) exited(err error) {
	v.halfDone, v.synced = false, true
	damage, damaged := v.kvm.BusError()
	switch {
	case err == nil:
		v.dispatch()
	case errors.Is(err, unix.EINTR):
		v.drainKicks()
	case errors.Is(err, unix.EAGAIN): // the vCPU has received its SIPI
	case (errors.Is(err, unix.EFAULT) || errors.Is(err, unix.EHWPOISON)) && v.kvm.Exit() == kvm.ExitMemoryFault:
		v.faultAt(v.kvm.Detail()[1], false)
	default:
		v.m.hostFault(fmt.Errorf("KVM_RUN of vCPU %d fails: %w", v.id, err))
	}
	if damaged {
		v.handleBusError(damage, err == nil)
	}
}

func (v *vcpu) dispatch() {
	m := v.m
	switch exit := v.kvm.Exit(); exit {
	case kvm.ExitIO:
		io := v.kvm.IO()
		access := portAccess.at(uint64(io.Port), io.Size, io.Write)
		v.exits.port.Add(1)
		v.exits.last.Store(uint64(access))
		m.Lock()
		for d := io.Data; len(d) > 0; d = d[io.Size:] {
			var known bool
			if io.Write {
				known = m.ports.Write(uint64(io.Port), d[:io.Size])
			} else {
				known = m.ports.Read(uint64(io.Port), d[:io.Size])
			}
			if !known {
				m.unmapped.note(access, m.log)
			}
		}
		m.Unlock()
		v.halfDone = true
	case kvm.ExitMMIO:
		a := v.kvm.MMIO()
		if m.inRAM(a.Addr) {
			// KVM treats an unreadable page of RAM as MMIO.
			v.faultAt(a.Addr, true)
			return
		}
		access := mmioAccess.at(a.Addr, len(a.Data), a.Write)
		v.exits.mmio.Add(1)
		v.exits.last.Store(uint64(access))
		m.Lock()
		var known bool
		if a.Write {
			known = m.mmio.Write(a.Addr, a.Data)
		} else {
			known = m.mmio.Read(a.Addr, a.Data)
		}
		if !known {
			m.unmapped.note(access, m.log)
		}
		m.Unlock()
		v.halfDone = true
	case kvm.ExitReadMSR, kvm.ExitWriteMSR: // a trapped performance counter
		v.kvm.FinishMSR(0)
		v.halfDone = true
	case kvm.ExitHyperV:
		v.kvm.FinishHyperV()
		v.halfDone = true
	case kvm.ExitShutdown:
		v.crash("triple fault")
	case kvm.ExitSystemEvent:
		switch v.kvm.Detail()[0] & 0xffff_ffff {
		case kvm.SystemShutdown:
			v.power(platform.PowerOff)
		case kvm.SystemReset:
			v.power(platform.Reset)
		default:
			v.crash("the guest reports a crash of its own")
		}
	case kvm.ExitDirtyRingFull:
		if err := m.dirtyRingFull(); err != nil {
			m.hostFault(err)
		}
	case kvm.ExitHLT, kvm.ExitIntr, kvm.ExitIRQWindow:
	case kvm.ExitFailEntry:
		v.crash("the CPU rejects the guest's state", zap.Uint64("reason", v.kvm.Detail()[0]))
	case kvm.ExitInternalError:
		if v.fetchFault() {
			return
		}
		d := v.kvm.Detail()
		v.crash("KVM can't continue with an instruction of the guest", zap.Uint64("suberror", d[0]&0xffff_ffff))
	default:
		v.crash("KVM returns for a reason that is not known here", zap.Uint32("exit", uint32(exit)))
	}
}

func (v *vcpu) power(e platform.PowerEvent) {
	v.m.Lock()
	v.m.PowerEvent(e)
	v.m.Unlock()
}

func (v *vcpu) crash(why string, fields ...zap.Field) {
	var r kvm.Regs
	if v.kvm.Regs(&r) == nil {
		fields = append(fields, zap.String("rip", fmt.Sprintf("%#x", r.RIP)))
	}
	v.m.log.Error("the guest has crashed: "+why, append(fields, zap.Int("vcpu", v.id))...)
	v.power(platform.Crashed)
}
