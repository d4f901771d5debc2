//go:build !purego

#include "textflag.h"

#define BEGIN(low, high) VMOVUPS (DX), low; VMOVUPS 32(DX), high
#define ADD(at, low, high) VBROADCASTSS at, Y14; VFMADD231PS Y12, Y14, low; VFMADD231PS Y13, Y14, high
#define STORE(low, high) VMOVUPS low, (DI); VMOVUPS high, 32(DI); LEAQ (DI)(R9*4), DI

// Y0 to Y11 hold the tile, two for each row. Y12 and Y13 hold a row of the panel. AX and BX point into the input's rows
// 0 and 3.
TEXT ·vectorKernel(SB), NOSPLIT, $0-56
	MOVQ in+0(FP), AX
	MOVQ stride+8(FP), R8
	MOVQ panel+16(FP), SI
	MOVQ depth+24(FP), CX
	MOVQ bias+32(FP), DX
	MOVQ out+40(FP), DI
	MOVQ outStride+48(FP), R9
	LEAQ (R8)(R8*2), BX
	LEAQ (AX)(BX*4), BX
	BEGIN(Y0, Y1)
	BEGIN(Y2, Y3)
	BEGIN(Y4, Y5)
	BEGIN(Y6, Y7)
	BEGIN(Y8, Y9)
	BEGIN(Y10, Y11)

loop:
	VMOVUPS (SI), Y12
	VMOVUPS 32(SI), Y13
	PREFETCHT0 1024(SI)
	ADD((AX), Y0, Y1)
	ADD((AX)(R8*4), Y2, Y3)
	ADD((AX)(R8*8), Y4, Y5)
	ADD((BX), Y6, Y7)
	ADD((BX)(R8*4), Y8, Y9)
	ADD((BX)(R8*8), Y10, Y11)
	ADDQ $4, AX
	ADDQ $4, BX
	ADDQ $64, SI
	DECQ CX
	JNZ  loop
	STORE(Y0, Y1)
	STORE(Y2, Y3)
	STORE(Y4, Y5)
	STORE(Y6, Y7)
	STORE(Y8, Y9)
	STORE(Y10, Y11)
	VZEROUPPER
	RET
