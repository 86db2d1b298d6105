package cli

import (
	"time"

	"golang.org/x/sys/windows"
)

const (
	defaultTerminal = "xterm-256color"
	resizePoll      = 250 * time.Millisecond
)

// enableEscapes has the console obey the escape sequences for colours and bars.
func enableEscapes() (restore func()) {
	for _, console := range []windows.Handle{windows.Stdout, windows.Stderr} { // if both are consoles, they are the same
		var mode uint32
		if windows.GetConsoleMode(console, &mode) == nil {
			_ = windows.SetConsoleMode(console, mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING)
			return func() { _ = windows.SetConsoleMode(console, mode) }
		}
	}
	return func() {}
}

// resizes polls, because there is no signal.
func resizes() (changed <-chan time.Time, stop func()) {
	tick := time.NewTicker(resizePoll)
	return tick.C, tick.Stop
}
