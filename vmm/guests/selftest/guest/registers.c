// Registers: each vCPU has values of its own in them, and others in each round. No C code uses vector registers, so these
// keep their values from one round to the next, whatever happens between.
#include "guest.h"

// ---- general registers and flags ----

struct soak { // entry.S knows this layout
	u64 base, step, turns, count, differs, stack, flags, out[14];
};
void soak(struct soak *s);

#define FLAGS 0x200cd5ull // ID DF OF... as popfq takes them: ID, DF, OF, SF, ZF, AF, PF, CF

static void general(struct cpu *c)
{
	static const u8 order[] = {0, 3, 5, 8, 9, 10, 11, 12, 13, 14, 15}; // rax rbx rbp r8 to r15
	u64 flags = (random(c) & FLAGS) | 0x202;
	struct soak s = {.base = random(c), .step = random(c), .turns = 100, .flags = flags};
	soak(&s);
	if (s.differs)
		fail(FAIL_REGISTER, 1, s.differs, s.count);
	for (u32 i = 0; i < sizeof order; i++)
		if (s.out[i] != s.base + s.step * i)
			fail(FAIL_REGISTER, order[i], s.out[i], s.base + s.step * i);
	if (s.out[11] != s.step)
		fail(FAIL_REGISTER, 2, s.out[11], s.step);
	if (s.out[12] != s.turns)
		fail(FAIL_REGISTER, 6, s.out[12], s.turns);
	if (s.out[13] != s.stack)
		fail(FAIL_REGISTER, 4, s.out[13], s.stack);
	if (s.flags != flags)
		fail(FAIL_REGISTER, 16, s.flags, flags);
	c->report.count[CHECK_REGISTERS]++;
}

// ---- registers of the system: breakpoint addresses, protection keys, and what an operating system keeps in MSRs ----

static const u32 msrs[] = {
    0xc0000100, // FS_BASE
    0xc0000102, // KERNEL_GS_BASE
    0xc0000082, // LSTAR
    0xc0000084, // SFMASK
    0x176,	// SYSENTER_EIP
    0xc0000103, // TSC_AUX, where there is RDTSCP
};

// DR0 to DR3, PKRU, then the MSRs.
#define DEBUG 0
#define KEYS 4
#define MSRS 5
#define SYSTEM (MSRS + sizeof msrs / sizeof *msrs)

static void system_write(u32 n, u64 v)
{
	switch (n) {
	case DEBUG + 0: __asm__ volatile("movq %0, %%dr0" ::"r"(v)); break;
	case DEBUG + 1: __asm__ volatile("movq %0, %%dr1" ::"r"(v)); break;
	case DEBUG + 2: __asm__ volatile("movq %0, %%dr2" ::"r"(v)); break;
	case DEBUG + 3: __asm__ volatile("movq %0, %%dr3" ::"r"(v)); break;
	case KEYS: __asm__ volatile("wrpkru" ::"a"((u32)v), "c"(0), "d"(0)); break;
	default: wrmsr(msrs[n - MSRS], v);
	}
}

static u64 system_read(u32 n)
{
	u64 v;
	u32 high;
	switch (n) {
	case DEBUG + 0: __asm__ volatile("movq %%dr0, %0" : "=r"(v)); return v;
	case DEBUG + 1: __asm__ volatile("movq %%dr1, %0" : "=r"(v)); return v;
	case DEBUG + 2: __asm__ volatile("movq %%dr2, %0" : "=r"(v)); return v;
	case DEBUG + 3: __asm__ volatile("movq %%dr3, %0" : "=r"(v)); return v;
	case KEYS: __asm__ volatile("rdpkru" : "=a"(v), "=d"(high) : "c"(0)); return (u32)v;
	}
	return rdmsr(msrs[n - MSRS]);
}

static u64 system_value(const struct cpu *c, u32 n)
{
	// 31 bits: an address that is valid everywhere, and that each of them can hold.
	return mix(c->id << 32 | c->system_generation, n) & 0x7fffffff;
}

static bool there_is(u32 n)
{
	return n == KEYS ? report.features & HAS_KEYS : n != SYSTEM - 1 || report.features & HAS_RDTSCP;
}

static void system_set(struct cpu *c)
{
	for (u32 n = 0; n < SYSTEM; n++)
		if (there_is(n))
			system_write(n, system_value(c, n));
}

static void system(struct cpu *c)
{
	for (u32 n = 0; n < SYSTEM; n++) {
		if (!there_is(n))
			continue;
		u64 v = system_read(n), want = system_value(c, n);
		if (v != want)
			fail(FAIL_SYSTEM, n < MSRS ? n : msrs[n - MSRS], v, want);
	}
	c->system_generation++;
	system_set(c);
	c->report.count[CHECK_REGISTERS]++;
}

// ---- vector registers ----

void load_sse(u8 *from);
void load_avx(u8 *from);
void load_avx512(u8 *from);
void store_sse(u8 *to);
void store_avx(u8 *to);
void store_avx512(u8 *to);

// What lies where in the buffer, in words.
#define MASKS (32 * 8)
#define MMX (MASKS + 8)
#define MXCSR (MMX + 8)
#define FCW (MXCSR + 1)

static u64 vector_value(const struct cpu *c, u32 word)
{
	// Each eighth time they are all zero: a state that KVM may leave out.
	if (c->generation % 8 == 7)
		return 0;
	return mix(c->id << 40 | c->generation, word);
}

static u32 mxcsr_value(const struct cpu *c) { return 0x1f80 | (c->generation + c->id) % 4 << 13; }
static u32 fcw_value(const struct cpu *c) { return 0x037f | (c->generation + c->id) % 4 << 10; }

// The highest register set, and the words of it in each register and registers.
static u64 level(u32 *words, u32 *registers)
{
	*registers = 16;
	if (report.features & HAS_AVX512) {
		*words = 8, *registers = 32;
		return CHECK_AVX512;
	}
	*words = report.features & HAS_AVX ? 4 : 2;
	return report.features & HAS_AVX ? CHECK_AVX : CHECK_SSE;
}

static void vectors_set(struct cpu *c)
{
	u64 *b = (u64 *)c->registers;
	u32 words, registers;
	u64 l = level(&words, &registers);
	for (u32 r = 0; r < registers; r++)
		for (u32 w = 0; w < words; w++)
			b[r * 8 + w] = vector_value(c, r * 8 + w);
	for (u32 i = MASKS; i < MXCSR; i++)
		b[i] = vector_value(c, i);
	b[MXCSR] = mxcsr_value(c), b[FCW] = fcw_value(c);
	(l == CHECK_AVX512 ? load_avx512 : l == CHECK_AVX ? load_avx : load_sse)(c->registers);
}

static bool same(u64 which, u64 value, u64 want)
{
	if (value != want)
		fail(FAIL_VECTOR, which, value, want);
	return value == want;
}

static void vectors(struct cpu *c)
{
	u64 *b = (u64 *)c->registers;
	u32 words, registers;
	u64 l = level(&words, &registers);
	b[MXCSR] = b[FCW] = 0;
	(l == CHECK_AVX512 ? store_avx512 : l == CHECK_AVX ? store_avx : store_sse)(c->registers);
	// Where one is wrong most are: the first says enough.
	bool good = true;
	for (u32 r = 0; r < registers && good; r++)
		for (u32 w = 0; w < words && good; w++)
			good = same(r | (w < 2 && r < 16 ? CHECK_SSE : w < 4 && r < 16 ? CHECK_AVX : CHECK_AVX512) << 8, b[r * 8 + w], vector_value(c, r * 8 + w));
	for (u32 i = l == CHECK_AVX512 ? MASKS : MMX; i < MXCSR && good; i++)
		good = same((i - MASKS + 32) | (i < MMX ? CHECK_AVX512 : CHECK_SSE) << 8, b[i], vector_value(c, i));
	if (good)
		good = same(48 | CHECK_SSE << 8, b[MXCSR], mxcsr_value(c)) && same(49 | CHECK_SSE << 8, b[FCW], fcw_value(c));
	for (u64 i = CHECK_SSE; i <= l; i++)
		c->report.count[i]++;
	c->generation++;
	vectors_set(c);
}

void registers_check(struct cpu *c)
{
	general(c);
	vectors(c);
	if (c->report.rounds % 16 == 0)
		system(c);
}

// ---- XCR0: which of them the guest uses ----

#define XCR0_AVX 0x7
#define XCR0_AVX512 0xe7
#define XCR0_KEYS 0x200

static u64 xgetbv(void)
{
	u32 low, high;
	__asm__ volatile("xgetbv" : "=a"(low), "=d"(high) : "c"(0));
	return (u64)high << 32 | low;
}

static u64 cr4(void)
{
	u64 v;
	__asm__ volatile("movq %%cr4, %0" : "=r"(v));
	return v;
}
static void cr4_set(u64 v) { __asm__ volatile("movq %0, %%cr4" ::"r"(v)); }

#define OSXSAVE (1 << 18)
#define PKE (1 << 22)

static u64 wanted(void)
{
	u64 want = XCR0_AVX, offered = cpuid(13, 0).a;
	if (cpuid(0, 0).a < 7)
		return want;
	struct cpuid seven = cpuid(7, 0);
	if ((seven.b >> 16 & 1) && (seven.b >> 30 & 1) && (offered & XCR0_AVX512) == XCR0_AVX512) // AVX512F, AVX512BW
		want |= XCR0_AVX512;
	if ((seven.c >> 3 & 1) && offered & XCR0_KEYS)
		want |= XCR0_KEYS;
	return want;
}

static void extend(struct cpu *c)
{
	u32 features = cpuid(1, 0).c;
	if (!(features >> 26 & 1) || !(features >> 28 & 1)) // XSAVE, AVX
		return;
	u64 want = wanted();
	cr4_set(cr4() | OSXSAVE);
	__asm__ volatile("xsetbv" ::"c"(0), "a"((u32)want), "d"(0));
	cpuid(0, 0); // leaves the guest, after which XCR0 is what KVM takes it to be
	if (xgetbv() != want) {
		report.features |= LOSES_XCR0;
		cr4_set(cr4() & ~(u64)OSXSAVE);
		return;
	}
	if (want & XCR0_KEYS)
		cr4_set(cr4() | PKE);
	if (c->id == 0)
		report.features |= HAS_AVX | (want & XCR0_KEYS ? HAS_KEYS : 0) | ((want & XCR0_AVX512) == XCR0_AVX512 ? HAS_AVX512 : 0);
}

void registers_init(struct cpu *c)
{
	if (c->id == 0 && cpuid(0x80000001, 0).d >> 27 & 1)
		report.features |= HAS_RDTSCP;
	extend(c);
	system_set(c);
	vectors_set(c);
}
