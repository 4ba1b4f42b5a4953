/* Physical addresses and virtual ones are the same. The report lies where report.h says. */
OUTPUT_FORMAT(elf64-x86-64)
ENTRY(start)
PHDRS
{
	text PT_LOAD FLAGS(5);
	data PT_LOAD FLAGS(6);
	report PT_LOAD FLAGS(6);
	note PT_NOTE FLAGS(4);
}
SECTIONS
{
	. = 0x100000;
	.note.xen : { KEEP(*(.note.xen)) } :text :note
	.text : { *(.text .text.*) } :text
	.rodata : { *(.rodata .rodata.*) } :text
	. = ALIGN(4096);
	.tables : { *(.tables) } :data
	.data : { *(.data .data.*) } :data
	ASSERT(. <= 0x200000, "the program reaches into the report")
	. = 0x200000;
	.report (NOLOAD) : { *(.report) *(.cpus) } :report
	.bss (NOLOAD) : { *(.bss .bss.*) *(COMMON) } :report
	image_end = ALIGN(4096);
	/DISCARD/ : { *(.comment) *(.note.GNU-stack) *(.note.gnu.*) *(.eh_frame) }
}
