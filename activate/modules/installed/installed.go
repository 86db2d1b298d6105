// Package installed is the module for services of type package: files that a machine's people and programs use. No
// process runs. The files are at a path that stays the same across versions:
//
//	LINKS/SYSTEM/SERVICE    a link to the package, unless the setting targetDir names another place
//
// During an upgrade both versions have marks, and the link points to the new one.
package installed

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Type is the module's name in models.
const Type = types.Package

// Module keeps the links.
type Module struct {
	marks *registry.Registry
	links string
}

var _ interface {
	activate.Module
	activate.Lister
} = (*Module)(nil)

// New makes the module. Its records are in dir, and the links in links.
func New(dir, links string) *Module { return &Module{registry.Open(dir), links} }

// target returns where the files are seen.
func (m *Module) target(in activate.Instance) string {
	if t := types.PackageTargetDir.In(in.Settings); t != "" {
		return filepath.Clean(t)
	}
	return filepath.Join(m.links, in.System, in.Service)
}

// marked returns the instance as its mark records it, with its package. Unlike in other modules, each instance has its own mark.
func marked(in activate.Instance) activate.Instance {
	in.StateDir, in.Settings = in.ID, maps.Clone(in.Settings)
	if in.Settings == nil {
		in.Settings = map[string]string{}
	}
	if in.Package != "" {
		in.Settings[packageSetting] = in.Package
	}
	return in
}

const packageSetting = "package"

// ours reports whether the target is a link to a package of this node. It returns an error if anything else is there.
func (m *Module) ours(in activate.Instance) (there bool, err error) {
	path := m.target(in)
	to, err := os.Readlink(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("target %s: a file or directory is already there, where Isonomia needs to create a symbolic link (%w)", path, err)
	case filepath.Dir(to) != filepath.Dir(in.Package) && in.Package != "":
		return false, fmt.Errorf("target %s: a symbolic link to %q is already there", path, to)
	}
	return true, nil
}

// Prepare checks that nothing is in the way.
func (m *Module) Prepare(_ context.Context, in activate.Instance) error {
	if t := m.target(in); !filepath.IsAbs(t) {
		return fmt.Errorf("setting targetDir: %q is not an absolute path", t)
	}
	if there, err := m.ours(in); err != nil || !there {
		return err
	}
	link, err := os.Lstat(m.target(in))
	if err != nil {
		return err
	}
	all, err := m.marks.Active()
	for _, e := range all {
		if other := e.Instance(); other.System != in.System {
			if theirs, err := os.Lstat(m.target(other)); err == nil && os.SameFile(link, theirs) {
				return fmt.Errorf("target %s: system %s already uses this path", m.target(in), other.System)
			}
		}
	}
	return err
}

// Start has the link lead to the package.
func (m *Module) Start(ctx context.Context, in activate.Instance) error {
	if err := m.Prepare(ctx, in); err != nil {
		return err
	}
	if err := m.marks.Activate(marked(in)); err != nil {
		return err
	}
	if err := m.link(in).Set(in.Package); err != nil {
		return fmt.Errorf("link the files of %q to their target directory: %w", in.Service, err)
	}
	return nil
}

func (m *Module) link(in activate.Instance) statedir.Link {
	if types.PackageTargetDir.In(in.Settings) == "" {
		return statedir.Link{Path: m.target(in)}
	}
	return statedir.Link{Path: m.target(in), Within: in.Spec.LinkDirs}
}

// Stop removes the link. If another instance with the same target is active, it points the link to that one's package instead.
func (m *Module) Stop(_ context.Context, in activate.Instance) error {
	if active, err := m.marks.IsActive(marked(in)); err != nil || !active {
		return err
	}
	all, err := m.marks.Active()
	if err != nil {
		return err
	}
	path, stays := m.target(in), registry.Entry{}
	for _, e := range all {
		if e.ID != in.ID && m.target(e.Instance()) == path && e.Started.After(stays.Started) {
			stays = e
		}
	}
	there, foreign := m.ours(in)
	switch {
	case foreign != nil || !there: // somebody else's stays
	case stays.ID != "":
		err = m.link(in).Set(stays.Settings[packageSetting])
	default:
		err = m.link(in).Remove()
	}
	if err != nil && !errors.Is(err, statedir.ErrNotAllowed) {
		return err
	}
	if err := m.marks.Deactivate(marked(in)); err != nil {
		return err
	}
	return m.marks.Deleted(marked(in))
}

// Observe returns the active instances whose links exist. An instance whose link was removed is omitted, so that it is started again.
func (m *Module) Observe(context.Context) ([]activate.Running, error) {
	return m.marks.Running(func(e registry.Entry) (bool, error) {
		_, err := os.Stat(m.target(e.Instance()))
		if errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
		return err == nil, err
	})
}

// Activated implements activate.Lister.
func (m *Module) Activated() ([]activate.Instance, error) { return m.marks.Activated() }

// Watch calls changed whenever an instance of this module starts or stops.
func (m *Module) Watch(ctx context.Context, changed func()) error { return m.marks.Watch(ctx, changed) }
