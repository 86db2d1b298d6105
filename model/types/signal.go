package types

import (
	"slices"
	"strconv"
	"strings"
)

// linuxSignals are the names of the signals from 1 on. The command line needs them on other systems too.
const linuxSignals = "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP TTIN TTOU URG " +
	"XCPU XFSZ VTALRM PROF WINCH IO PWR SYS"

// The real-time signals, as glibc and Docker count them.
const (
	firstRealTime = 34
	lastRealTime  = 64
)

// SignalNumber returns the number of a signal as STOPSIGNAL writes it: "9", "PWR", "SIGRTMIN+3". It is 0 if there is no such signal.
func SignalNumber(text string) int {
	name := strings.TrimPrefix(strings.ToUpper(text), "SIG")
	for n := 1; n <= lastRealTime; n++ {
		forms := []string{strconv.Itoa(n)}
		if n >= firstRealTime {
			forms = append(forms, strings.TrimSuffix("RTMIN+"+strconv.Itoa(n-firstRealTime), "+0"), strings.TrimSuffix("RTMAX-"+strconv.Itoa(lastRealTime-n), "-0"))
		}
		if slices.Contains(forms, name) {
			return n
		}
	}
	return slices.Index(strings.Fields(linuxSignals), name) + 1
}
