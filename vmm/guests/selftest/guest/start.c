// Starts the other vCPUs as an operating system does: those that the ACPI tables name, by INIT and a start-up message each.
#include "guest.h"

// Xen's public/arch-x86/hvm/start_info.h
struct start_info {
	u32 magic, version, flags, modules;
	u64 modules_address, cmdline, rsdp, memory_map;
	u32 memory_map_entries, reserved;
};

struct table { // ACPI specification 6.5, 5.2.6
	u32 signature, length;
	u8 revision, checksum, oem[22];
	u32 creator;
} __attribute__((packed));

extern u32 boot_info;
extern u8 trampoline[], trampoline_end[];
#define TRAMPOLINE_PAGE 0x10

static const u8 *processors(u32 *length)
{
	const struct start_info *info = (const struct start_info *)(u64)boot_info;
	const struct table *roots = *(const struct table *const *)(info->rsdp + 24); // the XSDT
	for (const u8 *p = (const u8 *)(roots + 1); p < (const u8 *)roots + roots->length; p += 8) {
		const struct table *t = *(const struct table *const *)p;
		if (t->signature == 0x43495041) { // "APIC"
			*length = t->length - sizeof *t - 8;
			return (const u8 *)(t + 1) + 8;
		}
	}
	*length = 0;
	return 0;
}

static void start(u32 apic_id)
{
	u64 before = __atomic_load_n(&report.cpus, __ATOMIC_SEQ_CST);
	if (apic_id == cpus[0].apic_id || before == MAX_CPUS)
		return;
	apic_start(apic_id, TRAMPOLINE_PAGE);
	while (__atomic_load_n(&report.cpus, __ATOMIC_SEQ_CST) == before)
		pause(); // the host detects a timeout
}

void start_others(void)
{
	volatile u8 *to = (volatile u8 *)(TRAMPOLINE_PAGE * PAGE);
	for (u8 *from = trampoline; from < trampoline_end; from++)
		*to++ = *from;
	report.version = VERSION;
	report.cpu_size = sizeof(struct cpu);
	__atomic_store_n(&report.cpus, 1, __ATOMIC_SEQ_CST);
	u32 length;
	const u8 *p = processors(&length);
	for (const u8 *end = p + length; p < end; p += p[1]) {
		if (p[0] == 0 && *(const u32 *)(p + 4) & 1)
			start(p[3]);
		else if (p[0] == 9 && *(const u32 *)(p + 8) & 1)
			start(*(const u32 *)(p + 4));
	}
	__atomic_store_n(&report.magic, MAGIC, __ATOMIC_RELEASE);
}
