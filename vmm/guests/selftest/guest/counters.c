// Memory that all vCPUs write: a counter with locked additions, and a lock with ordinary ones under it.
#include "guest.h"

void counters_check(struct cpu *c)
{
	for (u32 i = 0; i < 16; i++) {
		__atomic_fetch_add(&report.total, 1, __ATOMIC_SEQ_CST);
		*(volatile u64 *)&c->report.added += 1;
	}
	c->report.count[CHECK_COUNTERS] += 16;
}

// Each on a page of its own.
struct padded {
	volatile u64 v;
} __attribute__((aligned(PAGE)));
static struct padded lock, holder, first, second;

void locks_check(struct cpu *c)
{
	for (u32 tries = 0; __atomic_exchange_n(&lock.v, 1, __ATOMIC_ACQUIRE); tries++) {
		if (tries == 100)
			return; // its holder is not running; another time
		pause();
	}
	holder.v = c->id;
	u64 a = first.v, b = second.v;
	if (a != b)
		fail(FAIL_LOCKED_DATA, a, b, 0);
	first.v = a + 1;
	if (holder.v != c->id)
		fail(FAIL_LOCK, holder.v, 0, 0);
	second.v = a + 1;
	if (first.v != a + 1)
		fail(FAIL_LOCKED_DATA, first.v, a + 1, 0);
	__atomic_store_n(&lock.v, 0, __ATOMIC_RELEASE);
	c->report.count[CHECK_LOCKS]++;
}
