package compose

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/ignore"
)

// privateFiles returns the files from which the project takes passwords.
func (t *translator) privateFiles() []string {
	files := slices.Clone(t.project.envFiles)
	for _, s := range t.project.spec.Secrets {
		files = append(files, s.File)
	}
	for _, s := range t.project.spec.DisabledServices {
		for _, f := range s.EnvFiles {
			files = append(files, f.Path)
		}
	}
	return files
}

// Omissions are what stays on this machine of a directory.
type Omissions struct {
	Private []string // those that its ignore file neither names nor asks for
	Skips   func(rel string, isDir bool) bool
}

func (t *translator) omissions(dir string) (Omissions, error) {
	lines := []string{"/.git", ".env", ".env.*", "!.env.example", "!.env.sample", "!.env.dist"}
	for _, file := range t.privateFiles() {
		if rel, inside := below(dir, file); inside {
			lines = append(lines, "/"+strings.NewReplacer("[", `\[`, "*", `\*`, "?", `\?`).Replace(rel))
		}
	}
	var private []string
	rules, err := ignore.Load(dir)
	if err == nil {
		private, err = rules.Overlooked(os.DirFS(dir), lines)
	}
	return Omissions{private, func(rel string, isDir bool) bool { return slices.Contains(private, rel) || rules.Skips(rel, isDir) }}, err
}

// Warning tells of the private files of a directory.
func (o Omissions) Warning(dir string) (text, hint string) {
	return fmt.Sprintf("%s is sent without %s", dir, strings.Join(o.Private, ", ")),
		fmt.Sprintf("To send one of these files anyway, write !NAME into %s/%s. To keep leaving a file out without this warning, write NAME there.", dir, ignore.File)
}

// omitPrivate keeps a package's private files on this machine.
func (t *translator) omitPrivate(s *store) {
	o, err := t.omissions(s.path)
	if err != nil {
		t.fail(s.at, "", "%v", err)
	}
	if t.skips[filepath.Clean(s.path)] = o.Skips; len(o.Private) > 0 {
		t.omitted = append(t.omitted, fmt.Sprintf("list %q in %q", o.Private, t.relative(s.path)+"/"+ignore.File))
		text, hint := o.Warning(t.relative(s.path))
		t.warn(s.at, hint, "%s", text)
	}
}

// Skips reports whether an entry stays out of the package whose absolute path is dir.
func (m *Model) Skips(dir, rel string, isDir bool) bool {
	return m.skips[dir] != nil && m.skips[dir](rel, isDir)
}
