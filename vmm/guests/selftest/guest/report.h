// The guest's report, which the host reads from its memory. report.go reads the same layout: change both together, and VERSION with
// them. All numbers are u64.
#ifndef SELFTEST_REPORT_H
#define SELFTEST_REPORT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef uint8_t u8;
typedef uint16_t u16;
typedef uint32_t u32;
typedef uint64_t u64;

#define REPORT_AT 0x200000 // guest-physical, page-aligned; the linker script knows it as well
#define MAGIC 0x31545345544c4553ull // "SELTEST1"
#define VERSION 1
#define MAX_CPUS 64
#define MAX_FAILURES 16

// What is counted on each vCPU.
enum {
	CHECK_COUNTERS,
	CHECK_LOCKS,
	CHECK_INTERRUPTS,
	CHECK_ONE_SHOT,
	CHECK_DEADLINE,
	CHECK_PERIODIC,
	CHECK_TIME,
	CHECK_REGISTERS,
	CHECK_SSE,
	CHECK_AVX,
	CHECK_AVX512,
	CHECK_TABLES,
	CHECK_MEMORY,
	CHECKS
};

// What can be wrong. The three numbers of a failure are named here.
enum {
	FAIL_NONE,
	FAIL_EXCEPTION,      // vector, instruction pointer, CR2
	FAIL_LOCK,           // the vCPU that holds it too (its number), 0, 0
	FAIL_LOCKED_DATA,    // first count, second count, 0
	FAIL_LOST,           // receiver, number of the interrupt, vector
	FAIL_DOUBLED,        // sender, number of the interrupt, how many have come
	FAIL_TIMER_LOST,     // check, ticks of the TSC since it was due, 0
	FAIL_TIMER_EARLY,    // check, ticks of the TSC, 0
	FAIL_TIME,           // time, the later one that was seen before, 1: by another vCPU | 2: of KVM's clock
	FAIL_REGISTER,       // register, value, expected
	FAIL_SYSTEM,         // 0 to 3: DR0 to DR3, 4: PKRU, else the MSR; value, expected
	FAIL_VECTOR,         // register | check << 8, value, expected
	FAIL_STALE_TABLES,   // slot, generation that was seen, the oldest that may be
	FAIL_WRITES_LOST,    // slot, writes that have arrived, writes made
	FAIL_MEMORY,         // physical address, value, expected
	FAILURES
};

struct failure {
	u64 kind, cpu, a, b, c; // kind is written last
};

// Features of the machine that decide what is checked.
#define HAS_AVX 1
#define HAS_AVX512 2
#define HAS_DEADLINE 4
#define LOSES_XCR0 8 // KVM does not keep what the guest writes there
#define HAS_X2APIC 16
#define HAS_KEYS 32
#define HAS_RDTSCP 64

struct report {
	u64 magic; // written when all vCPUs are at work
	u64 version;
	u64 cpus;
	u64 cpu_size; // bytes from one struct cpu to the next; the first follows this page
	u64 features;
	u64 fixed_at, fixed_pages; // memory that is never written again
	u64 total;                 // locked additions by all vCPUs
	u64 failures;
	struct failure failure[MAX_FAILURES];
};

// The beginning of struct cpu.
struct cpu_report {
	u64 rounds;
	u64 added;         // to report.total
	u64 timer_extra[3]; // timer interrupts that came when none was due: one-shot, deadline, periodic
	u64 periodic_stops;
	u64 sleeps;
	u64 count[CHECKS];
};

#endif
