package artifacts

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// sourcePatch is a change to a line of Bochs's source. What is replaced must be there exactly once.
type sourcePatch struct {
	file, old, new string
}

// bochsPatches are what KVM, and the lab, need of Bochs 3.0 otherwise.
var bochsPatches = []sourcePatch{
	// While a guest runs, interrupts of the host are masked by the guest's flag as it was before the entry: a guest that spins with
	// its interrupts off is never left.
	{"cpu/vmx.cc", "  unmask_event(BX_EVENT_INIT);\n\n  if (vm->vmexec_ctrls1.TSC_OFFSET())",
		"  unmask_event(BX_EVENT_INIT);\n  handleInterruptMaskChange();\n\n  if (vm->vmexec_ctrls1.TSC_OFFSET())"},
	// A pending virtual interrupt is delivered to a guest whose interrupts are off, when one of the host's arrives.
	{"cpu/event.cc", "if (is_pending(BX_EVENT_PENDING_VMX_VIRTUAL_INTR))", "if (! is_pending(BX_EVENT_PENDING_INTR | BX_EVENT_PENDING_LAPIC_INTR))"},
	// If the delivery of a virtual interrupt hits a page that the hypervisor must map first, the exit does not report
	// which interrupt it was, and the interrupt is lost.
	{"cpu/vapic.cc", "  BX_CPU_THIS_PTR EXT = 1; /* external event */\n",
		"  vm->idt_vector_info = vector | (BX_EXTERNAL_INTERRUPT << 8);\n  vm->idt_vector_error_code = 0;\n  BX_CPU_THIS_PTR EXT = 1;\n"},
	// The descriptor of posted interrupts is refused where it does not begin a page: 64 bytes is all that it must be aligned to.
	{"cpu/vmx.cc", "! IsValidPageAlignedPhyAddr(vm->pid_addr)", "! IsValidPhyAddr(vm->pid_addr) || (vm->pid_addr & 63)"},
	// A notification without a pending posted interrupt finds the vector -1, and delivers it as 255. Linux never acknowledges that one, so the
	// guest gets no interrupt again.
	{"cpu/vapic.cc", "BX_CPU_THIS_PTR lapic->highest_priority_int(virr);", "BX_MAX(0, BX_CPU_THIS_PTR lapic->highest_priority_int(virr));"},
	// XRSTORS leaves MXCSR unchanged if the state to restore is the initial one: a guest gets the exception flags of
	// its host's processes.
	{"cpu/xsave.cc", "    else\n      xrstor_init_sse_state();\n", "    else {\n      xrstor_init_sse_state();\n      if (compaction) BX_MXCSR_REGISTER = MXCSR_RESET;\n    }\n"},
	// With several CPUs, the jump to an exception's handler does not count as done. An exit right after it takes the
	// guest back to the faulting instruction, but leaves it in the handler's ring and on its stack.
	{"cpu/exception.cc", "last_exception_type = 0; // error resolved\n",
		"last_exception_type = 0;\n  BX_CPU_THIS_PTR prev_rip = RIP;\n  BX_CPU_THIS_PTR speculative_rsp = false;\n"},

	// A RAM image is read as if memory were one piece: it consists of blocks, in the order in which they were first touched.
	{"memory/misc_mem.cc", "get_vector(offset), size);", "get_vector(offset), BX_MIN(size, BX_MEM_THIS block_size - offset % BX_MEM_THIS block_size));"},
	// A sleeping CPU is polled for events every ten ticks. None can arrive before the next timer expires.
	{"cpu/event.cc", "BX_TICKN(10);", "BX_TICKN(bx_pc_system.getNumCpuTicksLeftNextEvent());"},
	// Several CPUs take turns of unequal length, and the clock counts the mean: one's speed depends on what the others
	// do. And while all sleep, their time is counted out.
	{"main.cc", "// do some instructions in each processor\n", equalTurns},
	// While one of several CPUs copies memory, the clock advances and the others stall.
	{"cpu/string.cc", "#include \"pc_system.h\"\n", "#include \"pc_system.h\"\n" + ownCopying},
	// A clock that waits for the real one runs ahead of it by up to a second, during which a host on a network receives
	// nothing from others.
	{"iodev/slowdown_timer.cc", "#define REALTIME_Q SECINUSEC", "#define REALTIME_Q (10*MSECINUSEC)"},
	// A NIC polls for a frame once per millisecond, and takes one.
	{"iodev/network/eth_tuntap.cc", "this->rx_timer_handler, 1000,", "this->rx_timer_handler, 200,"},
	// A machine's console output is appended to that of earlier starts.
	{"iodev/serial.cc", `file->getptr(), "wb")`, `file->getptr(), "ab")`},
}

// equalTurns replaces the body of Bochs's loop over the CPUs: each executes one instruction per tick. What it executes
// beyond its turn is taken from the next ones.
const equalTurns = `const Bit64u turn = 64;
BX_CPU_C *cpu = BX_CPU(processor);
while (cpu->icount - cpu->icount_last_sync < turn) {
  Bit64u before = cpu->icount;
  cpu->cpu_run_trace();
  if (cpu->icount == before) break; // it sleeps
}
Bit64u done = BX_MIN(turn, cpu->icount - cpu->icount_last_sync);
cpu->icount_last_sync += done;
executed += done;
if (++processor == BX_SMP_PROCESSORS) {
  BX_TICKN(executed ? turn : bx_pc_system.getNumCpuTicksLeftNextEvent());
  processor = executed = 0;
}
if (bx_pc_system.kill_bochs_request) break;
continue;
`

// ownCopying counts the steps of a repeated instruction as its CPU's own, and lets the others have their turns after
// each page.
const ownCopying = `#undef BX_TICKN
#define BX_TICKN(n) \
  if (BX_SMP_PROCESSORS == 1) bx_pc_system.tickn(n); \
  else BX_CPU_THIS_PTR icount += (n), BX_CPU_THIS_PTR async_event |= BX_ASYNC_EVENT_STOP_TRACE
`

// patchBochs changes an unpacked source.
func patchBochs(source string) error {
	for _, m := range bochsPatches {
		path := filepath.Join(source, m.file)
		b, err := os.ReadFile(path)
		if err != nil {
			return fmt.Errorf("patch Bochs: %w", err)
		}
		text := string(b)
		if n := strings.Count(text, m.old); n != 1 {
			return fmt.Errorf("patch Bochs: %s has %d times, not once, what is to be changed: %q", m.file, n, m.old)
		}
		if err := os.WriteFile(path, []byte(strings.Replace(text, m.old, m.new, 1)), 0o644); err != nil {
			return fmt.Errorf("patch Bochs: %w", err)
		}
	}
	return nil
}
