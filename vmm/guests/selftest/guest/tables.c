// Page tables that one vCPU changes while the others use them. Each page of the window is one of two frames in turn. The vCPU that
// changes a page takes it away or puts the other frame there, notifies the others by an interrupt to forget what they know of it,
// and uses the old frame for something else once all have obeyed.
#include "guest.h"

#define WINDOW ((volatile u64 *)(1ull << 39))
#define WORDS (PAGE / 8)
#define PRESENT_WRITE 0x3

// A frame: the slot and the generation that it belongs to, then how often each vCPU has written to it.
#define TAG 0
#define WRITES 1
#define FREE (~0ull)
static volatile u64 frames[SLOTS][2][WORDS] __attribute__((aligned(PAGE)));

// The change that is under way; there is one at a time.
static struct {
	volatile u64 lock;
	volatile u64 number, slot, generation; // of the frame that comes
	volatile u64 swap;		       // the page is never without a frame
	u64 arrived[SLOTS][MAX_CPUS];	       // writes that were found in old frames
} change __attribute__((aligned(PAGE)));

static volatile u64 generations[SLOTS]; // of the frames that are there

static void put(u64 slot, u64 generation)
{
	volatile u64 *f = frames[slot][generation % 2];
	for (u32 i = 0; i < MAX_CPUS; i++)
		f[WRITES + i] = 0;
	f[TAG] = slot << 48 | generation;
	__atomic_store_n(&window_table[slot], (u64)f | PRESENT_WRITE, __ATOMIC_SEQ_CST);
}

void tables_init(void)
{
	for (u64 slot = 0; slot < SLOTS; slot++) {
		generations[slot] = 1;
		put(slot, 1);
	}
}

static void forget(u64 slot) { __asm__ volatile("invlpg (%0)" ::"r"(&WINDOW[slot * WORDS]) : "memory"); }

void tables_flush(struct cpu *c)
{
	u64 number = change.number;
	if (c->flushed == number)
		return;
	forget(change.slot);
	c->oldest[change.slot] = change.generation;
	__atomic_store_n(&c->flushed, number, __ATOMIC_SEQ_CST);
}

static void begin_change(struct cpu *c)
{
	u64 slot = random(c) % SLOTS;
	change.slot = slot;
	change.generation = generations[slot] + 1;
	change.swap = random(c) % 2;
	__atomic_store_n(&change.number, change.number + 1, __ATOMIC_SEQ_CST);
	c->changing = change.number;
	if (change.swap)
		put(slot, change.generation);
	else
		__atomic_store_n(&window_table[slot], 0, __ATOMIC_SEQ_CST);
	interrupts_off();
	tables_flush(c);
	interrupts_on();
	for (u32 i = 0; i < report.cpus; i++) {
		if (i == c->id)
			continue;
		c->flush[i] = (struct wait){.round = c->report.rounds};
		apic_send(&cpus[i], VECTOR_FLUSH);
	}
}

// Whether all have obeyed.
static bool obeyed(struct cpu *c)
{
	bool all = true;
	for (u32 i = 0; i < report.cpus; i++) {
		struct cpu *o = &cpus[i];
		if (__atomic_load_n(&o->flushed, __ATOMIC_SEQ_CST) == c->changing)
			continue;
		if (is_lost(c, o, &c->flush[i]) && o->flushed != c->changing) {
			fail(FAIL_LOST, i, c->changing, VECTOR_FLUSH);
			o->flushed = c->changing;
		}
		all = false;
	}
	return all;
}

static void end_change(struct cpu *c)
{
	u64 slot = change.slot;
	volatile u64 *old = frames[slot][(change.generation - 1) % 2];
	for (u32 i = 0; i < report.cpus; i++) {
		change.arrived[slot][i] += old[WRITES + i];
		// Where the page has no frame no vCPU can write, and at most one write is not counted yet.
		u64 made = cpus[i].writes[slot], arrived = change.arrived[slot][i];
		if (!change.swap && arrived - made > 1)
			fail(FAIL_WRITES_LOST, slot, arrived, made);
	}
	for (u32 i = 0; i < WORDS; i++)
		old[i] = FREE;
	if (!change.swap)
		put(slot, change.generation);
	generations[slot] = change.generation;
	c->changing = 0;
	c->report.count[CHECK_TABLES]++;
	__atomic_store_n(&change.lock, 0, __ATOMIC_RELEASE);
}

static void use(struct cpu *c)
{
	u64 slot = random(c) % SLOTS;
	volatile u64 *page = &WINDOW[slot * WORDS];
	u64 oldest = c->oldest[slot];
	u64 tag = window_read(&page[TAG]);
	if (tag && (tag == FREE || tag >> 48 != slot || (tag & 0xffffffffffff) < oldest))
		fail(FAIL_STALE_TABLES, slot, tag, oldest);
	if (window_write(&page[WRITES + c->id]))
		c->writes[slot]++;
}

void tables_check(struct cpu *c)
{
	for (u32 i = 0; i < 4; i++)
		use(c);
	if (c->changing) {
		if (obeyed(c))
			end_change(c);
	} else if (!__atomic_exchange_n(&change.lock, 1, __ATOMIC_ACQUIRE)) {
		begin_change(c);
	}
}
