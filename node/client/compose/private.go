package compose

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/node/client/ignore"
)

// envAndSecretFiles returns the project's env files and secret files, which may contain passwords.
func (t *translator) envAndSecretFiles() []string {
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

// Omissions describes the files of a directory that are not uploaded to the cluster.
type Omissions struct {
	Private []string // files that may contain passwords, and that the ignore file does not mention
	Skips   func(rel string, isDir bool) bool
}

func (t *translator) findOmittedFiles(dir string) (Omissions, error) {
	lines := []string{"/.git", ".env", ".env.*", "!.env.example", "!.env.sample", "!.env.dist"}
	for _, file := range t.envAndSecretFiles() {
		if rel, inside := relativeInside(dir, file); inside {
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

// Warning returns a message and a hint that say which private files of dir are not uploaded.
func (o Omissions) Warning(dir string) (text, hint string) {
	return fmt.Sprintf("%s is sent without %s", dir, strings.Join(o.Private, ", ")),
		fmt.Sprintf("To send one of these files anyway, write !NAME into %s/%s. To keep leaving a file out without this warning, write NAME there.", dir, ignore.File)
}

// omitPrivateFiles excludes files that may contain passwords from a package, and warns about them.
func (t *translator) omitPrivateFiles(s *storageService) {
	o, err := t.findOmittedFiles(s.path)
	if err != nil {
		t.addError(s.at, "", "%v", err)
	}
	if t.skips[filepath.Clean(s.path)] = o.Skips; len(o.Private) > 0 {
		t.manualSteps = append(t.manualSteps, fmt.Sprintf("list %q in %q", o.Private, t.displayPath(s.path)+"/"+ignore.File))
		text, hint := o.Warning(t.displayPath(s.path))
		t.addWarning(s.at, hint, "%s", text)
	}
}

// Skips reports whether the file or directory rel is excluded from the package whose absolute path is dir.
func (m *Model) Skips(dir, rel string, isDir bool) bool {
	return m.skips[dir] != nil && m.skips[dir](rel, isDir)
}
