/* Physical addresses and virtual ones are the same. */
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
	.text : { *(.text) } :text
	. = ALIGN(4096);
	.data : { *(.data) } :data
	/DISCARD/ : { *(.note.GNU-stack) *(.note.gnu.*) *(.bss) }
}
