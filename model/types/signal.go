package types

import (
	"slices"
	"strconv"
	"strings"
)

// linuxSignalNames lists the Linux signals in order, starting with number 1. The CLI needs them on other operating systems too.
const linuxSignalNames = "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP TTIN TTOU URG " +
	"XCPU XFSZ VTALRM PROF WINCH IO PWR SYS"

// The range of real-time signal numbers, as in glibc and Docker.
const (
	firstRealTimeSignal = 34
	lastRealTimeSignal  = 64
)

// SignalNumber returns the number of a signal as STOPSIGNAL writes it: "9", "PWR", "SIGRTMIN+3". It is 0 if there is no such signal.
func SignalNumber(text string) int {
	name := strings.TrimPrefix(strings.ToUpper(text), "SIG")
	for n := 1; n <= lastRealTimeSignal; n++ {
		forms := []string{strconv.Itoa(n)}
		if n >= firstRealTimeSignal {
			forms = append(forms, strings.TrimSuffix("RTMIN+"+strconv.Itoa(n-firstRealTimeSignal), "+0"), strings.TrimSuffix("RTMAX-"+strconv.Itoa(lastRealTimeSignal-n), "-0"))
		}
		if slices.Contains(forms, name) {
			return n
		}
	}
	return slices.Index(strings.Fields(linuxSignalNames), name) + 1
}
