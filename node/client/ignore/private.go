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

const maxPathsInWarning = 5 // the most paths that one warning lists

func isSensitiveFileName(name string) bool {
	isExample := slices.Contains([]string{".example", ".sample", ".template", ".dist", ".tmpl"}, path.Ext(name))
	return name == ".git" || name == ".env" || strings.HasPrefix(name, ".env.") && !isExample
}

// Warning returns a message about files in dir that may hold passwords and would be uploaded, and how to exclude them, or "" if there are none.
func (rules Rules) Warning(dir string) string {
	paths := rules.privateFilesIncluded(os.DirFS(dir), func(rel string, _ bool) bool { return isSensitiveFileName(path.Base(rel)) })
	var lines []string
	for _, rel := range paths {
		lines = append(lines, path.Base(rel))
	}
	if len(paths) == 0 {
		return ""
	}
	if len(paths) > maxPathsInWarning {
		paths = append(paths[:maxPathsInWarning], fmt.Sprintf("and %d more", len(paths)-maxPathsInWarning))
	}
	slices.Sort(lines)
	lines = slices.Compact(lines)
	return fmt.Sprintf("the package in %q includes %s, which will be uploaded to the nodes. To prevent that, write %s into %s, one name per line. If the upload is intended, write !%s",
		dir, strings.Join(paths, ", "), strings.Join(lines, " and "), filepath.Join(dir, File), strings.Join(lines, " and !"))
}

// Overlooked returns the files of a package that match the given ignore patterns, and that the rules neither exclude nor explicitly include.
func (rules Rules) Overlooked(files fs.FS, lines []string) (paths []string, err error) {
	stricter, err := parseRules(strings.Join(lines, "\n"))
	if err != nil {
		return nil, err
	}
	return rules.privateFilesIncluded(files, stricter.Skips), nil
}

func (rules Rules) privateFilesIncluded(files fs.FS, private func(rel string, isDir bool) bool) (paths []string) {
	_ = fs.WalkDir(files, ".", func(rel string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || rel == ".": // ignore read errors here; uploading the package reports them
			return nil
		case rules.Skips(rel, d.IsDir()):
		case !private(rel, d.IsDir()):
			return nil
		case !rules.ExplicitlyIncludes(rel, d.IsDir()):
			paths = append(paths, rel)
		}
		if d.IsDir() {
			return fs.SkipDir
		}
		return nil
	})
	return paths
}
