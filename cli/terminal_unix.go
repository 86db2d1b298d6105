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

// resizes returns a channel that receives a value whenever the terminal's size may have changed.
func resizes() (changed <-chan os.Signal, stop func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGWINCH)
	return signals, func() { signal.Stop(signals) }
}
