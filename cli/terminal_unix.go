//go:build unix

package cli

import (
	"os"
	"os/signal"
	"syscall"
)

// defaultTerminal is the terminal's type if $TERM is not set.
const defaultTerminal = ""

// enableEscapes has nothing to do: these terminals always obey escape sequences.
func enableEscapes() (restore func()) { return func() {} }

// resizes tells when the terminal's size may have changed.
func resizes() (changed <-chan os.Signal, stop func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGWINCH)
	return signals, func() { signal.Stop(signals) }
}
