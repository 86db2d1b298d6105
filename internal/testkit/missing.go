package testkit

import (
	"os"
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
