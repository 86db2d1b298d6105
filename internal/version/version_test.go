package version

import (
	"runtime/debug"
	"testing"
)

func TestVersionOf(t *testing.T) {
	t.Parallel()
	const module = "github.com/isonomia-mesh/isonomia"
	for _, tc := range []struct{ linked, path, recorded, want string }{
		{Unset, module, "v0.3.0", "v0.3.0"},
		{Unset, module, "(devel)", Unset},
		{Unset, "example.com/embeds", "v9.0.0", Unset},
		{"85000fe", module, "v0.3.0", "85000fe"},
	} {
		if got := versionOf(tc.linked, debug.Module{Path: tc.path, Version: tc.recorded}); got != tc.want {
			t.Errorf("%+v: %q", tc, got)
		}
	}
}
