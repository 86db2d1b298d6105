#include "textflag.h"

// func intercept()
TEXT ·intercept(SB), NOSPLIT, $0-0
	MOVQ  runtime·vdsoClockgettimeSym(SB), AX
	TESTQ AX, AX
	JZ    done
	MOVQ  AX, ·vdsoGettime(SB)
	LEAQ  gettime<>(SB), AX
	MOVQ  AX, runtime·vdsoClockgettimeSym(SB)

done:
	RET

// gettime is called as in C, with the clock in DI and the timespec in SI.
TEXT gettime<>(SB), NOSPLIT|NOFRAME, $0
	PUSHQ DI
	PUSHQ SI
	PUSHQ SI // aligns the stack
	MOVQ  ·vdsoGettime(SB), AX
	CALL  AX
	POPQ  SI
	POPQ  SI
	POPQ  DI
	LEAQ  ·leads(SB), CX
	MOVQ  (CX)(DI*8), CX
	TESTQ CX, CX
	JZ    done
	MOVQ  (CX), CX
	ADDQ  CX, (SI)

done:
	RET
