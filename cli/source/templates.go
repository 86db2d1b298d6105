package source

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/cli/pack"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Known returns the config.Known with which the parser reads files and templates of the model in dir.
func Known(dir string, src state.Source) config.Known {
	t := templates{dir, src, map[string]error{}}
	return config.Known{Modules: config.Types(), Text: t.text, Templates: t.list, Each: wait.Each}
}

// templates finds the template files in the local packages of a model.
type templates struct {
	dir    string
	src    state.Source
	unread map[string]error // by name: why a template in an archive could not be added to src
}

func (t templates) text(name string) ([]byte, error) {
	if err := t.unread[name]; err != nil {
		return nil, err
	}
	return Texts(t.dir, t.src)(name)
}

// list returns the names of a package's templates. Templates in an archive are named as if it were a directory, and are
// added to src at once.
func (t templates) list(pkg string) (names []string) {
	file := filepath.Join(t.dir, pkg)
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return templatesBelow(t.dir, pkg)
	}
	work, err := os.MkdirTemp("", "isonomia-templates-")
	if err == nil {
		defer durable.RemoveAll(work)
		if pack.PackageFiles(file, work, state.TemplateSuffix) != nil { // a template may be a hard link to another file
			err = errors.Join(durable.RemoveAll(work), os.Mkdir(work, 0o700), pack.Package(file, work))
		}
	}
	if err != nil {
		return nil // sending the package reports it
	}
	for _, inner := range templatesBelow(work, ".") {
		name := path.Join(pkg, inner)
		names = append(names, name)
		if text, err := Texts(work, t.src)(inner); err != nil {
			t.unread[name] = err
		} else {
			t.src.Files[name] = text
		}
	}
	return names
}

func templatesBelow(dir, pkg string) (names []string) {
	_ = fs.WalkDir(os.DirFS(dir), pkg, func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil: // sending the package reports it
		case d.IsDir() && name != pkg && config.HasNoTemplates(d.Name()):
			return fs.SkipDir
		case !d.IsDir() && filepath.Ext(name) == state.TemplateSuffix:
			names = append(names, name)
		}
		return nil
	})
	return names
}
