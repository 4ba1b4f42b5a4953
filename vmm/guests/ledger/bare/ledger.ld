/* Physical addresses and virtual ones are the same. What every request writes is packed into as few pages as
   possible, because each costs time in each checkpoint: small variables share one page, the top of the
   stack one with the head of the parsed request, the rings one with the first transmit buffers.
   Large arrays (.bss.large) come last. */
OUTPUT_FORMAT(elf64-x86-64)
ENTRY(start)
PHDRS
{
	text PT_LOAD FLAGS(5);
	data PT_LOAD FLAGS(6);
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
	. = ALIGN(4096);
	small_start = .;
	.data : { *(.data .data.*) } :data
	.small (NOLOAD) : { *(.bss) *(COMMON) } :data
	small_end = .;
	.bss : {
		*(.bss.stack)
		*(.bss.request)
		. = ALIGN(4096);
		*(.bss.rings)
		*(.bss.transmit)
		. = ALIGN(4096);
		*(.bss.pages)
		. = ALIGN(4096);
		*(.bss.large)
	} :data
	image_end = ALIGN(4096);
	ASSERT(small_end - small_start <= 4096, "the small variables need more than a page")
	/DISCARD/ : { *(.comment) *(.note.GNU-stack) *(.note.gnu.*) *(.eh_frame) }
}
