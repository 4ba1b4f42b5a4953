#include "textflag.h"

// Offsets into ucontext_t (arch/x86/include/uapi/asm/sigcontext.h, with five words before it) and siginfo_t.
#define UC_R8   40
#define UC_R10  56
#define UC_RIP  168
#define SI_CODE 8
#define SI_ADDR 16

// Offsets into busError.
#define ERR_ADDR 0
#define ERR_CODE 8
#define ERR_REPORTED 16

// onBusError handles SIGBUS on every thread of the process. The kernel calls it, on the thread's signal stack, with the
// signal in DI, siginfo in SI and ucontext in DX.
//
// Where the thread comes straight out of a system call that guardedCall has made, the error goes into its busError and the
// system call returns as if nothing had been. Everything else is for Go's handler, which finds things as the kernel left them.
TEXT ·onBusError(SB), NOSPLIT|NOFRAME|TOPFRAME, $0
	MOVQ	UC_R8(DX), AX
	MOVQ	$0x706f6c6c75780a0d, CX // guardedMark
	CMPQ	AX, CX
	JNE	others
	MOVQ	UC_RIP(DX), AX
	CMPW	-2(AX), $0x050f // the instruction before is SYSCALL
	JNE	others
	MOVQ	UC_R10(DX), AX
	MOVQ	SI_ADDR(SI), CX
	MOVQ	CX, ERR_ADDR(AX)
	MOVL	SI_CODE(SI), CX
	MOVL	CX, ERR_CODE(AX)
	MOVL	$1, ERR_REPORTED(AX)
	RET // to the kernel's way back from a signal
others:
	MOVQ	·goBusHandler(SB), AX
	JMP	AX

// func onBusErrorPC() uintptr
TEXT ·onBusErrorPC(SB), NOSPLIT, $0-8
	LEAQ	·onBusError(SB), AX
	MOVQ	AX, ret+0(FP)
	RET
