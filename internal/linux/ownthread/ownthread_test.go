package ownthread

import (
	"errors"
	"syscall"
	"testing"
)

func TestRunSparesTheFirstThread(t *testing.T) {
	t.Parallel()
	errOwn := errors.New("the function's own error")
	for range 200 {
		var thread int
		err := Run(func() error {
			thread = syscall.Gettid()
			return errOwn
		})
		if !errors.Is(err, errOwn) || thread == syscall.Getpid() {
			t.Fatalf("thread %d of process %d: %v", thread, syscall.Getpid(), err)
		}
	}
}
