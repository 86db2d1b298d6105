package types

import "testing"

func TestSignalNumber(t *testing.T) {
	for text, want := range map[string]int{"SIGTERM": 15, "pwr": 30, "9": 9, "SIGRTMIN": 34, "SIGRTMIN+3": 37, "RTMAX-10": 54, "": 0, "65": 0, "SIGRTMIN+31": 0} {
		if got := SignalNumber(text); got != want {
			t.Errorf("%q is %d, want %d", text, got, want)
		}
	}
}
