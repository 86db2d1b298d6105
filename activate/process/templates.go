package process

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Instances share a package, and each fills its templates with other values. So an instance with templates runs from a copy of the package in its
// RunDir, made of hard links. There the name of each template, without its ending, leads to the filled file among the instance's Files.

func templates(in activate.Instance) []string {
	return strings.FieldsFunc(in.Spec.Launch.Templates, func(r rune) bool { return r == '\n' })
}

// inCopy returns the path that a file of the package has for the instance. Other paths stay as they are.
func inCopy(in activate.Instance, path string) string {
	rest, below := strings.CutPrefix(path+"/", in.Package+"/")
	if in.Spec.Launch.Templates == "" || !below {
		return path
	}
	return filepath.Join(in.RunDir, "package", rest)
}

// resolveFilled is resolve for an instance, whose program may be one of its templates.
func resolveFilled(in activate.Instance, argv, env []string) ([]string, error) {
	suffix := ""
	if len(argv) > 0 && strings.Contains(argv[0], "/") && slices.Contains(templates(in), filepath.Clean(argv[0])) {
		suffix = state.TemplateSuffix
		argv = append([]string{argv[0] + suffix}, argv[1:]...)
	}
	argv, err := resolve(in.Package, argv, env)
	if err == nil {
		argv[0] = inCopy(in, strings.TrimSuffix(argv[0], suffix))
	}
	return argv, err
}

// copyPackage makes the copy, which only the group of user may enter.
func copyPackage(in activate.Instance, user *keeper.User) error {
	if in.Spec.Launch.Templates == "" {
		return nil
	}
	dir := inCopy(in, in.Package)
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o750), linkTree(in.Package, dir)); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir) // no link of the package leads out
	if err != nil {
		return err
	}
	defer root.Close()
	for _, name := range templates(in) {
		if err := root.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return err
		}
		if err := root.RemoveAll(name); err != nil {
			return err
		}
		if err := root.Symlink(filepath.Join(in.FilesDir(), name), name); err != nil {
			return err
		}
	}
	if user == nil {
		return nil
	}
	return os.Chown(dir, -1, int(user.GID))
}

// linkTree fills a directory with hard links to all that another one has.
func linkTree(from, to string) error {
	return fs.WalkDir(os.DirFS(from), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
			return err
		case d.IsDir():
			return os.Mkdir(filepath.Join(to, name), 0o755)
		}
		return os.Link(filepath.Join(from, name), filepath.Join(to, name))
	})
}
