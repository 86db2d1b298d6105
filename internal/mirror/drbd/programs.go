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

// rootVariable names a directory that has a stand-in for DRBD, for tests on a kernel without it. DRBD's programs and its
// files in /proc, /dev and /run are then below that directory.
const rootVariable = "ISONOMIA_TEST_DRBD_ROOT"

const procFile = "/proc/drbd"

func isFake() bool { return os.Getenv(rootVariable) != "" }

func rooted(path string) string { return os.Getenv(rootVariable) + path }

func searchPath() string {
	return rooted("/usr/sbin") + ":" + os.Getenv("PATH") + ":/usr/sbin:/sbin:/usr/bin:/bin"
}

func lookPath(program string) (string, error) {
	for _, dir := range filepath.SplitList(searchPath()) {
		if path, err := exec.LookPath(filepath.Join(dir, program)); err == nil && filepath.IsAbs(path) {
			return path, nil
		}
	}
	return "", fmt.Errorf("%s: %w", program, exec.ErrNotFound)
}

func run(ctx context.Context, program string, args ...string) error {
	return runHolding(ctx, nil, program, args...)
}

// runHolding runs a program that keeps files open, even if this process dies. The error has its output.
func runHolding(ctx context.Context, files []*os.File, program string, args ...string) error {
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
	return await(ctx, func() error {
		if err := cmd.Wait(); err != nil {
			return fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, strings.Join(strings.Fields(output.String()), " "))
		}
		return nil
	})
}

// await leaves f behind when ctx ends: no signal ends a wait for a disk.
func await(ctx context.Context, f func() error) error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func drbdsetup(ctx context.Context, args ...string) error { return run(ctx, "drbdsetup", args...) }

// inOrder runs drbdsetup once the one before it has ended. Otherwise the child of a dead agent could turn fencing off
// after the next agent has turned it on.
func (s slot) inOrder(ctx context.Context, args ...string) error {
	lock, err := os.Open(s.dir())
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := persist(ctx, func() error { return unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB) }); err != nil {
		return fmt.Errorf("cannot configure DRBD resource %s, because an earlier drbdsetup command is still running and holds the lock (%w)", s.resource(), err)
	}
	return runHolding(ctx, []*os.File{lock}, "drbdsetup", args...)
}

func (s slot) drbdmeta(ctx context.Context, loop *os.File, command ...string) error {
	args := append([]string{"--force", s.minor(), "v08", loop.Name(), "flex-external"}, command...)
	return runHolding(ctx, []*os.File{loop}, "drbdmeta", args...)
}
