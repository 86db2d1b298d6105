package cli

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/cli/internal/ignore"
	"github.com/isonomia-mesh/isonomia/cli/source"
	"github.com/isonomia-mesh/isonomia/model/config"
)

// ignoreRules reads the ignore files of the packages that are directories, and returns their rules by path. The warnings
// are about files that should probably stay on this machine.
func ignoreRules(dir string, m *config.Model) (rules map[string]ignore.Rules, warnings []string, err error) {
	rules = map[string]ignore.Rules{}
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
