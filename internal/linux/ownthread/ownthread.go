// Package ownthread runs code that changes its OS thread permanently, such as by entering a namespace.
package ownthread

import (
	"runtime"
	"syscall"
)

// Run calls f on a thread that ends afterwards, so f's changes to the thread reach only f's children. It never uses the
// first thread: Go does not end that one, and it represents the whole process in /proc/self.
func Run(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		if syscall.Gettid() != syscall.Getpid() {
			done <- f()
			return // the goroutine does not call UnlockOSThread, so Go terminates the thread when it returns
		}
		defer runtime.UnlockOSThread()
		done <- Run(f)
	}()
	return <-done
}
