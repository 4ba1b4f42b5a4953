// Where vCPUs begin, and where interrupts and exceptions arrive. All of the guest runs at CPL 0.

// The Xen note that makes this a PVH kernel: 18 is XEN_ELFNOTE_PHYS32_ENTRY.
	.section .note.xen, "a", @note
	.align 4
	.long 4, 8, 18
	.asciz "Xen"
	.quad start

// ---- tables ----

#define PRESENT_WRITE 0x63 // with accessed and dirty set
#define PAGE_2M (PRESENT_WRITE | 0x80)
#define UNCACHED 0x18

#define CODE32 0x08
#define DATA 0x10
#define CODE64 0x18

	.section .tables, "aw"
	.align 4096
pml4:	.quad pdpt + PRESENT_WRITE
	.quad window_pdpt + PRESENT_WRITE // the window: at 512 GiB
	.fill 510, 8, 0
pdpt:	.set i, 0
	.rept 4
	.quad directory + i * 4096 + PRESENT_WRITE
	.set i, i + 1
	.endr
	.fill 508, 8, 0
directory: // 4 GiB in pages of 2 MiB, one to one; devices live in the last GiB
	.set i, 0
	.rept 3 * 512
	.quad (i << 21) + PAGE_2M
	.set i, i + 1
	.endr
	.rept 512
	.quad (i << 21) + PAGE_2M + UNCACHED
	.set i, i + 1
	.endr
window_pdpt:
	.quad window_directory + PRESENT_WRITE
	.fill 511, 8, 0
window_directory:
	.quad window_table + PRESENT_WRITE
	.fill 511, 8, 0
	.global window_table
window_table:
	.fill 512, 8, 0

	.align 16
gdt:	.quad 0
	.quad 0x00cf9b000000ffff // CODE32
	.quad 0x00cf93000000ffff // DATA
	.quad 0x00af9b000000ffff // CODE64
gdt_pointer:
	.word . - gdt - 1
	.long gdt

	.data
idt_pointer:
	.word 256 * 16 - 1
	.quad idt
next_cpu:
	.long 0

// ---- the first vCPU: 32-bit, paging off, EBX = struct hvm_start_info (Xen, docs/misc/pvh.pandoc) ----

	.text
	.code32
	.global start
start:
	cli
	movl %ebx, boot_info
	lgdt gdt_pointer
long_mode:
	movl $0x620, %eax // PAE OSFXSR OSXMMEXCPT
	movl %eax, %cr4
	movl $pml4, %eax
	movl %eax, %cr3
	movl $0xc0000080, %ecx // EFER
	rdmsr
	orl $0x100, %eax // LME
	wrmsr
	movl $0x80010033, %eax // PG WP NE ET MP PE
	movl %eax, %cr0
	ljmp $CODE64, $start64

	.code64
start64:
	movl $DATA, %eax
	movl %eax, %ds
	movl %eax, %es
	movl %eax, %ss
	movl %eax, %fs
	movl %eax, %gs
	lidt idt_pointer
	movl $1, %edi
	lock xaddl %edi, next_cpu
	leal 1(%edi), %esp
	shll $STACK_BITS, %esp
	addl $stacks, %esp
	call begin

// ---- the others: real mode, copied to the page that their start-up message names ----

	.global trampoline, trampoline_end
	.code16
trampoline:
	cli
	movw %cs, %ax
	movw %ax, %ds
	lgdtl trampoline_gdt - trampoline
	movl $0x11, %eax // ET PE
	movl %eax, %cr0
	ljmpl $CODE32, $start32
trampoline_gdt:
	.word 4 * 8 - 1
	.long gdt
trampoline_end:
	.code32
start32:
	movl $DATA, %eax
	movl %eax, %ds
	jmp long_mode
	.code64

// ---- interrupts and exceptions: one entry each, 16 bytes apart ----

	.align 16
	.global entries
entries:
	.set vector, 0
	.rept 256
	.align 16
	.if !(vector == 8 || (vector >= 10 && vector <= 14) || vector == 17 || vector == 21 || vector == 29 || vector == 30)
	pushq $0
	.endif
	pushq $vector
	jmp arrived
	.set vector, vector + 1
	.endr

arrived:
	cld
	pushq %rax
	pushq %rcx
	pushq %rdx
	pushq %rsi
	pushq %rdi
	pushq %r8
	pushq %r9
	pushq %r10
	pushq %r11
	movq %rsp, %rdi
	call interrupt // (struct frame *); it changes no other registers, and no vector registers at all
	popq %r11
	popq %r10
	popq %r9
	popq %r8
	popq %rdi
	popq %rsi
	popq %rdx
	popq %rcx
	popq %rax
	addq $16, %rsp
	iretq

// sti takes effect after the next instruction, so that no interrupt comes before the hlt. An emulated SVM may forget that
// between the two: a handler that would go back to the hlt goes past it.
	.global idle, idle_at
idle:
	sti
idle_at:
	hlt
	ret

// ---- memory that may not be mapped: the page fault's handler goes on at window_failed ----

	.global window_read, window_read_at, window_write, window_write_at, window_failed
window_read:
window_read_at:
	movq (%rdi), %rax
	ret
window_write:
window_write_at:
	incq (%rdi)
	movl $1, %eax
	ret
window_failed:
	xorl %eax, %eax
	ret

// ---- registers ----

// soak(struct soak *): fills the registers with s->base + s->step * n, has them stay so for s->turns turns, and stores what they
// are then. One of them counts the turns and memory does, too: a register that is older or newer than memory shows.
#define BASE 0
#define STEP 8
#define TURNS 16
#define COUNT 24
#define DIFFERS 32
#define STACK 40
#define FLAGS 48
#define OUT 56
	.global soak
soak:
	pushq %rbx
	pushq %rbp
	pushq %r12
	pushq %r13
	pushq %r14
	pushq %r15
	movq %rsp, STACK(%rdi)
	movq BASE(%rdi), %rax
	movq STEP(%rdi), %rdx
	leaq (%rax, %rdx), %rbx
	leaq (%rbx, %rdx), %rbp
	leaq (%rbp, %rdx), %r8
	leaq (%r8, %rdx), %r9
	leaq (%r9, %rdx), %r10
	leaq (%r10, %rdx), %r11
	leaq (%r11, %rdx), %r12
	leaq (%r12, %rdx), %r13
	leaq (%r13, %rdx), %r14
	leaq (%r14, %rdx), %r15
	movq TURNS(%rdi), %rsi
	xorl %ecx, %ecx
	movq %rcx, COUNT(%rdi)
1:	cmpq %rcx, COUNT(%rdi)
	jne 2f
	incq %rcx
	movq %rcx, COUNT(%rdi)
	cmpq %rsi, %rcx
	jb 1b
	jmp 3f
2:	movq %rcx, DIFFERS(%rdi)
3:	// The same with the flags: nothing in this loop changes them.
	negq %rcx
	pushq FLAGS(%rdi)
	popfq
4:	leaq 1(%rcx), %rcx
	movq %rcx, COUNT(%rdi)
	jrcxz 5f
	jmp 4b
5:	pushfq
	popq FLAGS(%rdi)
	cld
	movq %rax, OUT + 0 * 8(%rdi)
	movq %rbx, OUT + 1 * 8(%rdi)
	movq %rbp, OUT + 2 * 8(%rdi)
	movq %r8, OUT + 3 * 8(%rdi)
	movq %r9, OUT + 4 * 8(%rdi)
	movq %r10, OUT + 5 * 8(%rdi)
	movq %r11, OUT + 6 * 8(%rdi)
	movq %r12, OUT + 7 * 8(%rdi)
	movq %r13, OUT + 8 * 8(%rdi)
	movq %r14, OUT + 9 * 8(%rdi)
	movq %r15, OUT + 10 * 8(%rdi)
	movq %rdx, OUT + 11 * 8(%rdi)
	movq %rsi, OUT + 12 * 8(%rdi)
	movq %rsp, OUT + 13 * 8(%rdi)
	movq STACK(%rdi), %rsp
	popq %r15
	popq %r14
	popq %r13
	popq %r12
	popq %rbp
	popq %rbx
	ret

// The vector registers: 64 bytes for each, then 8 mask registers, 8 MMX registers, the control words of SSE and x87.
#define MASKS (32 * 64)
#define MMX (MASKS + 8 * 8)
#define MXCSR (MMX + 8 * 8)
#define FCW (MXCSR + 8)

	.macro each16 op, prefix, store
	.irp n, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15
	.if \store
	\op %\prefix\n, \n * 64(%rdi)
	.else
	\op \n * 64(%rdi), %\prefix\n
	.endif
	.endr
	.endm
	.macro upper16 op, prefix, store
	.irp n, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31
	.if \store
	\op %\prefix\n, \n * 64(%rdi)
	.else
	\op \n * 64(%rdi), %\prefix\n
	.endif
	.endr
	.endm
	.macro each8 op, prefix, at, store
	.irp n, 0, 1, 2, 3, 4, 5, 6, 7
	.if \store
	\op %\prefix\n, \at + \n * 8(%rdi)
	.else
	\op \at + \n * 8(%rdi), %\prefix\n
	.endif
	.endr
	.endm

	.macro vector_functions name, store
	.global \name\()_sse, \name\()_avx, \name\()_avx512
\name\()_sse:
	each16 movups, xmm, \store
	jmp \name\()_rest
\name\()_avx:
	each16 vmovups, ymm, \store
	jmp \name\()_rest
\name\()_avx512:
	each16 vmovups, zmm, \store
	upper16 vmovups, zmm, \store
	each8 kmovq, k, MASKS, \store
\name\()_rest:
	each8 movq, mm, MMX, \store
	.if \store
	stmxcsr MXCSR(%rdi)
	fnstcw FCW(%rdi)
	.else
	ldmxcsr MXCSR(%rdi)
	fldcw FCW(%rdi)
	.endif
	ret
	.endm
	vector_functions store, 1
	vector_functions load, 0
