package client

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/cli/source"
	"github.com/isonomia-mesh/isonomia/internal/ignore"
	"github.com/isonomia-mesh/isonomia/model/config"
)

// ignoreRules reads the ignore files of the packages that are directories, and returns their rules by path. The warnings
// are about files that are sent, or left out, probably against the operator's wish.
func ignoreRules(dir string, m *config.Model) (rules map[string]ignore.Rules, warnings []string, err error) {
	rules, warnings = map[string]ignore.Rules{}, misnamed(dir)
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

// misnamed warns of files in dir that would be part of the model but for capitals, or for the .txt that Notepad adds.
func misnamed(dir string) (warnings []string) {
	isRead := func(name string) bool {
		return !strings.HasPrefix(name, ".") && (config.IsModelFile(name) || config.IsAutoVarsFile(name)) || name == ignore.File
	}
	entries, _ := os.ReadDir(dir) // the model was just read from it
	for _, e := range entries {
		if meant := strings.TrimSuffix(strings.ToLower(e.Name()), ".txt"); isRead(meant) && !isRead(e.Name()) {
			warnings = append(warnings, fmt.Sprintf("%s is not read as part of the model. If it should be, rename it to %s", filepath.Join(dir, e.Name()), meant))
		}
	}
	return warnings
}
