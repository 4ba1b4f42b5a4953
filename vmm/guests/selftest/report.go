package selftest

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/vmm/memory"
)

// The layout of the guest's report: guest/report.h.
const (
	reportAt      = 0x200000
	reportMagic   = 0x31545345544c4553
	reportVersion = 1
	maxCPUs       = 64
)

const (
	hasAVX = 1 << iota
	hasAVX512
	hasDeadline
	losesXCR0
)

// The guest's counters, in its order.
const (
	countCounters = iota
	countLocks
	countInterrupts
	countOneShot
	countDeadline
	countPeriodic
	countTime
	countRegisters
	countSSE
	countAVX
	countAVX512
	countTables
	countMemory
	counts
)

// The kinds of failure, in the guest's order.
const (
	failNone = iota
	failException
	failLock
	failLockedData
	failLost
	failDoubled
	failTimerLost
	failTimerEarly
	failTime
	failRegister
	failSystem
	failVector
	failStaleTables
	failWritesLost
	failMemory
	failures
)

// report is the guest's status report.
type report struct {
	ready              bool
	cpus               int
	features           uint64
	fixedAt, fixedSize uint64 // pages that the guest never writes
	total              uint64
	failures           uint64
	failure            [MaxFailures]failure
	cpu                [maxCPUs]cpuReport
}

type failure struct{ kind, cpu, a, b, c uint64 }

type cpuReport struct {
	rounds, added uint64
	extraTimers   [3]uint64 // one-shot, deadline, periodic
	periodicStops uint64
	sleeps        uint64
	count         [counts]uint64
}

// words reads consecutive 64-bit words.
type words []byte

func (w *words) next() uint64 {
	v := binary.LittleEndian.Uint64(*w)
	*w = (*w)[8:]
	return v
}

// read parses the report from guest memory, using read to copy. The guest may be running.
func (r *report) read(read func(gpa uint64, p []byte) error) error {
	var page [memory.PageSize]byte
	if err := read(reportAt, page[:]); err != nil {
		return err
	}
	w := words(page[:])
	magic, version := w.next(), w.next()
	r.cpus = int(w.next())
	size := w.next()
	if r.ready = magic == reportMagic; !r.ready {
		return nil
	}
	if version != reportVersion || r.cpus > maxCPUs {
		return fmt.Errorf("the guest's report has version %d and %d vCPUs", version, r.cpus)
	}
	r.features, r.fixedAt, r.fixedSize, r.total, r.failures = w.next(), w.next(), w.next(), w.next(), w.next()
	for i := range r.failure {
		r.failure[i] = failure{w.next(), w.next(), w.next(), w.next(), w.next()}
	}
	for i := range r.cpu[:r.cpus] {
		if err := read(reportAt+memory.PageSize+uint64(i)*size, page[:8*(7+counts)]); err != nil {
			return err
		}
		w, c := words(page[:]), &r.cpu[i]
		c.rounds, c.added = w.next(), w.next()
		for j := range c.extraTimers {
			c.extraTimers[j] = w.next()
		}
		c.periodicStops, c.sleeps = w.next(), w.next()
		for j := range c.count {
			c.count[j] = w.next()
		}
	}
	return nil
}

// fewestRounds returns the rounds of the slowest vCPU.
func (r *report) fewestRounds() uint64 {
	if r.cpus == 0 {
		return 0
	}
	n := r.cpu[0].rounds
	for _, c := range r.cpu[:r.cpus] {
		n = min(n, c.rounds)
	}
	return n
}

func (r *report) count(what int) (n uint64) {
	for _, c := range r.cpu[:r.cpus] {
		n += c.count[what]
	}
	return n
}

// The names of checks.
const (
	checkMachine    = "machine"
	checkCaptures   = "captures"
	checkCounters   = "counters"
	checkLocks      = "locks"
	checkInterrupts = "interrupts"
	checkOneShot    = "timer-one-shot"
	checkDeadline   = "timer-deadline"
	checkPeriodic   = "timer-periodic"
	checkTime       = "time"
	checkRegisters  = "registers"
	checkSSE        = "sse"
	checkAVX        = "avx"
	checkAVX512     = "avx-512"
	checkTables     = "page-tables"
	checkMemory     = "memory"
	checkDamage     = "damaged-memory"
)

// check describes an entry of every Result. count is -1 for those that the guest does not count.
type check struct {
	name, title string
	count       int
}

var checks = []check{
	{checkMachine, "the guest starts, and all of its vCPUs go on", -1},
	{checkCaptures, "a copy made from captures alone equals the memory", -1},
	{checkCounters, "counters that all vCPUs add to: no addition is lost", countCounters},
	{checkLocks, "a lock between vCPUs: held by one at a time", countLocks},
	{checkInterrupts, "interrupts between vCPUs: none lost, none doubled", countInterrupts},
	{checkOneShot, "one-shot timers: none lost", countOneShot},
	{checkDeadline, "deadline timers: none lost, none early", countDeadline},
	{checkPeriodic, "periodic timers: they go on ticking", countPeriodic},
	{checkTime, "time stamp counter and KVM's clock: they never go back, on one vCPU or between them", countTime},
	{checkRegisters, "general registers, flags, breakpoints, protection keys, MSRs", countRegisters},
	{checkSSE, "SSE and x87 registers", countSSE},
	{checkAVX, "AVX registers", countAVX},
	{checkAVX512, "AVX-512 registers", countAVX512},
	{checkTables, "page tables that change under other vCPUs", countTables},
	{checkMemory, "memory holds what was written", countMemory},
	{checkDamage, "damaged memory is replaced under the running guest", -1},
}

// timerChecks are in the order of cpuReport.extraTimers.
var timerChecks = [3]string{checkOneShot, checkDeadline, checkPeriodic}

// skipped returns why the guest did not run a check, or "".
func (r *report) skipped(name string) string {
	const lost = "this KVM does not see the guest set XCR0 (as with old versions of QEMU that emulate AMD processors)"
	switch {
	case !r.ready:
	case name == checkDeadline && r.features&hasDeadline == 0:
		return "the CPU's timers have no deadline mode here"
	case name == checkAVX && r.features&hasAVX == 0, name == checkAVX512 && r.features&hasAVX512 == 0:
		if r.features&losesXCR0 != 0 {
			return lost
		}
		return "guests have no such registers on this host"
	}
	return ""
}

// hasFailure reports whether a failure is readable. The guest counts a failure first and writes its kind last. If the
// report is read in between, a later one has it, because no vCPU continues before.
func (r *report) hasFailure() bool {
	return slices.ContainsFunc(r.failure[:], func(f failure) bool { return f.kind != failNone })
}

// describe returns the check that a failure belongs to, and its message.
func (f failure) describe() (name, text string) {
	switch f.kind {
	case failException:
		return checkMachine, fmt.Sprintf("vCPU %d: exception %d at %#x, address %#x", f.cpu, f.a, f.b, f.c)
	case failLock:
		return checkLocks, fmt.Sprintf("vCPU %d held a lock, and so did vCPU %d", f.cpu, f.a)
	case failLockedData:
		return checkLocks, fmt.Sprintf("vCPU %d found numbers that are changed under a lock at %d and %d: they are always equal", f.cpu, f.a, f.b)
	case failLost:
		return checkInterrupts, fmt.Sprintf("interrupt %d (vector %#x) from vCPU %d to vCPU %d was lost", f.b, f.c, f.cpu, f.a)
	case failDoubled:
		return checkInterrupts, fmt.Sprintf("vCPU %d got %d interrupts from vCPU %d, which had sent %d", f.cpu, f.c, f.a, f.b)
	case failTimerLost:
		return timerCheck(f.a), fmt.Sprintf("a timer of vCPU %d has not come %d ticks of the time stamp counter after its time", f.cpu, f.b)
	case failTimerEarly:
		return timerCheck(f.a), fmt.Sprintf("a timer of vCPU %d came %d ticks of the time stamp counter before its time", f.cpu, f.b)
	case failTime:
		who, clock := "it", "the time stamp counter"
		if f.c&1 != 0 {
			who = "another vCPU"
		}
		if f.c&2 != 0 {
			clock = "KVM's clock"
		}
		return checkTime, fmt.Sprintf("vCPU %d read %s as %d after %s had read %d", f.cpu, clock, f.a, who, f.b)
	case failRegister:
		return checkRegisters, fmt.Sprintf("register %s of vCPU %d was %#x instead of %#x", generalName(f.a), f.cpu, f.b, f.c)
	case failSystem:
		name := fmt.Sprintf("MSR %#x", f.a)
		if f.a < 4 {
			name = fmt.Sprintf("DR%d", f.a)
		} else if f.a == 4 {
			name = "PKRU"
		}
		return checkRegisters, fmt.Sprintf("%s of vCPU %d was %#x instead of %#x", name, f.cpu, f.b, f.c)
	case failVector:
		name := map[uint64]string{countSSE: checkSSE, countAVX: checkAVX}[f.a>>8]
		if name == "" {
			name = checkAVX512
		}
		return name, fmt.Sprintf("register %s of vCPU %d held %#x instead of %#x", vectorName(f.a&0xff), f.cpu, f.b, f.c)
	case failStaleTables:
		return checkTables, fmt.Sprintf("vCPU %d read page %d where it had been before its page table changed (found %#x, oldest %#x)", f.cpu, f.a, f.b, f.c)
	case failWritesLost:
		return checkTables, fmt.Sprintf("page %d, whose page table changes, has got %d writes of %d", f.a, f.b, f.c)
	case failMemory:
		return checkMemory, fmt.Sprintf("vCPU %d read %#x at address %#x, where %#x had been written", f.cpu, f.b, f.a, f.c)
	}
	return checkMachine, fmt.Sprintf("vCPU %d reports a failure of kind %d: %#x %#x %#x", f.cpu, f.kind, f.a, f.b, f.c)
}

func timerCheck(count uint64) string {
	if i := count - countOneShot; i < uint64(len(timerChecks)) {
		return timerChecks[i]
	}
	return checkMachine
}

func generalName(n uint64) string {
	names := []string{"RAX", "RCX", "RDX", "RBX", "RSP", "RBP", "RSI", "RDI", "R8", "R9", "R10", "R11", "R12", "R13", "R14", "R15", "RFLAGS"}
	if n < uint64(len(names)) {
		return names[n]
	}
	return "?"
}

func vectorName(n uint64) string {
	switch {
	case n < 32:
		return fmt.Sprintf("XMM/YMM/ZMM%d", n)
	case n < 40:
		return fmt.Sprintf("K%d", n-32)
	case n < 48:
		return fmt.Sprintf("MM%d", n-40)
	case n == 48:
		return "MXCSR"
	}
	return "FCW"
}
