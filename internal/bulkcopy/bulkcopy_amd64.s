#include "go_asm.h"
#include "textflag.h"

#define LINE(off) \
	PREFETCHT0 (off+1024)(SI)   \
	PREFETCHT0 (off+1024)(DI)   \
	VMOVDQU    (off)(SI), Y0    \
	VMOVDQU    (off+32)(SI), Y1 \
	VMOVDQU    Y0, (off)(DI)    \
	VMOVDQU    Y1, (off+32)(DI)

// func copyAVX2(dst, src *byte, n int)
TEXT ·copyAVX2(SB), NOSPLIT, $0-24
	MOVQ dst+0(FP), DI
	MOVQ src+8(FP), SI
	MOVQ n+16(FP), CX

step:
	LINE(0)
	LINE(64)
	ADDQ $const_stepBytes, SI
	ADDQ $const_stepBytes, DI
	SUBQ $const_stepBytes, CX
	JNZ  step
	VZEROUPPER
	RET
