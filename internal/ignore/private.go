package ignore

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

const maxNamed = 5 // paths in one warning

// isPrivate reports whether a file of this name usually holds passwords or a repository's history.
func isPrivate(name string) bool {
	isExample := slices.Contains([]string{".example", ".sample", ".template", ".dist", ".tmpl"}, path.Ext(name))
	return name == ".git" || name == ".env" || strings.HasPrefix(name, ".env.") && !isExample
}

// Warning names the private files that the package in dir would take to the nodes, and what to write. It is "" if there are none.
func (rules Rules) Warning(dir string) string {
	var paths, lines []string
	_ = fs.WalkDir(os.DirFS(dir), ".", func(rel string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || rel == ".": // sending the package reports errors
			return nil
		case rules.Skips(rel, d.IsDir()):
		case !isPrivate(d.Name()):
			return nil
		case !rules.wants(rel, d.IsDir()):
			paths, lines = append(paths, rel), append(lines, d.Name())
		}
		if d.IsDir() {
			return fs.SkipDir
		}
		return nil
	})
	if len(paths) == 0 {
		return ""
	}
	if len(paths) > maxNamed {
		paths = append(paths[:maxNamed], fmt.Sprintf("and %d more", len(paths)-maxNamed))
	}
	slices.Sort(lines)
	lines = slices.Compact(lines)
	return fmt.Sprintf("the package in %q takes %s to the nodes. To prevent that, write %s into %s, one name on a line. If it is meant, write !%s",
		dir, strings.Join(paths, ", "), strings.Join(lines, " and "), filepath.Join(dir, File), strings.Join(lines, " and !"))
}
