package drbd

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// fakeRootEnvVar names a directory with a fake DRBD, for tests on a kernel without DRBD. DRBD's programs and its files in /proc, /dev and /run are
// then looked up below that directory.
const fakeRootEnvVar = "ISONOMIA_TEST_DRBD_ROOT"

const procDRBDPath = "/proc/drbd"

func usesFakeDRBD() bool { return os.Getenv(fakeRootEnvVar) != "" }

func underFakeRoot(path string) string { return os.Getenv(fakeRootEnvVar) + path }

func searchPath() string {
	return underFakeRoot("/usr/sbin") + ":" + os.Getenv("PATH") + ":/usr/sbin:/sbin:/usr/bin:/bin"
}

func lookPath(program string) (string, error) {
	for _, dir := range filepath.SplitList(searchPath()) {
		if path, err := exec.LookPath(filepath.Join(dir, program)); err == nil && filepath.IsAbs(path) {
			return path, nil
		}
	}
	return "", fmt.Errorf("%s: %w", program, exec.ErrNotFound)
}

func runProgram(ctx context.Context, program string, args ...string) error {
	return runProgramWithFiles(ctx, nil, program, args...)
}

// runProgramWithFiles runs a program that inherits the files, so they stay open even if this process dies. An error includes the program's output.
func runProgramWithFiles(ctx context.Context, files []*os.File, program string, args ...string) error {
	path, err := lookPath(program)
	if err != nil {
		return err
	}
	var output bytes.Buffer
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env = append(os.Environ(), "LC_ALL=C", "PATH="+searchPath())
	cmd.ExtraFiles = files
	cmd.Stdout = &output
	cmd.Stderr = &output
	if err := cmd.Start(); err != nil {
		return err
	}
	return runUntilCanceled(ctx, func() error {
		if err := cmd.Wait(); err != nil {
			return fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, strings.Join(strings.Fields(output.String()), " "))
		}
		return nil
	})
}

// runUntilCanceled runs f, but returns when ctx ends and leaves f running, because no signal can interrupt a wait for a disk.
func runUntilCanceled(ctx context.Context, f func() error) error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func runDrbdsetup(ctx context.Context, args ...string) error {
	return runProgram(ctx, "drbdsetup", args...)
}

// runDrbdsetupUnderLock runs drbdsetup under a file lock, so that a dead agent's child cannot turn fencing off after a new agent has turned it on.
func (s deviceSlot) runDrbdsetupUnderLock(ctx context.Context, args ...string) error {
	lock, err := os.Open(s.runtimeDir())
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := retryWhileBusy(ctx, func() error { return unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB) }); err != nil {
		return fmt.Errorf("cannot configure DRBD resource %s, because an earlier drbdsetup command is still running and holds the lock (%w)", s.resourceName(), err)
	}
	return runProgramWithFiles(ctx, []*os.File{lock}, "drbdsetup", args...)
}

func (s deviceSlot) runDrbdmeta(ctx context.Context, loop *os.File, command ...string) error {
	args := append([]string{"--force", s.minorNumber(), "v08", loop.Name(), "flex-external"}, command...)
	return runProgramWithFiles(ctx, []*os.File{loop}, "drbdmeta", args...)
}
