package uml

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// paddedPtraceSource lets Debian 12's kernel boot on processors with AMX. It restores a program's registers from a buffer of a fixed size, which is too
// small for those, and the host accepts only the full size. No guest program may use AMX, so zeros can stand for the rest.
const paddedPtraceSource = `#include <elf.h>
#include <linux/ptrace.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static char registers[1 << 16]; // the kernel has one thread that traces, and small stacks

long ptrace(int request, int pid, void *address, void *data) {
	struct iovec padded = {registers, sizeof registers};
	long word;
	if (request == PTRACE_SETREGSET && (long)address == NT_X86_XSTATE) {
		memcpy(registers, ((struct iovec *)data)->iov_base, ((struct iovec *)data)->iov_len);
		data = &padded;
	}
	if (request >= PTRACE_PEEKTEXT && request <= PTRACE_PEEKUSR)
		return syscall(SYS_ptrace, request, pid, address, &word) < 0 ? -1 : word;
	return syscall(SYS_ptrace, request, pid, address, data);
}
`

// buildPaddedPtrace returns the path of a library for LD_PRELOAD.
func buildPaddedPtrace(t testing.TB, dir string) string {
	t.Helper()
	testkit.NeedPrograms(t, "gcc")
	library := filepath.Join(dir, "ptrace.so")
	cmd := exec.CommandContext(t.Context(), "gcc", "-O2", "-shared", "-fPIC", "-Wl,-z,now", "-o", library, "-x", "c", "-") //nolint:gosec // a path of the test
	cmd.Stdin = strings.NewReader(paddedPtraceSource)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("gcc: %v: %s", err, out)
	}
	return library
}
