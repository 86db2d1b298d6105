package process

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/model/storepath"
)

// nixClosureDirs returns the directories that an instance sees at /nix/store.
func nixClosureDirs(in activate.Instance) []string {
	if !in.Spec.Launch.Nix {
		return nil
	}
	return confine.Closures(append(slices.Collect(maps.Values(in.Uses)), in.Package)...)
}

// hostPathInClosure maps a /nix/store path, as the instance sees it, to the path at which the agent finds the file.
func hostPathInClosure(in activate.Instance, path string) string {
	if rest, ok := strings.CutPrefix(path, storepath.Dir+"/"); ok {
		for _, dir := range nixClosureDirs(in) {
			if _, err := os.Lstat(filepath.Join(dir, rest)); err == nil {
				return filepath.Join(dir, rest)
			}
		}
	}
	return path
}

// resolveCommandInNixClosures is resolveFilled for an instance whose command or PATH may name store paths.
func resolveCommandInNixClosures(in activate.Instance, argv, env []string) ([]string, error) {
	dirs := filepath.SplitList(lookup(env, "PATH"))
	for i, dir := range dirs {
		dirs[i] = hostPathInClosure(in, dir)
	}
	if len(argv) > 0 {
		argv = append([]string{hostPathInClosure(in, argv[0])}, argv[1:]...)
	}
	argv, err := resolveFilled(in, argv, []string{"PATH=" + strings.Join(dirs, ":")})
	if err != nil {
		return nil, err
	}
	if _, rest, ok := strings.Cut(argv[0], "/"+storepath.InPackage+"/"); ok {
		argv[0] = filepath.Join(storepath.Dir, rest)
	}
	return argv, nil
}
