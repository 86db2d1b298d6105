package release

import (
	"strings"
	"testing"
)

//ci:releases
func TestReleasesUseTheApprovedRaft_Long(t *testing.T) {
	for _, r := range All() {
		modules, err := runCommand(r.Source(t), "go", "list", "-deps", "-f", "{{.Module}}", "./...")
		if err != nil || !strings.Contains(modules, "github.com/hashicorp/raft v1.7.3\n") {
			t.Errorf("%s does not load with raft v1.7.3: %v", r, err)
		}
	}
}
