package client

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/node/client/ignore"
	"github.com/isonomia-mesh/isonomia/node/client/source"
)

// loadIgnoreRules reads the ignore file of each package that is a directory, and returns the rules by path. The warnings are about files that would
// probably be uploaded or omitted by mistake.
func loadIgnoreRules(dir string, m *config.Model) (rules map[string]ignore.Rules, warnings []string, err error) {
	rules, warnings = map[string]ignore.Rules{}, misnamedFileWarnings(dir)
	for _, svc := range m.Services {
		for _, pkg := range svc.Packages {
			path := filepath.Join(dir, filepath.FromSlash(pkg.Location))
			if _, seen := rules[path]; seen || pkg.Image || pkg.Remote() {
				continue
			}
			if info, err := os.Stat(path); err != nil || !info.IsDir() {
				continue
			}
			if rules[path], err = ignore.Load(path); err != nil {
				return nil, nil, source.Invalid(filepath.Join(path, ignore.File), "package of service %q: %v", svc.Name, err)
			}
			if w := rules[path].Warning(path); w != "" {
				warnings = append(warnings, w)
			}
		}
	}
	beside := filepath.Join(dir, ignore.File)
	if _, err := os.Stat(beside); err == nil && rules[filepath.Clean(dir)] == nil {
		warnings = append(warnings, fmt.Sprintf(`%s has no effect, because no service has package = ".". Move it into the directory of the package`, beside))
	}
	return rules, warnings, nil
}

// misnamedFileWarnings warns about files in dir that would be part of the model, except for upper-case letters or the .txt that Notepad adds.
func misnamedFileWarnings(dir string) (warnings []string) {
	isRead := func(name string) bool {
		return !strings.HasPrefix(name, ".") && (config.IsModelFile(name) || config.IsAutoVarsFile(name)) || name == ignore.File
	}
	entries, _ := os.ReadDir(dir) // ignore errors, because the model was just read from this directory
	for _, e := range entries {
		if meant := strings.TrimSuffix(strings.ToLower(e.Name()), ".txt"); isRead(meant) && !isRead(e.Name()) {
			warnings = append(warnings, fmt.Sprintf("%s is not read as part of the model. If it should be, rename it to %s", filepath.Join(dir, e.Name()), meant))
		}
	}
	return warnings
}
