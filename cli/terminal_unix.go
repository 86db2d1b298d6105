//go:build unix

package cli

import (
	"os"
	"os/signal"
	"syscall"
)

// defaultTerminal is the terminal's type if $TERM is not set.
const defaultTerminal = ""

// enableEscapes does nothing on Unix, where terminals always interpret escape sequences.
func enableEscapes() (restore func()) { return func() {} }

func resizes() (changed <-chan os.Signal, stop func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGWINCH)
	return signals, func() { signal.Stop(signals) }
}
