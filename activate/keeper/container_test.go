package keeper

import (
	"strings"
	"testing"
)

func TestContainerWithSecretsDumpsNoCore(t *testing.T) {
	t.Parallel()
	s := Spec{User: &User{}, Container: &Container{}}
	s.Launch.Container.Ulimits = "core -1 -1"
	for noCore, want := range map[bool]string{true: "core 1 1", false: "core -1 -1"} {
		s.Limits.NoCore = noCore
		if counts, _, _ := strings.Cut(s.containerConfig().Options.Ulimits, "\n"); counts != want {
			t.Errorf("%q, want %q", counts, want)
		}
	}
}

func TestOperationsOfThePreviousAgentAreUnderstood(t *testing.T) {
	t.Parallel()
	const spec = `{"id": "a", "argv": ["/bin/true"], "dir": "/", "log_dir": "/l", "log_name": "a"}`
	for _, op := range []string{opStart, opArm} {
		for _, suffix := range []string{"", "_in", "_nix", "_container", "_container_access"} {
			if req, err := parseRequest([]byte(`{"op": "` + op + suffix + `", "spec": ` + spec + `}`)); err != nil || req.Op != op {
				t.Errorf("%s%s is read as %q: %v", op, suffix, req.Op, err)
			}
		}
	}
}
