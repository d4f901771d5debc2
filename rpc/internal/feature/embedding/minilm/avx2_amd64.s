//go:build !purego

#include "textflag.h"

// REDUCE combines the eight lanes of Y0 with an instruction, and leaves the result in all of them. It overwrites Y1.
#define REDUCE(op) \
	VPERM2F128 $1, Y0, Y0, Y1; op Y1, Y0, Y0; \
	VPSHUFD $0x4e, Y0, Y1; op Y1, Y0, Y0; \
	VPSHUFD $0xb1, Y0, Y1; op Y1, Y0, Y0

TEXT ·sumSquares(SB), NOSPLIT, $0-20
	MOVQ   values+0(FP), SI
	MOVQ   count+8(FP), CX
	VXORPS Y0, Y0, Y0
	VXORPS Y1, Y1, Y1

loop:
	VMOVUPS     (SI), Y2
	VMOVUPS     32(SI), Y3
	VFMADD231PS Y2, Y2, Y0
	VFMADD231PS Y3, Y3, Y1
	ADDQ        $64, SI
	SUBQ        $16, CX
	JNZ         loop
	VADDPS      Y1, Y0, Y0
	REDUCE(VADDPS)
	VMOVSS      X0, ret+16(FP)
	VZEROUPPER
	RET

// Y0 sums the product of each two neighbouring pairs twice, once in each order.
TEXT ·roundToPairs(SB), NOSPLIT, $0-36
	MOVQ         pairs+0(FP), DI
	MOVQ         values+8(FP), SI
	MOVQ         count+16(FP), CX
	VBROADCASTSS factor+24(FP), Y4
	VPXOR        Y0, Y0, Y0

loop:
	VMULPS    (SI), Y4, Y2
	VMULPS    32(SI), Y4, Y3
	VCVTPS2DQ Y2, Y2
	VCVTPS2DQ Y3, Y3
	VPACKSSDW Y3, Y2, Y2
	VPERMQ    $0xd8, Y2, Y2
	VMOVDQU   Y2, (DI)
	VPSHUFD   $0xb1, Y2, Y3
	VPMADDWD  Y2, Y3, Y3
	VPADDD    Y3, Y0, Y0
	ADDQ      $64, SI
	ADDQ      $32, DI
	SUBQ      $16, CX
	JNZ       loop
	REDUCE(VPADDD)
	VMOVD     X0, AX
	SARL      $1, AX
	MOVL      AX, excess+32(FP)
	VZEROUPPER
	RET

#define BEGIN(row, low, high) VPBROADCASTD (row*8+4)(R10), Y12; VPSUBD Y12, Y8, low; VPSUBD Y12, Y9, high
#define ADD(first, second, low, high) \
	VPBROADCASTD first, Y12; VPBROADCASTD second, Y13; \
	VPADDW Y12, Y10, Y14; VPADDW Y13, Y8, Y15; VPMADDWD Y14, Y15, Y14; VPADDD Y14, low, low; \
	VPADDW Y12, Y11, Y12; VPADDW Y13, Y9, Y13; VPMADDWD Y12, Y13, Y12; VPADDD Y12, high, high
#define STORE_HALF(sum, at) \
	VCVTDQ2PS sum, sum; VMULPS Y12, sum, sum; VMULPS (64+at)(DX), sum, sum; VADDPS (128+at)(DX), sum, sum; VMOVUPS sum, at(DI)
#define STORE(row, low, high) VBROADCASTSS (row*8)(R10), Y12; STORE_HALF(low, 0); STORE_HALF(high, 32); LEAQ (DI)(R9*4), DI

// Y0 to Y7 hold the tile, two for each row. Y8 and Y9 hold the first pairs of the panel's columns, and Y10 and Y11 the second
// ones. AX and BX point into the input's rows 0 and 2.
TEXT ·integerKernel(SB), NOSPLIT, $0-64
	MOVQ   in+0(FP), AX
	MOVQ   rows+8(FP), R10
	MOVQ   panel+16(FP), SI
	MOVQ   columns+24(FP), DX
	MOVQ   depth+32(FP), CX
	MOVQ   out+40(FP), DI
	MOVQ   outStride+48(FP), R9
	MOVQ   ahead+56(FP), R11
	ADDQ   SI, R11
	LEAQ   (CX*4), R8
	LEAQ   (AX)(R8*2), BX
	VPXOR  Y12, Y12, Y12
	VPSUBD (DX), Y12, Y8
	VPSUBD 32(DX), Y12, Y9
	BEGIN(0, Y0, Y1)
	BEGIN(1, Y2, Y3)
	BEGIN(2, Y4, Y5)
	BEGIN(3, Y6, Y7)
	PCALIGN $32

loop:
	VMOVDQU    (SI), Y8
	VMOVDQU    32(SI), Y9
	VMOVDQU    64(SI), Y10
	VMOVDQU    96(SI), Y11
	PREFETCHT1 (R11)
	ADD((AX), 4(AX), Y0, Y1)
	ADD((AX)(R8*1), 4(AX)(R8*1), Y2, Y3)
	ADD((BX), 4(BX), Y4, Y5)
	ADD((BX)(R8*1), 4(BX)(R8*1), Y6, Y7)
	ADDQ       $8, AX
	ADDQ       $8, BX
	ADDQ       $128, SI
	ADDQ       $64, R11
	SUBQ       $2, CX
	JNZ        loop
	STORE(0, Y0, Y1)
	STORE(1, Y2, Y3)
	STORE(2, Y4, Y5)
	STORE(3, Y6, Y7)
	VZEROUPPER
	RET

DATA gelu<>+0(SB)/4, $0.0000053830
DATA gelu<>+4(SB)/4, $0.0000488906
DATA gelu<>+8(SB)/4, $0.0000380036
DATA gelu<>+12(SB)/4, $0.0032776263
DATA gelu<>+16(SB)/4, $0.0211410061
DATA gelu<>+20(SB)/4, $0.0498673470
DATA gelu<>+24(SB)/4, $1.0
DATA gelu<>+28(SB)/4, $0.5
DATA gelu<>+32(SB)/4, $6.0
GLOBL gelu<>(SB), RODATA|NOPTR, $36

// The steps are those of plainGELU.
TEXT ·vectorGELU(SB), NOSPLIT, $0-16
	MOVQ values+0(FP), SI
	MOVQ count+8(FP), CX
	VBROADCASTSS gelu<>+0(SB), Y6
	VBROADCASTSS gelu<>+4(SB), Y7
	VBROADCASTSS gelu<>+8(SB), Y8
	VBROADCASTSS gelu<>+12(SB), Y9
	VBROADCASTSS gelu<>+16(SB), Y10
	VBROADCASTSS gelu<>+20(SB), Y11
	VBROADCASTSS gelu<>+24(SB), Y12
	VBROADCASTSS gelu<>+28(SB), Y13
	VBROADCASTSS gelu<>+32(SB), Y14
	VXORPS Y5, Y5, Y5

loop:
	VMOVUPS      (SI), Y0
	VSUBPS       Y0, Y5, Y1
	VMAXPS       Y0, Y1, Y1
	VMINPS       Y14, Y1, Y1
	VMOVAPS      Y6, Y2
	VFMADD213PS  Y7, Y1, Y2
	VFMADD213PS  Y8, Y1, Y2
	VFMADD213PS  Y9, Y1, Y2
	VFMADD213PS  Y10, Y1, Y2
	VFMADD213PS  Y11, Y1, Y2
	VFMADD213PS  Y12, Y1, Y2
	VMULPS       Y2, Y2, Y2
	VMULPS       Y2, Y2, Y2
	VMULPS       Y2, Y2, Y2
	VMULPS       Y2, Y2, Y2
	VDIVPS       Y2, Y1, Y1
	VMAXPS       Y5, Y0, Y0
	VFNMADD231PS Y13, Y1, Y0
	VMOVUPS      Y0, (SI)
	ADDQ         $32, SI
	SUBQ         $8, CX
	JNZ          loop
	VZEROUPPER
	RET

DATA softmax<>+0(SB)/4, $0.0013333558
DATA softmax<>+4(SB)/4, $0.0096181291
DATA softmax<>+8(SB)/4, $0.0555041087
DATA softmax<>+12(SB)/4, $0.2402265070
DATA softmax<>+16(SB)/4, $0.6931471806
DATA softmax<>+20(SB)/4, $1.0
DATA softmax<>+24(SB)/4, $-60.0
GLOBL softmax<>(SB), RODATA|NOPTR, $28

// 2^t is 2^n·2^f for the integer n nearest to t. Six terms of the Taylor series give 2^f, and n is added to its exponent.
// t is at least -60, because subnormal numbers are slow.
TEXT ·vectorSoftmax(SB), NOSPLIT, $0-20
	MOVQ         row+0(FP), SI
	MOVQ         count+8(FP), CX
	VBROADCASTSS log2Scale+16(FP), Y5
	VBROADCASTSS softmax<>+0(SB), Y6
	VBROADCASTSS softmax<>+4(SB), Y7
	VBROADCASTSS softmax<>+8(SB), Y8
	VBROADCASTSS softmax<>+12(SB), Y9
	VBROADCASTSS softmax<>+16(SB), Y10
	VBROADCASTSS softmax<>+20(SB), Y11
	VBROADCASTSS softmax<>+24(SB), Y12
	VMOVUPS      (SI), Y0
	XORQ         AX, AX

largest:
	VMAXPS  (SI)(AX*4), Y0, Y0
	ADDQ    $8, AX
	CMPQ    AX, CX
	JLT     largest
	REDUCE(VMAXPS)
	VMOVAPS Y0, Y4
	VXORPS  Y0, Y0, Y0
	XORQ    AX, AX

power:
	VMOVUPS     (SI)(AX*4), Y1
	VSUBPS      Y4, Y1, Y1
	VMULPS      Y5, Y1, Y1
	VMAXPS      Y12, Y1, Y1
	VCVTPS2DQ   Y1, Y3
	VCVTDQ2PS   Y3, Y2
	VSUBPS      Y2, Y1, Y1
	VMOVAPS     Y6, Y2
	VFMADD213PS Y7, Y1, Y2
	VFMADD213PS Y8, Y1, Y2
	VFMADD213PS Y9, Y1, Y2
	VFMADD213PS Y10, Y1, Y2
	VFMADD213PS Y11, Y1, Y2
	VPSLLD      $23, Y3, Y3
	VPADDD      Y3, Y2, Y2
	VMOVUPS     Y2, (SI)(AX*4)
	VADDPS      Y2, Y0, Y0
	ADDQ        $8, AX
	CMPQ        AX, CX
	JLT         power
	REDUCE(VADDPS)
	VDIVPS      Y0, Y11, Y0

scale:
	VMULPS  (SI), Y0, Y1
	VMOVUPS Y1, (SI)
	ADDQ    $32, SI
	SUBQ    $8, CX
	JNZ     scale
	VZEROUPPER
	RET
