package build

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/snapshotstore/treetest"
)

func TestMissingToolIsReadFromRealFailures(t *testing.T) {
	t.Parallel()
	b := newBuilder(t, testkit.OpenDir(t))
	src := treetest.Put(t, b.cfg.Store, map[string]string{"script": "#!/usr/bin/env absent\n"})
	for script, want := range map[string]string{"optional || absent": "absent", "exec absent": "absent", "bash -c absent": "absent", "./script": "absent",
		"./absent": "", "cat absent": "", "echo module: left-pad: not found; false": ""} {
		message := fails(t, b, sh(src, script))
		if got, _ := missingToolFromOutput(message); got.name != want {
			t.Errorf("got %q, want %q, from %s", got.name, want, message)
		}
	}
}
