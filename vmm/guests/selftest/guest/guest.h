// The parts of the guest, and the CPU instructions that C can't express.
#ifndef SELFTEST_GUEST_H
#define SELFTEST_GUEST_H

#include "report.h"

#define PAGE 4096
#define SLOTS 16 // pages of the window whose mapping changes (tables.c)

// Vectors. A higher one is delivered first.
#define VECTOR_PROBE 0x30
#define VECTOR_FLUSH 0x31
#define VECTOR_MESSAGE 0x40 // and MAX_CPUS - 1 further ones
#define VECTOR_ONE_SHOT 0x90
#define VECTOR_DEADLINE 0x91
#define VECTOR_PERIODIC 0x92
#define VECTOR_SPURIOUS 0xff

// An interrupt that is on its way to another vCPU.
struct wait {
	u64 round;  // in which it was sent
	u64 probes; // that the receiver had had when the sender began to doubt
	bool doubted;
};

struct message {
	volatile u64 sent, received;
	struct wait wait;
};

struct timer {
	volatile u64 check; // CHECK_ONE_SHOT, CHECK_DEADLINE or CHECK_PERIODIC
	volatile u64 due;   // by the TSC
	u64 interval, left, turn, overdue;
};

// KVM's clock, as it keeps it in our memory (Linux, Documentation/virt/kvm/x86/msr.rst).
struct kvm_time {
	u32 version, unused;
	u64 counter, time;
	u32 multiplier;
	signed char shift;
	u8 flags, unused2[2];
};

// What a vCPU has of its own. Its GS base points here.
struct cpu {
	struct cpu_report report;
	struct cpu *self;
	u64 id, apic_id, random;
	volatile u64 interrupts; // that it has taken
	volatile u64 probes;     // of them
	u64 quiet, last_interrupts;        // rounds without any, and how many there were in the last
	u64 counter, nanoseconds; // the latest that it has read
	volatile struct kvm_time kvm_time __attribute__((aligned(32)));
	struct timer timer;
	struct message to[MAX_CPUS];

	// tables.c
	volatile u64 flushed; // number of the last change that it has obeyed
	volatile u64 oldest[SLOTS]; // generation that it may still see
	volatile u64 writes[SLOTS];
	u64 changing; // it waits for the others to obey its change
	struct wait flush[MAX_CPUS];

	u64 generation; // of the contents of its registers
	u64 system_generation;
	u8 registers[32 * 64 + 8 * 8 + 8 * 8 + 16] __attribute__((aligned(64)));
} __attribute__((aligned(PAGE)));

extern struct report report;
extern struct cpu cpus[MAX_CPUS];

static inline struct cpu *this_cpu(void)
{
	struct cpu *c;
	__asm__ volatile("movq %%gs:%c1, %0" : "=r"(c) : "i"(offsetof(struct cpu, self)));
	return c;
}

static inline void fail(u64 kind, u64 a, u64 b, u64 c)
{
	u64 n = __atomic_fetch_add(&report.failures, 1, __ATOMIC_SEQ_CST);
	if (n >= MAX_FAILURES)
		return;
	struct failure *f = &report.failure[n];
	f->cpu = this_cpu()->id;
	f->a = a, f->b = b, f->c = c;
	__atomic_store_n(&f->kind, kind, __ATOMIC_RELEASE);
}

static inline u64 random(struct cpu *c)
{
	c->random ^= c->random << 13;
	c->random ^= c->random >> 7;
	c->random ^= c->random << 17;
	return c->random;
}

// A value that encodes where it belongs.
static inline u64 mix(u64 a, u64 b)
{
	u64 v = (a + 1) * 0x9e3779b97f4a7c15ull ^ (b + 1) * 0xc2b2ae3d27d4eb4full;
	return v ^ v >> 29;
}

static inline u64 rdtsc(void)
{
	u32 low, high;
	__asm__ volatile("lfence\n\trdtsc\n\tlfence" : "=a"(low), "=d"(high)::"memory");
	return (u64)high << 32 | low;
}
static inline u64 rdmsr(u32 msr)
{
	u32 low, high;
	__asm__ volatile("rdmsr" : "=a"(low), "=d"(high) : "c"(msr));
	return (u64)high << 32 | low;
}
static inline void wrmsr(u32 msr, u64 v)
{
	__asm__ volatile("wrmsr" ::"c"(msr), "a"((u32)v), "d"((u32)(v >> 32)) : "memory");
}
struct cpuid {
	u32 a, b, c, d;
};
static inline struct cpuid cpuid(u32 leaf, u32 subleaf)
{
	struct cpuid r;
	__asm__ volatile("cpuid" : "=a"(r.a), "=b"(r.b), "=c"(r.c), "=d"(r.d) : "a"(leaf), "c"(subleaf));
	return r;
}
static inline void out8(u16 port, u8 v) { __asm__ volatile("outb %0, %1" ::"a"(v), "Nd"(port)); }
static inline void pause(void) { __asm__ volatile("pause" ::: "memory"); }
static inline void interrupts_off(void) { __asm__ volatile("cli" ::: "memory"); }
static inline void interrupts_on(void) { __asm__ volatile("sti" ::: "memory"); }

// apic.c
void apic_init(struct cpu *c);
void apic_end(void); // of an interrupt
void apic_send(struct cpu *to, u8 vector);
void apic_start(u32 apic_id, u8 page); // INIT and SIPI
void apic_timer(u32 mode_and_vector, u32 count);
void apic_measure(void); // how fast the timer counts
u32 apic_count(u64 tsc_ticks);
#define APIC_PERIODIC (1 << 17)
#define APIC_DEADLINE (2 << 17)
#define MSR_DEADLINE 0x6e0

// start.c
void start_others(void);

// The checks: each is called once a round, and never blocks.
void counters_check(struct cpu *c);
void locks_check(struct cpu *c);
void messages_check(struct cpu *c);
void messages_take(struct cpu *c, u32 vector); // counted from VECTOR_MESSAGE
bool is_lost(struct cpu *c, struct cpu *to, struct wait *w);
void timer_start(struct cpu *c);
void timer_check(struct cpu *c);
void timer_take(struct cpu *c, u64 check);
void time_init(struct cpu *c);
void time_check(struct cpu *c);
void registers_init(struct cpu *c);
void registers_check(struct cpu *c);
void tables_init(void);
void tables_check(struct cpu *c);
void tables_flush(struct cpu *c);
void memory_init(void);
void memory_check(struct cpu *c);

// entry.S
extern volatile u64 window_table[512];
u64 window_read(const volatile u64 *at);   // 0: it is not mapped
u64 window_write(volatile u64 *at);        // adds 1; 0: it is not mapped
extern u8 window_read_at[], window_write_at[], window_failed[];
void idle(void); // until an interrupt; interrupts are off before, and on afterwards
extern u8 idle_at[];

#endif
