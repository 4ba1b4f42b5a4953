// The local APIC: x2APIC where there is one, else its registers in memory (Intel SDM volume 3, chapter 11).
#include "guest.h"

#define ID 0x02
#define TASK_PRIORITY 0x08
#define END 0x0b
#define SPURIOUS 0x0f
#define COMMAND 0x30
#define COMMAND_HIGH 0x31
#define TIMER 0x32
#define TIMER_START 0x38
#define TIMER_NOW 0x39
#define TIMER_DIVIDE 0x3e
#define MASKED 0x10000
#define BY_ONE 0xb

static bool x2apic;
static u64 counts; // of the timer in a million ticks of the TSC

static volatile u32 *in_memory(u32 n) { return (volatile u32 *)(0xfee00000ull + n * 16); }

static u32 get(u32 n) { return x2apic ? (u32)rdmsr(0x800 + n) : *in_memory(n); }

static void set(u32 n, u32 v)
{
	if (x2apic)
		wrmsr(0x800 + n, v);
	else
		*in_memory(n) = v;
}

void apic_init(struct cpu *c)
{
	if (c->id == 0) {
		u32 features = cpuid(1, 0).c;
		x2apic = features >> 21 & 1;
		report.features |= (x2apic ? HAS_X2APIC : 0) | (features >> 24 & 1 ? HAS_DEADLINE : 0);
	}
	wrmsr(0x1b, rdmsr(0x1b) | 0x800 | (x2apic ? 0x400 : 0));
	c->apic_id = x2apic ? get(ID) : get(ID) >> 24;
	set(TASK_PRIORITY, 0);
	set(SPURIOUS, 0x100 | VECTOR_SPURIOUS);
	set(TIMER_DIVIDE, BY_ONE);
}

void apic_end(void) { set(END, 0); }

static void command(u32 apic_id, u32 what)
{
	if (x2apic) {
		__atomic_thread_fence(__ATOMIC_SEQ_CST); // unlike other writes, this one does not wait for those before it
		wrmsr(0x800 + COMMAND, (u64)apic_id << 32 | what);
		return;
	}
	// No handler sends anything, so nothing comes between the halves.
	set(COMMAND_HIGH, apic_id << 24);
	set(COMMAND, what);
}

void apic_send(struct cpu *to, u8 vector) { command((u32)to->apic_id, 0x4000 | vector); }

void apic_start(u32 apic_id, u8 page)
{
	command(apic_id, 0x4500);
	command(apic_id, 0x4600 | page);
}

void apic_timer(u32 mode_and_vector, u32 count)
{
	set(TIMER, mode_and_vector);
	set(TIMER_START, count);
}

void apic_measure(void)
{
	apic_timer(MASKED | VECTOR_ONE_SHOT, 0xffffffff);
	u64 start = rdtsc(), now;
	u32 before = get(TIMER_NOW);
	do
		now = rdtsc();
	while (now - start < 10000000);
	counts = (u64)(before - get(TIMER_NOW)) * 1000000 / (now - start);
	set(TIMER_START, 0);
}

u32 apic_count(u64 tsc_ticks)
{
	u64 n = tsc_ticks * counts / 1000000;
	return n ? (u32)n : 1;
}
