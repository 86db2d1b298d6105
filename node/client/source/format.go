package source

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Format formats the *.hcl files in dir, and returns the paths of those that change. With check it writes nothing. A syntax error stops it.
func Format(dir string, check bool) (changed []string, err error) {
	names, err := filepath.Glob(filepath.Join(escapeGlob(dir), "*.hcl"))
	if err != nil {
		return nil, err
	}
	for _, path := range names {
		info, err := os.Stat(path)
		if err != nil || !info.Mode().IsRegular() || strings.HasPrefix(filepath.Base(path), ".") {
			continue
		}
		if info.Size() > 4*config.MaxSourceBytes { // UTF-16 and CRLF may each double the size
			return changed, Invalid(path, "%q is larger than %s", path, mebibytes(config.MaxSourceBytes))
		}
		raw, err := os.ReadFile(path)
		var text []byte
		if err == nil {
			text, err = textfile.Decode(raw)
		}
		if err != nil {
			return changed, Invalid(path, "read %q: %v", path, err)
		}
		if diags := config.CheckSyntax(state.Source{Files: map[string][]byte{path: text}}, path); diags.HasErrors() {
			return changed, Invalid(path, "%v", diags)
		}
		aligned := config.Format(text)
		if bytes.Equal(aligned, text) {
			continue
		}
		if bytes.Contains(raw, []byte("\r\n")) { // or every line would show as changed
			aligned = bytes.ReplaceAll(aligned, []byte("\n"), []byte("\r\n"))
		}
		if !check {
			if err := durable.WriteFile(path, aligned, info.Mode().Perm()); err != nil {
				return changed, err
			}
		}
		changed = append(changed, path)
	}
	return changed, nil
}

// escapeGlob escapes the glob metacharacters in path.
func escapeGlob(path string) string {
	return strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`).Replace(path)
}
