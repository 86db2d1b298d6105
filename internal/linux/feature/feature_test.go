package feature

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"testing/synctest"
)

func TestOnlyLastingErrorsAreLacks(t *testing.T) {
	shell := func(script string) error { return fmt.Errorf("probe: %w", exec.Command("/bin/sh", "-c", script).Run()) }
	for _, c := range []struct {
		err    error
		isLack bool
	}{
		{nil, false},
		{&os.PathError{Op: "write", Path: "note", Err: syscall.ENOSPC}, false},
		{os.NewSyscallError("bpf", syscall.ENOMEM), false},
		{syscall.EMFILE, false},
		{shell("kill -9 $$"), false},
		{shell(fmt.Sprint("exit ", ExitTransient)), false},
		{shell("exit 1"), true},
		{os.NewSyscallError("bpf", syscall.EPERM), true},
		{syscall.EROFS, true}, // as the cgroups are in a container
		{errors.New("no cgroup v2 file system is mounted"), true},
	} {
		if IsLack(c.err) != c.isLack {
			t.Errorf("IsLack(%v) = %v", c.err, !c.isLack)
		}
	}
}

func TestOnceForgetsTransientErrors(t *testing.T) {
	for _, last := range []error{nil, syscall.EPERM} {
		results := []error{syscall.ENOSPC, syscall.EAGAIN, last, syscall.EINVAL}
		calls := 0
		test := Once(func() error { calls++; return results[calls-1] })
		for i, want := range []error{syscall.ENOSPC, syscall.EAGAIN, last, last} {
			if got := test(); !errors.Is(got, want) {
				t.Errorf("call %d returns %v, not %v", i+1, got, want)
			}
		}
	}
}

func TestRetryEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		err := Retry(func() error {
			if calls++; calls < 3 {
				return syscall.ENOMEM
			}
			return syscall.EPERM
		})
		if !errors.Is(err, syscall.EPERM) || calls != 3 {
			t.Errorf("%v after %d calls", err, calls)
		}
		if err := Retry(func() error { return syscall.ENOMEM }); !errors.Is(err, syscall.ENOMEM) {
			t.Error(err)
		}
	})
}

func TestLackOfBPFMustRepeat(t *testing.T) {
	results := []error{errors.New("not supported"), nil}
	if err := WithBPF(func() (err error) { err, results = results[0], results[1:]; return err }); err != nil {
		t.Error(err)
	}
	if err := WithBPF(func() error { return syscall.EPERM }); !IsLack(err) {
		t.Error(err)
	}
}
