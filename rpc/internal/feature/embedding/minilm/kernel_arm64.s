//go:build !purego

#include "textflag.h"

#define BEGIN(a, b, c, d) VLD1 (R8), [a.S4, b.S4, c.S4, d.S4]
#define ADD4(at, a, b, c, d) VLD1R.P 4(at), [V28.S4]; \
	VFMLA V24.S4, V28.S4, a.S4; VFMLA V25.S4, V28.S4, b.S4; VFMLA V26.S4, V28.S4, c.S4; VFMLA V27.S4, V28.S4, d.S4
#define STORE(a, b, c, d) VST1 [a.S4, b.S4, c.S4, d.S4], (R9); ADD R10<<2, R9, R9

// V0 to V23 hold the tile, four for each row. V24 to V27 hold a row of the panel. R0 to R5 point into the input's rows.
TEXT ·vectorKernel(SB), NOSPLIT, $0-56
	MOVD in+0(FP), R0
	MOVD stride+8(FP), R11
	MOVD panel+16(FP), R6
	MOVD depth+24(FP), R7
	MOVD bias+32(FP), R8
	MOVD out+40(FP), R9
	MOVD outStride+48(FP), R10
	ADD  R11<<2, R0, R1
	ADD  R11<<2, R1, R2
	ADD  R11<<2, R2, R3
	ADD  R11<<2, R3, R4
	ADD  R11<<2, R4, R5
	BEGIN(V0, V1, V2, V3)
	BEGIN(V4, V5, V6, V7)
	BEGIN(V8, V9, V10, V11)
	BEGIN(V12, V13, V14, V15)
	BEGIN(V16, V17, V18, V19)
	BEGIN(V20, V21, V22, V23)

loop:
	VLD1.P 64(R6), [V24.S4, V25.S4, V26.S4, V27.S4]
	ADD4(R0, V0, V1, V2, V3)
	ADD4(R1, V4, V5, V6, V7)
	ADD4(R2, V8, V9, V10, V11)
	ADD4(R3, V12, V13, V14, V15)
	ADD4(R4, V16, V17, V18, V19)
	ADD4(R5, V20, V21, V22, V23)
	SUBS $1, R7, R7
	BNE  loop
	STORE(V0, V1, V2, V3)
	STORE(V4, V5, V6, V7)
	STORE(V8, V9, V10, V11)
	STORE(V12, V13, V14, V15)
	STORE(V16, V17, V18, V19)
	STORE(V20, V21, V22, V23)
	RET
