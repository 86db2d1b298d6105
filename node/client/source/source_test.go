package source

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/config"
)

var writeFiles = testkit.WriteFiles

func TestReadSource(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"services.hcl": "a", "more.hcl.json": "{}", "README.md": "x", ".hidden.hcl": "x", "sub/other.hcl": "x"})
	src, err := Read(dir)
	if err != nil || len(src.Files) != 2 || string(src.Files["services.hcl"]) != "a" {
		t.Errorf("got %v, %v", src.Files, err)
	}
	if err := os.Mkdir(filepath.Join(dir, "dir.hcl"), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(dir); err == nil || !strings.Contains(err.Error(), "not a regular file") {
		t.Errorf("a directory named like a file: %v", err)
	}
	if _, err := Read(t.TempDir()); err == nil || !strings.Contains(err.Error(), "no *.hcl") {
		t.Errorf("an empty directory: %v", err)
	}
	large := t.TempDir()
	writeFiles(t, large, map[string]string{"a.hcl": strings.Repeat("#", config.MaxSourceBytes-10), "b.hcl": strings.Repeat("#", 11)})
	if _, err := Read(large); err == nil || !strings.Contains(err.Error(), "larger than") {
		t.Errorf("too large: %v", err)
	}
}
