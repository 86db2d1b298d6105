package node

import (
	"runtime/debug"
	"testing"
)

func TestVersionOf(t *testing.T) {
	t.Parallel()
	const module = "github.com/isonomia-mesh/isonomia"
	for _, tc := range []struct{ linked, path, recorded, want string }{
		{unsetVersion, module, "v0.3.0", "v0.3.0"},
		{unsetVersion, module, "(devel)", unsetVersion},
		{unsetVersion, "example.com/embeds", "v9.0.0", unsetVersion},
		{"85000fe", module, "v0.3.0", "85000fe"},
	} {
		if got := versionOf(tc.linked, debug.Module{Path: tc.path, Version: tc.recorded}); got != tc.want {
			t.Errorf("%+v: %q", tc, got)
		}
	}
}
