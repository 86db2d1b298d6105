package testkit

import (
	"os"
	"os/exec"
	"testing"
)

// Missing ends a test for which this machine lacks a program or a privilege. On CI the test fails, so that a run that
// tested less is not green. Elsewhere it is skipped.
func Missing(t testing.TB, format string, args ...any) {
	t.Helper()
	if os.Getenv("CI") == "true" {
		t.Fatalf(format, args...)
	}
	t.Skipf(format, args...)
}

// NeedPrograms skips the test (or fails it, on CI) unless all the programs are installed.
func NeedPrograms(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			Missing(t, "needs the program %s", name)
		}
	}
}
