// Package subversion is the module subversion-repository: a repository in a directory of its own. Its users reach it by its path.
//
// The first start loads *.dump of the package's root in the order of names. The outputs are `path` and `url`.
package subversion

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	// Type is the module's name in models.
	Type = types.Subversion

	dumpFile    = "repository.dump"
	longTimeout = 6 * time.Hour
	maxInitial  = 16 << 30 // bytes of a *.dump file
	attempts    = 3        // to copy a live repository
)

// Module keeps repositories. A repository is in in.StateDir/live while it is started.
type Module struct{ registry.Directory }

var _ interface {
	activate.Stateful
	activate.FileState
	activate.Lister
	activate.SettingsFiller
} = (*Module)(nil)

// New makes the module. Its records are in dir.
func New(dir string) *Module { return &Module{registry.Directory{Registry: registry.Open(dir)}} }

// work runs programs on one repository, as its owner and with no other files visible.
type work struct {
	in    activate.Instance
	dir   string
	owner *statedir.Owner
	view  runner.View
}

// on returns the work for an existing repository.
func on(in activate.Instance, dir string) (work, error) {
	owner, err := statedir.OwnerAt(dir)
	return work{in: in, dir: dir, owner: owner, view: runner.View{Read: []string{dir}}}, err
}

func (w work) command(program string, args ...string) runner.Command {
	return runner.Command{Program: program, Dirs: []string{types.SubversionPrograms.In(w.in.Settings)}, Args: args, Timeout: longTimeout, User: w.owner.User(), View: &w.view,
		System: w.in.System}
}

// Prepare looks for the programs and the package's dumps.
func (m *Module) Prepare(_ context.Context, in activate.Instance) error {
	if _, err := statedir.OwnerOf(in.Spec); err != nil {
		return err
	}
	if _, err := runner.Find("svnadmin", types.SubversionPrograms.In(in.Settings)); err != nil {
		return err
	}
	_, err := registry.PackageFiles(in, ".dump", maxInitial)
	return err
}

// Create makes the repository and loads the package's dumps.
func (m *Module) Create(ctx context.Context, in activate.Instance) error {
	return m.MakeAbsent(in, func(dir string) error {
		dumps, err := registry.PackageFiles(in, ".dump", maxInitial)
		if err != nil {
			return err
		}
		return create(ctx, in, dir, "--ignore-uuid", dumps...)
	})
}

// create makes a repository and loads dumps into it.
func create(ctx context.Context, in activate.Instance, dir, uuid string, dumps ...string) error {
	owner, err := statedir.OwnerOf(in.Spec)
	if err != nil {
		return err
	}
	if err := statedir.NewDir(dir, owner); err != nil {
		return err
	}
	w := work{in: in, dir: dir, owner: owner, view: runner.View{Write: []string{dir}}}
	if err := runner.Run(ctx, w.command("svnadmin", "create", "--fs-type", "fsfs", dir)); err != nil {
		return err
	}
	for _, path := range dumps {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		c := w.command("svnadmin", "load", "--quiet", "--bypass-prop-validation", uuid, dir)
		c.Stdin = f
		err = runner.Run(ctx, c)
		f.Close()
		if err != nil {
			return fmt.Errorf("load %q: %w", path, err)
		}
	}
	return nil
}

// Missing returns the path of a missing part of the state, or "".
func (m *Module) Missing(in activate.Instance) (string, error) { return m.MissingFile(in, "format") }

// Start makes the repository reachable.
func (m *Module) Start(ctx context.Context, in activate.Instance) error {
	if err := m.Create(ctx, in); err != nil {
		return err
	}
	return m.Open(in)
}

// Dump copies the whole repository. Revision files never change, so they are hard links.
func (m *Module) Dump(ctx context.Context, in activate.Instance, dir string, final bool) (activate.Payload, error) {
	var left []string
	p, err := m.CopyOut(in, dir, final, func(from string) (facts map[string]string, err error) {
		for n := 1; ; n++ {
			facts, left, err = dump(ctx, in, from, dir, !final)
			if err == nil || n == attempts || final || ctx.Err() != nil {
				return facts, err
			}
			// Somebody may have packed revisions meanwhile.
			entries, _ := os.ReadDir(dir)
			for _, e := range entries {
				if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
					return nil, err
				}
			}
		}
	})
	p.Left = left
	return p, err
}

// first are the files that say which revisions exist and which are packed. They are copied before the revisions.
var first = []string{"db/current", "db/min-unpacked-rev"}

// passing matches files that are not worth keeping: unfinished commits, caches, and the templates of hooks.
var passing = regexp.MustCompile(`^(db/(transactions|txn-protorevs)/|db/rep-cache\.db|db/.*\.tmp$|hooks/.*\.tmpl$)`)

// lasting are the revisions. Their properties are replaced as whole files.
var lasting = regexp.MustCompile(`^db/(revs|revprops)/`)

func dump(ctx context.Context, in activate.Instance, from, dir string, all bool) (facts map[string]string, left []string, err error) {
	old, err := on(in, from)
	if err != nil {
		return nil, nil, err
	}
	before, err := look(ctx, old)
	if err != nil {
		return nil, nil, err
	}
	m := statedir.Mirror{Owner: old.owner, Never: lasting.MatchString, Leave: passing.MatchString}
	if left, err = m.CopyAfter(from, dir, first...); err != nil {
		return nil, nil, err
	}
	fresh := work{in: in, dir: dir, owner: old.owner, view: runner.View{Read: []string{dir}}}
	if facts, err = examine(ctx, fresh, all); err != nil {
		return nil, nil, err
	}
	if youngest(facts) < youngest(before) || facts["uuid"] != before["uuid"] {
		return nil, nil, activate.CompareFacts(before, facts)
	}
	return facts, left, nil
}

// look asks for the youngest revision and the repository's identity.
func look(ctx context.Context, w work) (map[string]string, error) {
	facts := map[string]string{}
	for _, name := range []string{"youngest", "uuid"} {
		out, err := runner.Output(ctx, w.command("svnlook", name, w.dir))
		if err != nil {
			return nil, err
		}
		facts[name] = strings.TrimSpace(out)
	}
	if youngest(facts) < 0 || facts["uuid"] == "" {
		return nil, fmt.Errorf("unexpected output from svnlook: the youngest revision is %q, and the uuid is %q", facts["youngest"], facts["uuid"])
	}
	return facts, nil
}

func youngest(facts map[string]string) int64 {
	n, err := strconv.ParseInt(facts["youngest"], 10, 64)
	if err != nil {
		return -1
	}
	return n
}

// examine returns the facts of a repository, and verifies its youngest revision, or every revision if all is set.
func examine(ctx context.Context, w work, all bool) (map[string]string, error) {
	facts, err := look(ctx, w)
	if err != nil {
		return nil, err
	}
	c := w.command("svnadmin", "verify", w.dir)
	if !all {
		c.Args = append(c.Args, "--revision", facts["youngest"])
	}
	said := &lastLine{}
	c.Stdout, c.Stderr = said, said
	if err := runner.Run(ctx, c); err != nil {
		return nil, err
	}
	if want := "* Verified revision " + facts["youngest"] + "."; said.line() != want {
		return nil, fmt.Errorf("svnadmin did not confirm that it verified every revision: the last line of its output is %.200q instead of %q", said.line(), want)
	}
	return facts, nil
}

// Load replaces the state with the payload's repository. A payload of an earlier release is an svnadmin dump, which it loads.
func (m *Module) Load(ctx context.Context, in activate.Instance, p activate.Payload) error {
	fill := func(dir string) error { return statedir.Take(p.Dir, dir) }
	if fi, err := os.Lstat(filepath.Join(p.Dir, dumpFile)); err == nil && fi.Mode().IsRegular() {
		fill = func(dir string) error { return fromStream(ctx, in, p.Dir, dir) }
	}
	return m.Directory.Load(in, p, true, fill, func(dir string) (map[string]string, error) {
		w, err := on(in, dir)
		if err != nil {
			return nil, err
		}
		return examine(ctx, w, true)
	})
}

// fromStream makes a repository of a dump, and of the files that lie beside it.
func fromStream(ctx context.Context, in activate.Instance, from, dir string) error {
	f, err := os.Open(filepath.Join(from, dumpFile))
	if err != nil {
		return err
	}
	_, err = scan(f)
	f.Close()
	if err != nil {
		return err
	}
	if err := create(ctx, in, dir, "--force-uuid", filepath.Join(from, dumpFile)); err != nil {
		return err
	}
	for _, name := range []string{"conf", "hooks"} {
		if _, err := os.Lstat(filepath.Join(from, name)); err != nil {
			continue
		}
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
		if err := statedir.Take(filepath.Join(from, name), filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return nil
}

// Verify checks every revision, and that they are all there.
func (m *Module) Verify(ctx context.Context, in activate.Instance, p activate.Payload) error {
	return m.Compare(in, p, func(dir string, _ bool) (map[string]string, error) {
		w, err := on(in, dir)
		if err != nil {
			return nil, err
		}
		return examine(ctx, w, true)
	})
}

// Available returns an error if svnadmin is not installed. It ignores the directories that a service's settings name.
func Available() error {
	_, err := runner.Find("svnadmin")
	return err
}
