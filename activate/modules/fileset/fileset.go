// Package fileset is the module fileset: the files of a package, among them writable directories whose contents are the state.
//
// The setting stateDirs lists the paths of those directories in the package, separated by spaces. Without it there is
// no state. The package's files in a state directory are its initial contents.
//
// The setting targetDir is the absolute path under which clients see everything; the default is StateDir/files. This target is a
// symbolic link to a directory of links to the package's files and to the state directories. The output path is the target.
package fileset

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Type is the module's name in models.
const Type = types.Fileset

const maxStateDirs = 1000

// Module keeps filesets.
type Module struct{ registry.Directory }

var _ interface {
	activate.Stateful
	activate.FileState
	activate.Lister
	activate.SettingsFiller
} = (*Module)(nil)

// New makes the module. Its records are in dir.
func New(dir string) *Module { return &Module{registry.Directory{Registry: registry.Open(dir)}} }

func target(in activate.Instance) string {
	if t := types.FilesetTargetDir.In(in.Settings); t != "" {
		return filepath.Clean(t)
	}
	return filepath.Join(in.StateDir, "files")
}

// view returns the directory of links that the target leads to.
func view(in activate.Instance) string { return filepath.Join(in.StateDir, "view") }

// stateDirs returns the state's directories, sorted: relative, and none in another.
func stateDirs(in activate.Instance) ([]string, error) {
	dirs := strings.Fields(types.FilesetStateDirs.In(in.Settings))
	if len(dirs) > maxStateDirs {
		return nil, fmt.Errorf("setting stateDirs: more than %d", maxStateDirs)
	}
	for i, d := range dirs {
		if dirs[i] = filepath.Clean(d); !filepath.IsLocal(d) || dirs[i] == "." {
			return nil, fmt.Errorf("setting stateDirs: %q is not a path inside the package", d)
		}
	}
	slices.Sort(dirs)
	for _, d := range dirs {
		if slices.ContainsFunc(dirs, func(o string) bool { return strings.HasPrefix(o, d+"/") }) {
			return nil, fmt.Errorf("setting stateDirs: %q contains another state directory", d)
		}
	}
	return slices.Compact(dirs), nil
}

// Prepare checks the settings and that nothing is in the way of the target.
func (m *Module) Prepare(_ context.Context, in activate.Instance) error {
	if _, err := stateDirs(in); err != nil {
		return err
	}
	if _, err := statedir.OwnerOf(in.Spec); err != nil {
		return err
	}
	if t := target(in); !filepath.IsAbs(t) {
		return fmt.Errorf("setting targetDir: %q is not an absolute path", t)
	}
	return inTheWay(in)
}

// inTheWay returns an error if something is at the target that is not a link to this fileset.
func inTheWay(in activate.Instance) error {
	to, err := os.Readlink(target(in))
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR) && statedir.Place(in.StateDir).IsAway():
		return nil
	case err != nil:
		return fmt.Errorf("target %q: a file or directory is already there, where Isonomia needs to create a symbolic link (%w)", target(in), err)
	case offMirror(to) != offMirror(view(in)):
		return fmt.Errorf("target %q: a symbolic link to %q is already there", target(in), to)
	}
	return nil
}

// offMirror returns the path that a file of a state has without a mirror.
func offMirror(path string) string { return strings.Replace(path, types.MirroredStates+"/", "", 1) }

// Create makes the state directories with the contents that the package gives them.
func (m *Module) Create(_ context.Context, in activate.Instance) error {
	dirs, err := stateDirs(in)
	if err != nil {
		return err
	}
	return m.MakeAbsent(in, func(dir string) error {
		if err := os.Mkdir(dir, 0o700); err != nil {
			return err
		}
		for _, d := range dirs {
			if err := initial(filepath.Join(dir, d), filepath.Join(in.Package, d), in.Package != ""); err != nil {
				return err
			}
		}
		return writable(dir)
	})
}

// initial makes the state directory with what the package has there.
func initial(dir, pkg string, some bool) error {
	if err := os.MkdirAll(dir, 0o700); err != nil || !some {
		return err
	}
	if _, err := os.Stat(pkg); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return os.CopyFS(dir, os.DirFS(pkg))
}

// writable makes the copies of the package's read-only files writable for their owner.
func writable(dir string) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		fi, err := d.Info()
		if err != nil {
			return err
		}
		return os.Chmod(path, fi.Mode().Perm()|0o600)
	})
}

// Start makes the target.
func (m *Module) Start(ctx context.Context, in activate.Instance) error {
	if err := m.Prepare(ctx, in); err != nil {
		return err
	}
	if err := m.Create(ctx, in); err != nil {
		return err
	}
	dirs, err := stateDirs(in)
	if err != nil {
		return err
	}
	if err := m.ensure(in, dirs); err != nil {
		return err
	}
	if err := m.Open(in); err != nil {
		return err
	}
	return show(in, dirs)
}

// ensure creates the state directories that this version of the package adds.
func (m *Module) ensure(in activate.Instance, dirs []string) error {
	state, _, err := statedir.Place(in.StateDir).Find()
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(state) // links in the state lead nowhere else
	if err != nil {
		return err
	}
	defer root.Close()
	owner, err := statedir.OwnerOf(in.Spec)
	if err != nil {
		return err
	}
	for _, d := range dirs {
		if err := makeShared(root, d, owner); err != nil {
			return fmt.Errorf("make state directory %q: %w", d, err)
		}
	}
	return nil
}

// makeShared creates dir and its parents where they are missing, writable for the owner's group whatever the umask.
func makeShared(root *os.Root, dir string, owner *statedir.Owner) error {
	if _, err := root.Stat(dir); !errors.Is(err, fs.ErrNotExist) || dir == "." {
		return err
	}
	if err := makeShared(root, filepath.Dir(dir), owner); err != nil {
		return err
	}
	if err := root.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if owner != nil {
		if err := root.Lchown(dir, owner.UID, owner.GID); err != nil {
			return err
		}
	}
	return root.Chmod(dir, 0o770|fs.ModeSetgid)
}

// show makes the view anew and the target a link to it.
func show(in activate.Instance, dirs []string) error {
	fresh := view(in) + ".new"
	if err := os.RemoveAll(fresh); err != nil {
		return err
	}
	if err := link(in, dirs, fresh, "."); err != nil {
		return fmt.Errorf("link the files of %q: %w", in.Service, err)
	}
	if err := statedir.Replace(fresh, view(in)); err != nil {
		return err
	}
	return targetLink(in).Set(view(in))
}

func targetLink(in activate.Instance) statedir.Link {
	if types.FilesetTargetDir.In(in.Settings) == "" {
		return statedir.Link{Path: target(in)}
	}
	return statedir.Link{Path: target(in), Within: in.Spec.LinkDirs}
}

// link makes the view of one directory that is above a state directory, or is the package itself: a directory of
// links, in root.
func link(in activate.Instance, dirs []string, root, at string) error {
	if err := os.Mkdir(filepath.Join(root, at), 0o755); err != nil {
		return err
	}
	var names []string
	if in.Package != "" {
		entries, err := os.ReadDir(filepath.Join(in.Package, at))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for _, e := range entries {
			names = append(names, e.Name())
		}
	}
	for _, d := range dirs {
		rest, err := filepath.Rel(at, d)
		if err == nil && filepath.IsLocal(rest) {
			name, _, _ := strings.Cut(rest, "/")
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		path := filepath.Join(at, name)
		var err error
		switch {
		case slices.Contains(dirs, path):
			err = os.Symlink(filepath.Join(statedir.Place(in.StateDir).Live(), path), filepath.Join(root, path))
		case slices.ContainsFunc(dirs, func(d string) bool { return strings.HasPrefix(d, path+"/") }):
			err = link(in, dirs, root, path)
		default:
			err = os.Symlink(filepath.Join(in.Package, path), filepath.Join(root, path))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Stop removes the target and takes the state out of reach.
func (m *Module) Stop(ctx context.Context, in activate.Instance) error {
	if own, err := m.Owns(in); err != nil || !own {
		return err
	}
	if statedir.Place(in.StateDir).IsAway() {
		return m.Deactivate(in)
	}
	if inTheWay(in) == nil { // somebody else's stays
		if err := targetLink(in).Remove(); err != nil {
			return err
		}
	}
	if err := errors.Join(os.RemoveAll(view(in)), os.RemoveAll(view(in)+".new")); err != nil {
		return err
	}
	return m.Directory.Stop(ctx, in)
}

// Dump returns the state's own directory.
func (m *Module) Dump(ctx context.Context, in activate.Instance, _ string, final bool) (activate.Payload, error) {
	return statedir.Dump(ctx, m, in, final)
}

// Locate implements statedir.Locator.
func (m *Module) Locate(_ context.Context, in activate.Instance, final bool) (activate.Payload, statedir.Describe, error) {
	dir, err := m.Source(in, final)
	if err != nil {
		return activate.Payload{}, nil, fmt.Errorf("dump %q: %w", in.Service, err)
	}
	return activate.Payload{Dir: dir, Ownership: true, Live: dir == statedir.Place(in.StateDir).Live()}, describe, nil
}

func describe(s *statedir.Survey) (facts map[string]string, left []string) {
	facts = totals(s)
	return facts, s.AddMarks(facts)
}

// Load puts the payload's directory in the place of the state, with the owners and modes that it has, if they are this fileset's.
func (m *Module) Load(_ context.Context, in activate.Instance, p activate.Payload) error {
	owner, err := statedir.OwnerOf(in.Spec)
	if err != nil {
		return err
	}
	dirs, err := stateDirs(in)
	if err != nil {
		return err
	}
	return m.Directory.Load(in, counted(p), false, func(dir string) error {
		if err := statedir.Take(p.Dir, dir); err != nil {
			return err
		}
		if err := statedir.GiveIfForeign(dir, owner); err != nil {
			return err
		}
		for _, d := range dirs {
			if err := noLinkAbove(dir, d); err != nil {
				return err
			}
			if err := statedir.Adopt(filepath.Join(dir, d), owner); err != nil {
				return err
			}
		}
		return statedir.SetMarks(dir, p.Facts)
	}, count)
}

// noLinkAbove refuses a state directory that is reached through a symbolic link: the agent would give away files at its other end.
func noLinkAbove(root, dir string) error {
	for above := filepath.Dir(dir); above != "."; above = filepath.Dir(above) {
		if _, err := os.Readlink(filepath.Join(root, above)); err == nil {
			return fmt.Errorf("%q is a symbolic link, but must be a real directory because it is a parent of %q", above, dir)
		}
	}
	return nil
}

// Verify counts again. The caller has compared the files' contents when it restored them.
func (m *Module) Verify(_ context.Context, in activate.Instance, p activate.Payload) error {
	return m.Compare(in, counted(p), func(dir string, _ bool) (map[string]string, error) { return count(dir) })
}

// counted returns the payload with only the facts that count computes.
func counted(p activate.Payload) activate.Payload {
	p.Facts = maps.Clone(p.Facts)
	maps.DeleteFunc(p.Facts, func(name, _ string) bool { return name != "files" && name != "bytes" })
	return p
}

// count returns how many files there are and how long they are together.
func count(dir string) (map[string]string, error) {
	var s statedir.Survey
	err := statedir.Walk(dir, func(e *statedir.Entry) error {
		if e.Is(syscall.S_IFREG) {
			s.Count(e.Size)
		}
		return nil
	})
	return totals(&s), err
}

func totals(s *statedir.Survey) map[string]string {
	return map[string]string{"files": strconv.FormatUint(s.Files, 10), "bytes": strconv.FormatUint(s.Bytes, 10)}
}
