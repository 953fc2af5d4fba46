#include "textflag.h"

// FOLD moves the four lanes of acc on by foldBytes, and adds the 64 bytes that lie there.
#define FOLD(acc, tmp, off) \
	PREFETCHT0 (2048+off)(SI)       \
	VPCLMULQDQ $0x00, Z4, acc, tmp  \
	VPCLMULQDQ $0x11, Z4, acc, acc  \
	VPTERNLOGD $0x96, off(SI), tmp, acc

// func fold(state uint32, b []byte) uint32
TEXT ·fold(SB), NOSPLIT, $256-36
	MOVL state+0(FP), AX
	MOVQ b_base+8(FP), SI
	MOVQ b_len+16(FP), CX

	// Each lane of Z4 has x^(2048+31) for the first half of a lane and x^(2048-33) for the second, modulo the polynomial.
	MOVL       $0xdcb17aa4, BX
	MOVL       $0xb9e02b86, DX
	VMOVQ      BX, X4
	VPINSRQ    $1, DX, X4, X4
	VSHUFI64X2 $0, Z4, Z4, Z4

	VMOVD     AX, X0
	VPXORQ    (SI), Z0, Z0
	VMOVDQU64 64(SI), Z1
	VMOVDQU64 128(SI), Z2
	VMOVDQU64 192(SI), Z3

next:
	ADDQ $256, SI
	SUBQ $256, CX
	JZ   folded
	FOLD(Z0, Z5, 0)
	FOLD(Z1, Z6, 64)
	FOLD(Z2, Z7, 128)
	FOLD(Z3, Z8, 192)
	JMP  next

folded:
	// These 256 bytes leave the same remainder as all of b.
	VMOVDQU64 Z0, (SP)
	VMOVDQU64 Z1, 64(SP)
	VMOVDQU64 Z2, 128(SP)
	VMOVDQU64 Z3, 192(SP)
	VZEROUPPER
	XORL      AX, AX

divide:
	CRC32Q (SP)(CX*1), AX
	ADDQ   $8, CX
	CMPQ   CX, $256
	JB     divide
	MOVL   AX, ret+32(FP)
	RET
