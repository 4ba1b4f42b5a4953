#include "go_asm.h"
#include "textflag.h"

// In makePatchAVX2, SI is the cached copy and DX the page.

#define ACCUMULATE(off) \
	VMOVDQU (off)(SI), Y0     \
	VPXOR   (off)(DX), Y0, Y0 \
	VPOR    Y0, Y1, Y1

// SCAN shifts a bit into the top of R8, set if the group is unchanged. It does not branch, so the loads of many groups overlap. Y7 is zero.
#define SCAN(off) \
	VMOVDQU (off)(SI), Y1     \
	VPXOR   (off)(DX), Y1, Y1 \
	ACCUMULATE(off+32)        \
	ACCUMULATE(off+64)        \
	ACCUMULATE(off+96)        \
	ACCUMULATE(off+128)       \
	ACCUMULATE(off+160)       \
	ACCUMULATE(off+192)       \
	ACCUMULATE(off+224)       \
	VPTEST  Y1, Y7            \
	RCRL    $1, R8

#define SCAN4(off) SCAN(off); SCAN(off+256); SCAN(off+512); SCAN(off+768)

// COMPARE8 compares 8 words of the group at offset CX, and narrows the results to 32 bits each.
#define COMPARE8(off, result) \
	VMOVDQU   (off)(SI)(CX*1), result         \
	VMOVDQU   (off+32)(SI)(CX*1), Y4          \
	VPCMPEQQ  (off)(DX)(CX*1), result, result \
	VPCMPEQQ  (off+32)(DX)(CX*1), Y4, Y4      \
	VPACKSSDW Y4, result, result

// FOLD turns the sum of products in X7 into a CRC in AX.
#define FOLD \
	XORL    AX, AX     \
	VMOVQ   X7, CX     \
	CRC32Q  CX, AX     \
	VPEXTRQ $1, X7, CX \
	CRC32Q  CX, AX

// Packing works within 128-bit lanes. This restores the order of the words.
DATA interleave<>+0(SB)/16, $"\x00\x01\x08\x09\x02\x03\x0a\x0b\x04\x05\x0c\x0d\x06\x07\x0e\x0f"
GLOBL interleave<>(SB), RODATA|NOPTR, $16

// func makePatchAVX2(out *[maxPatchBytes]byte, cached, page *pageBytes, crc *uint32) int
TEXT ·makePatchAVX2(SB), NOSPLIT, $0-40
	MOVQ  cached+8(FP), SI
	MOVQ  page+16(FP), DX
	VPXOR Y7, Y7, Y7
	SCAN4(0)
	SCAN4(1024)
	SCAN4(2048)
	SCAN4(3072)
	XORL  DI, DI
	NOTL  R8
	SHRL  $16, R8
	JZ    done

	// Write the masks of the changed groups, which are in the L1 cache now. R9 collects the groups, and R11 counts words.
	MOVQ           out+0(FP), R10
	LEAQ           2(R10), DI
	VBROADCASTI128 interleave<>(SB), Y6
	XORL           R9, R9
	XORL           R11, R11

mask:
	TZCNTL    R8, BX
	IMUL3L    $const_groupBytes, BX, CX
	COMPARE8(0, Y0)
	COMPARE8(64, Y1)
	COMPARE8(128, Y2)
	COMPARE8(192, Y3)
	VPACKSSDW Y1, Y0, Y0
	VPACKSSDW Y3, Y2, Y2
	VPACKSSWB Y2, Y0, Y0
	VPERMQ    $0xd8, Y0, Y0
	VPSHUFB   Y6, Y0, Y0
	VPMOVMSKB Y0, AX
	XORL      $-1, AX
	JZ        nextMask // a disk read has just undone the change
	BTSL      BX, R9
	MOVL      AX, (DI)
	ADDQ      $4, DI
	POPCNTL   AX, AX
	ADDL      AX, R11

nextMask:
	BLSRL R8, R8
	JNZ   mask

	DECL R11 // no words at all count as too many
	CMPL R11, $const_maxPatchWords
	JCC  whole

	// Copy each word to the patch and the cache, and add its effect on the CRC to X7.
	MOVW R9, (R10)
	LEAQ ·crcFactors(SB), R11

group:
	MOVL   2(R10), AX
	ADDQ   $4, R10
	TZCNTL R9, CX
	SHLL   $8, CX
	LEAQ   (SI)(CX*1), R12
	LEAQ   (DX)(CX*1), R13
	ADDQ   R11, CX

word:
	TZCNTL     AX, BX
	VMOVQ      (R12)(BX*8), X0
	VMOVQ      (R13)(BX*8), X1
	VPXOR      X1, X0, X0
	VMOVQ      X1, (DI)
	VMOVQ      X1, (R12)(BX*8)
	ADDQ       $8, DI
	VPCLMULQDQ $0, (CX)(BX*8), X0, X0
	VPXOR      X0, X7, X7
	BLSRL      AX, AX
	JNZ        word
	BLSRL      R9, R9
	JNZ        group

	FOLD
	MOVQ crc+24(FP), CX
	XORL AX, (CX)
	SUBQ out+0(FP), DI

done:
	VZEROUPPER
	MOVQ DI, ret+32(FP)
	RET

whole:
	MOVQ $const_rewritten, DI
	JMP  done

// func applyPatchBMI(page *pageBytes, patch *byte)
TEXT ·applyPatchBMI(SB), NOSPLIT, $0-16
	MOVQ    page+0(FP), DX
	MOVQ    patch+8(FP), R10
	MOVWLZX (R10), R9
	POPCNTL R9, AX
	LEAQ    2(R10)(AX*4), SI

group:
	MOVL   2(R10), AX
	ADDQ   $4, R10
	TZCNTL R9, DI
	SHLL   $8, DI
	ADDQ   DX, DI

word:
	MOVQ   (SI), CX
	ADDQ   $8, SI
	TZCNTL AX, BX
	MOVQ   CX, (DI)(BX*8)
	BLSRL  AX, AX
	JNZ    word
	BLSRL  R9, R9
	JNZ    group
	RET

// The quarters of a page have a CRC each, so that the instructions don't wait for each other.
#define STEP(off) \
	CRC32Q (off)(SI), R8       \
	CRC32Q (off+1024)(SI), R9  \
	CRC32Q (off+2048)(SI), R10 \
	CRC32Q (off+3072)(SI), R11

#define LINE(off) STEP(off); STEP(off+8); STEP(off+16); STEP(off+24); STEP(off+32); STEP(off+40); STEP(off+48); STEP(off+56)

// CARRY treats a quarter's CRC as a change of the word after it.
#define CARRY(crc, off) \
	VMOVQ      crc, X0             \
	VPCLMULQDQ $0, off(DX), X0, X0 \
	VPXOR      X0, X7, X7

// func pageCRCUnrolled(page *pageBytes) uint32
TEXT ·pageCRCUnrolled(SB), NOSPLIT, $0-12
	MOVQ page+0(FP), SI
	LEAQ 1024(SI), DI
	MOVL $-1, R8
	XORL R9, R9
	XORL R10, R10
	XORL R11, R11

lines:
	LINE(0)
	LINE(64)
	LINE(128)
	LINE(192)
	ADDQ $256, SI
	CMPQ SI, DI
	JNE  lines

	LEAQ  ·crcFactors(SB), DX
	VPXOR X7, X7, X7
	CARRY(R8, 1024)
	CARRY(R9, 2048)
	CARRY(R10, 3072)
	FOLD
	XORL  R11, AX
	NOTL  AX
	MOVL  AX, ret+8(FP)
	RET

#define PREFETCH4(off) PREFETCHT1 (off)(AX); PREFETCHT1 (off+64)(AX); PREFETCHT1 (off+128)(AX); PREFETCHT1 (off+192)(AX)

// func prefetch(page *pageBytes)
TEXT ·prefetch(SB), NOSPLIT, $0-8
	MOVQ page+0(FP), AX
	PREFETCH4(0)
	PREFETCH4(256)
	RET
