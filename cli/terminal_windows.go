package cli

import (
	"time"

	"golang.org/x/sys/windows"
)

const (
	defaultTerminal = "xterm-256color"
	resizePoll      = 250 * time.Millisecond
)

// enableEscapes makes the Windows console interpret the escape sequences for colours and progress bars.
func enableEscapes() (restore func()) {
	for _, console := range []windows.Handle{windows.Stdout, windows.Stderr} { // if both streams are consoles, they are the same console, so one is enough
		var mode uint32
		if windows.GetConsoleMode(console, &mode) == nil {
			_ = windows.SetConsoleMode(console, mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING)
			return func() { _ = windows.SetConsoleMode(console, mode) }
		}
	}
	return func() {}
}

// resizes returns a ticker for checking the terminal's size, because Windows has no resize signal.
func resizes() (changed <-chan time.Time, stop func()) {
	tick := time.NewTicker(resizePoll)
	return tick.C, tick.Stop
}
