// Timers and clocks.
#include "guest.h"

// ---- the local APIC's timer, in each of its modes in turn ----

#define TICKS 4 // of a periodic timer
// A timer is lost when it is overdue by so many ticks of the TSC, about a second, in so many rounds that followed.
#define TOO_LATE (1ull << 31)
#define TOO_LATE_ROUNDS 200

static void arm(struct cpu *c)
{
	static const u8 order[] = {CHECK_ONE_SHOT, CHECK_DEADLINE, CHECK_PERIODIC};
	struct timer *t = &c->timer;
	t->check = order[t->turn++ % 3];
	if (t->check == CHECK_DEADLINE && !(report.features & HAS_DEADLINE))
		t->check = order[t->turn++ % 3];
	t->interval = (1 << 20) + random(c) % (1 << 22); // 0.3 to 2 ms
	t->left = TICKS;
	t->overdue = 0;
	t->due = rdtsc() + t->interval;
	switch (t->check) {
	case CHECK_ONE_SHOT:
		apic_timer(VECTOR_ONE_SHOT, apic_count(t->interval));
		break;
	case CHECK_DEADLINE:
		apic_timer(APIC_DEADLINE | VECTOR_DEADLINE, 0);
		__atomic_thread_fence(__ATOMIC_SEQ_CST);
		wrmsr(MSR_DEADLINE, t->due);
		break;
	case CHECK_PERIODIC:
		apic_timer(APIC_PERIODIC | VECTOR_PERIODIC, apic_count(t->interval));
		break;
	}
}

void timer_start(struct cpu *c) { arm(c); }

void timer_take(struct cpu *c, u64 check)
{
	struct timer *t = &c->timer;
	if (t->check != check) {
		// A tick that was pending when the timer was stopped; or a VM that was moved could not tell whether this one had been
		// delivered, and took care not to lose it. The host that moves the VM knows how many there may be.
		c->report.timer_extra[check - CHECK_ONE_SHOT]++;
		return;
	}
	u64 now = rdtsc();
	if (check == CHECK_DEADLINE && now + t->interval / 16 < t->due)
		fail(FAIL_TIMER_EARLY, check, t->due - now, 0);
	c->report.count[check]++;
	if (check == CHECK_PERIODIC) {
		if (--t->left) {
			t->due = now + t->interval;
			return;
		}
		apic_timer(APIC_PERIODIC | VECTOR_PERIODIC, 0);
		c->report.periodic_stops++;
	}
	arm(c);
}

void timer_check(struct cpu *c)
{
	struct timer *t = &c->timer;
	u64 due = t->due, now = rdtsc();
	if (now < due || now - due < TOO_LATE) {
		t->overdue = 0;
		return;
	}
	if (++t->overdue < TOO_LATE_ROUNDS)
		return;
	interrupts_off();
	if (t->due == due) {
		fail(FAIL_TIMER_LOST, t->check, now - due, 0);
		arm(c);
	}
	interrupts_on();
}

// ---- clocks: the time stamp counter, and KVM's own in nanoseconds, by which stock kernels tell the time ----

static struct clock {
	volatile u64 latest; // that any vCPU has seen
} __attribute__((aligned(PAGE))) counter, nanoseconds;

// Compares a clock with what this vCPU, or any, has seen of it before; it may be so much behind.
static void compare(struct clock *all, u64 *own, u64 (*read)(struct cpu *), struct cpu *c, u64 tolerance, u64 which)
{
	u64 seen = __atomic_load_n(&all->latest, __ATOMIC_SEQ_CST);
	u64 now = read(c);
	if (!now)
		return;
	if (now + tolerance < *own)
		fail(FAIL_TIME, now, *own, which);
	else if (now + tolerance < seen)
		fail(FAIL_TIME, now, seen, which | 1);
	*own = now;
	while (seen < now && !__atomic_compare_exchange_n(&all->latest, &seen, now, false, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST))
		;
	c->report.count[CHECK_TIME]++;
}

static u64 read_counter(struct cpu *c) { return rdtsc(); }

#define MSR_KVM_TIME 0x4b564d01
#define KVM_CLOCK 8   // CPUID 0x40000001 EAX
#define KVM_STABLE 1  // the same on all vCPUs

// 0: KVM does not say that it is the same everywhere.
static u64 read_nanoseconds(struct cpu *c)
{
	volatile struct kvm_time *t = &c->kvm_time;
	u32 version;
	u64 ns;
	do {
		version = t->version;
		if (!(t->flags & KVM_STABLE))
			return 0;
		u64 ticks = rdtsc() - t->counter;
		ticks = t->shift < 0 ? ticks >> -t->shift : ticks << t->shift;
		ns = t->time + (u64)((unsigned __int128)ticks * t->multiplier >> 32);
	} while (version & 1 || version != t->version);
	return ns;
}

void time_init(struct cpu *c)
{
	struct cpuid kvm = cpuid(0x40000000, 0);
	if (kvm.b == 0x4b4d564b && cpuid(0x40000001, 0).a & KVM_CLOCK)
		wrmsr(MSR_KVM_TIME, (u64)&c->kvm_time | 1);
}

void time_check(struct cpu *c)
{
	for (u32 i = 0; i < 4; i++)
		compare(&counter, &c->counter, read_counter, c, 0, 0);
	// KVM sets it anew now and then, and rounds: a microsecond is no step back.
	compare(&nanoseconds, &c->nanoseconds, read_nanoseconds, c, 1000, 2);
}
