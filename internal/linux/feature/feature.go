// Package feature tells what a machine lacks from what fails for the moment.
//
// A test of the kernel also fails while the machine is out of disk space, memory, processes or descriptors. Such a failure is never remembered, and
// never selects a fallback: the caller goes on as if the feature were there, so that the real operation fails too and is retried. Otherwise one bad
// second would leave services without their isolation, and ports open, until the next reboot.
package feature

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// ExitTransient is the exit status of a helper process that has met a transient error. It is EX_TEMPFAIL of sysexits.h.
const ExitTransient = 75

// ErrTransient marks an error as transient whose cause is known only as text.
var ErrTransient = errors.New("the machine is short of a resource at the moment")

var transientErrors = []error{
	ErrTransient, context.Canceled, context.DeadlineExceeded, os.ErrDeadlineExceeded,
	syscall.ENOSPC, syscall.EDQUOT, syscall.EIO, syscall.ENOMEM, syscall.ENOBUFS, syscall.EAGAIN, syscall.EMFILE, syscall.ENFILE, syscall.EINTR,
}

// IsTransient reports whether err comes from a machine that is exhausted or overloaded, so that the same call may succeed later.
func IsTransient(err error) bool {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		status, _ := exit.Sys().(syscall.WaitStatus)
		return status.ExitStatus() == ExitTransient || status.Signal() == syscall.SIGKILL // the signal of the OOM killer
	}
	return slices.ContainsFunc(transientErrors, func(transient error) bool { return errors.Is(err, transient) })
}

// IsLack reports whether the result of a test proves that the machine lacks the feature.
func IsLack(err error) bool { return err != nil && !IsTransient(err) }

// OnceValue is like sync.OnceValues, but calls find again after a transient error.
func OnceValue[T any](find func() (T, error)) func() (T, error) {
	type result struct {
		value T
		err   error
	}
	var finding sync.Mutex
	var known atomic.Pointer[result]
	return func() (T, error) {
		r := known.Load()
		if r != nil {
			return r.value, r.err
		}
		finding.Lock()
		defer finding.Unlock()
		if r = known.Load(); r != nil {
			return r.value, r.err
		}
		value, err := find()
		if !IsTransient(err) {
			known.Store(&result{value, err})
		}
		return value, err
	}
}

// Once is OnceValue for a test that has no result but its error.
func Once(test func() error) func() error {
	once := OnceValue(func() (struct{}, error) { return struct{}{}, test() })
	return func() error {
		_, err := once()
		return err
	}
}

const (
	firstRetryPause = 10 * time.Millisecond
	lastRetryPause  = 3 * time.Second
)

// Retry repeats a step for about five seconds while it fails with a transient error. It is for steps that have no later chance.
func Retry(step func() error) error {
	err := step()
	for pause := firstRetryPause; pause < lastRetryPause && IsTransient(err); pause *= 2 {
		time.Sleep(pause)
		err = step()
	}
	return err
}

// NamespaceError corrects an error from creating namespaces: the kernel reports ENOSPC also if the administrator has disabled them, which is a lack.
func NamespaceError(err error) error {
	if !errors.Is(err, syscall.ENOSPC) {
		return err
	}
	for _, kind := range []string{"user", "mnt", "net", "pid", "ipc", "uts"} {
		setting := "max_" + kind + "_namespaces"
		if most, _ := os.ReadFile("/proc/sys/user/" + setting); string(bytes.TrimSpace(most)) == "0" {
			return fmt.Errorf("namespaces are disabled (sysctl user.%s)", setting)
		}
	}
	return err
}
