package source

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/bigtemp"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/client/ignore"
	"github.com/isonomia-mesh/isonomia/node/client/pack"
)

// Known returns the config.Known with which the parser reads files and templates of the model in dir.
func Known(dir string, src state.Source) config.Known {
	t := templates{dir, src, map[string]error{}, map[string]ignore.Rules{}}
	return config.Known{Modules: config.Types(), Text: t.text, Templates: t.list}
}

// templates finds the template files in the local packages of a model.
type templates struct {
	dir     string
	src     state.Source
	unread  map[string]error        // by name: why a template in an archive could not be added to src
	ignored map[string]ignore.Rules // by package directory
}

func (t templates) text(name string) ([]byte, error) {
	if err := t.unread[name]; err != nil {
		return nil, err
	}
	t.adding(name)
	return Texts(t.dir, t.src)(name)
}

// adding is called for each file that is added to src.
func (t templates) adding(name string) {
	for pkg := range t.ignored {
		t.markIgnored(pkg, name)
	}
}

// omits reports whether a file of the model lies in a package that leaves it out.
func (t templates) omits(pkg, name string) bool {
	rel, below := strings.CutPrefix(name, pkg+"/")
	return (below || pkg == ".") && t.ignored[pkg].Omits(rel)
}

// markIgnored tells the nodes if a template that goes with the model for another reason is not one of this package's.
func (t templates) markIgnored(pkg, name string) {
	if path.Ext(name) == state.TemplateSuffix && t.omits(pkg, name) {
		list := path.Join(pkg, config.IgnoredTemplatesFile)
		t.src.Files[list] = append(t.src.Files[list], name+"\n"...)
	}
}

// inDirectory returns the templates of a package that is a directory, without those that it leaves out.
func (t templates) inDirectory(pkg string) []string {
	rules, err := ignore.Load(filepath.Join(t.dir, pkg))
	if err != nil {
		return nil // sending the package reports it
	}
	if rules != nil {
		t.ignored[pkg] = rules
		for _, name := range state.SortedKeys(t.src.Files) {
			t.markIgnored(pkg, name)
		}
	}
	return slices.DeleteFunc(templatesBelow(t.dir, pkg), func(name string) bool { return t.omits(pkg, name) })
}

// list returns the names of a package's templates. Templates in an archive are named as if it were a directory, and are
// added to src at once.
func (t templates) list(pkg string) (names []string) {
	file := filepath.Join(t.dir, pkg)
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return t.inDirectory(pkg)
	}
	work, err := os.MkdirTemp(bigtemp.Dir(), "isonomia-templates-")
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
			t.adding(name)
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
