// Memory: pages that are written again and again, by whichever vCPU comes first, and some that never are.
#include "guest.h"

#define WORDS (PAGE / 8)
#define FIXED 64 // pages
#define STEP 0x9e3779b97f4a7c15ull

extern u8 image_end[];
extern u32 boot_info;

static u64 first, pages; // of the memory that is written, and how much of it there is
// Of each page: how often it has been written, times 2, and whether a vCPU is at work on it.
static u64 *written;

// The end of the RAM that follows the image, from Xen's start info: the memory map is at 40, its length at 48.
static u64 memory_end(void)
{
	const struct {
		u64 address, size;
		u32 type, reserved;
	} *m = *(void **)(boot_info + 40ull);
	u64 here = (u64)image_end;
	for (u32 i = 0; i < *(u32 *)(boot_info + 48ull); i++)
		if (m[i].type == 1 && m[i].address <= here && here - m[i].address < m[i].size)
			return m[i].address + m[i].size;
	return here;
}

// A page that is never written begins with a function that returns its value: movabs $value, %rax; ret.
static u64 fixed_value(u64 page) { return mix(page, 0xf1); }

static void fixed_fill(u64 page)
{
	u8 *p = (u8 *)(report.fixed_at + page * PAGE);
	u64 v = fixed_value(page);
	p[0] = 0x48, p[1] = 0xb8, p[10] = 0xc3;
	for (u32 i = 0; i < 8; i++)
		p[2 + i] = (u8)(v >> 8 * i);
	for (u32 i = 2; i < WORDS; i++)
		((u64 *)p)[i] = v + i * STEP;
}

void memory_init(void)
{
	report.fixed_at = (u64)image_end;
	report.fixed_pages = FIXED;
	for (u64 i = 0; i < FIXED; i++)
		fixed_fill(i);
	written = (u64 *)(report.fixed_at + FIXED * PAGE);
	u64 left = (memory_end() - (u64)written) / PAGE;
	u64 table = (left * 8 + PAGE - 1) / PAGE;
	first = (u64)written + table * PAGE;
	pages = left - table;
}

static void fixed(struct cpu *c)
{
	u64 page = random(c) % FIXED, want = fixed_value(page);
	volatile u64 *p = (volatile u64 *)(report.fixed_at + page * PAGE);
	// Whether it is damaged is found out by reading or by executing it.
	if (random(c) % 2) {
		u64 v = ((u64(*)(void))p)();
		if (v != want)
			fail(FAIL_MEMORY, (u64)p, v, want);
	}
	for (u32 i = 2; i < WORDS; i++) {
		if (p[i] != want + i * STEP) {
			fail(FAIL_MEMORY, (u64)&p[i], p[i], want + i * STEP);
			return;
		}
	}
}

// What a page holds that has been written so often. A new one is zero.
static u64 value(u64 page, u64 times) { return times ? mix(page, times) : 0; }

void memory_check(struct cpu *c)
{
	fixed(c);
	u64 page = random(c) % pages;
	u64 state = __atomic_fetch_or(&written[page], 1, __ATOMIC_ACQUIRE);
	if (state & 1)
		return;
	u64 times = state / 2, old = value(page, times), new = value(page, times + 1);
	volatile u64 *p = (volatile u64 *)(first + page * PAGE);
	bool good = true;
	for (u32 i = 0; i < WORDS; i++) {
		u64 want = times ? old + i * STEP : 0;
		if (p[i] != want && good) {
			fail(FAIL_MEMORY, (u64)&p[i], p[i], want);
			good = false;
		}
		p[i] = new + i * STEP;
	}
	__atomic_store_n(&written[page], (times + 1) * 2, __ATOMIC_RELEASE);
	c->report.count[CHECK_MEMORY]++;
}
