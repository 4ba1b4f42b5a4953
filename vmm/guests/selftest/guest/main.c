// What each vCPU does: it sets itself up and then checks, round after round, until the VM is stopped.
#include "guest.h"

struct report report __attribute__((aligned(PAGE), section(".report")));
struct cpu cpus[MAX_CPUS] __attribute__((section(".cpus")));
u8 stacks[MAX_CPUS << STACK_BITS] __attribute__((aligned(PAGE)));
u32 boot_info;

struct gate {
	u16 offset0, selector;
	u8 stack, kind;
	u16 offset1;
	u32 offset2, zero;
};
struct gate idt[256] __attribute__((aligned(PAGE)));
extern u8 entries[];

// The lowest registers of an interrupted program, as entry.S has put them there.
struct frame {
	u64 r11, r10, r9, r8, rdi, rsi, rdx, rcx, rax, vector, error, rip, cs, rflags, rsp, ss;
};

#define PAGE_FAULT 14
#define WINDOW (1ull << 39)

static void exception(struct frame *f)
{
	u64 address;
	__asm__ volatile("movq %%cr2, %0" : "=r"(address));
	bool window = f->rip == (u64)window_read_at || f->rip == (u64)window_write_at;
	if (f->vector == PAGE_FAULT && window && address >= WINDOW && address < WINDOW + SLOTS * PAGE) {
		f->rip = (u64)window_failed;
		return;
	}
	fail(FAIL_EXCEPTION, f->vector, f->rip, address);
	for (;;)
		__asm__ volatile("cli; hlt");
}

__attribute__((used)) void interrupt(struct frame *f)
{
	if (f->vector < 32) {
		exception(f);
		return;
	}
	struct cpu *c = this_cpu();
	if (f->rip == (u64)idle_at)
		f->rip++; // past the hlt
	c->interrupts++;
	if (f->vector >= VECTOR_MESSAGE && f->vector < VECTOR_MESSAGE + MAX_CPUS)
		messages_take(c, (u32)f->vector - VECTOR_MESSAGE);
	switch (f->vector) {
	case VECTOR_PROBE:
		c->probes++;
		break;
	case VECTOR_FLUSH:
		tables_flush(c);
		break;
	case VECTOR_ONE_SHOT:
		timer_take(c, CHECK_ONE_SHOT);
		break;
	case VECTOR_DEADLINE:
		timer_take(c, CHECK_DEADLINE);
		break;
	case VECTOR_PERIODIC:
		timer_take(c, CHECK_PERIODIC);
		break;
	case VECTOR_SPURIOUS: // has no end
		return;
	}
	apic_end();
}

// Sleeps now and then, so that vCPUs are stopped asleep, too; and whenever no other vCPU answers, so that one that shares our
// host CPU can do so. The timer ends it at the latest.
static void rest(struct cpu *c)
{
	if (c->interrupts != c->last_interrupts) {
		c->last_interrupts = c->interrupts;
		c->quiet = 0;
	} else {
		c->quiet++;
	}
	if (c->quiet < 8 && random(c) % 64)
		return;
	interrupts_off();
	if (c->interrupts != c->last_interrupts) {
		interrupts_on();
		return;
	}
	c->report.sleeps++;
	idle();
}

static void prepare(void)
{
	for (u32 i = 0; i < 256; i++) {
		u64 a = (u64)entries + 16 * i;
		idt[i] = (struct gate){(u16)a, 0x18, 0, 0x8e, (u16)(a >> 16), (u32)(a >> 32), 0};
	}
	out8(0x21, 0xff); // the 8259s stay silent
	out8(0xa1, 0xff);
}

_Noreturn __attribute__((used)) void begin(u32 id)
{
	struct cpu *c = &cpus[id];
	if (id == 0)
		prepare();
	c->self = c;
	c->id = id;
	c->random = mix(id, 1);
	wrmsr(0xc0000101, (u64)c); // GS_BASE
	apic_init(c);
	registers_init(c);
	time_init(c);
	if (id == 0) {
		apic_measure();
		tables_init();
		memory_init();
		start_others();
	} else {
		__atomic_fetch_add(&report.cpus, 1, __ATOMIC_SEQ_CST);
		while (!__atomic_load_n(&report.magic, __ATOMIC_ACQUIRE))
			pause();
	}
	timer_start(c);
	interrupts_on();
	for (;;) {
		counters_check(c);
		locks_check(c);
		messages_check(c);
		registers_check(c);
		time_check(c);
		tables_check(c);
		memory_check(c);
		timer_check(c);
		c->report.rounds++;
		rest(c);
	}
}
