// Package dysnomia runs third-party modules: unchanged executables that follow Dysnomia's protocol.
//
// A module is called as MODULE OPERATION COMPONENT CONTAINER, with the service's settings in its environment. COMPONENT is a path
// to the package's files, whose last element is the service's name. CONTAINER is the module's name. Most modules exit with 0 for an
// operation that they do not know. So this package checks the results of snapshot, restore and collect-garbage itself.
//
// The setting `module` names the executable. It is searched in the package (libexec/dysnomia), then in the agent's
// $DYSNOMIA_MODULES_PATH, then in the default directories. The files below in.StateDir are:
//
//	component/ID/SERVICE    a link to a package: the COMPONENT
//	dysnomia                $DYSNOMIA_STATEDIR: the modules' own marks and snapshots
//	restored                digests of the snapshot that was last restored, and of the result
package dysnomia

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Type is the module's name in models.
const Type = types.Dysnomia

const (
	shortOperation = 10 * time.Minute // activate, deactivate, collect-garbage
	longOperation  = 6 * time.Hour    // snapshot, restore
	maxSaid        = 1 << 20          // bytes of an operation's output that are kept
	maxInstalled   = 200              // modules that a node announces
)

// usualDirs are the default directories of modules.
var usualDirs = []string{"/etc/isonomia/modules", "/usr/local/libexec/dysnomia", "/usr/libexec/dysnomia"}

// Module runs third-party modules.
type Module struct{ *registry.Registry }

var _ interface {
	activate.Stateful
	activate.Lister
	activate.Locker
	activate.SettingsFiller
	activate.ShellProvider
} = (*Module)(nil)

// New makes the module. Its records are in dir.
func New(dir string) *Module { return &Module{registry.Open(dir)} }

// Path returns the directories where modules are looked for, for a package.
func Path(pkg string) []string {
	var dirs []string
	if pkg != "" {
		dirs = append(dirs, filepath.Join(pkg, "libexec", "dysnomia"), filepath.Join(pkg, "libexec"))
	}
	for _, dir := range filepath.SplitList(os.Getenv("DYSNOMIA_MODULES_PATH")) {
		if filepath.IsAbs(dir) {
			dirs = append(dirs, dir)
		}
	}
	return append(dirs, usualDirs...)
}

// Installed returns the paths of the modules that are installed on this machine.
func Installed() (paths []string) {
	seen := map[string]bool{}
	for _, dir := range Path("") {
		entries, _ := os.ReadDir(dir)
		for _, e := range entries { // in name order
			path := filepath.Join(dir, e.Name())
			if !seen[e.Name()] && executable(path) && !strings.Contains(path, ",") && len(paths) < maxInstalled {
				seen[e.Name()], paths = true, append(paths, path)
			}
		}
	}
	return paths
}

func executable(path string) bool {
	fi, err := os.Stat(path)
	return err == nil && fi.Mode().IsRegular() && fi.Mode().Perm()&0o111 != 0
}

func name(in activate.Instance) string { return types.DysnomiaModule.In(in.Settings) }

// find returns the executable of an instance's module.
func find(in activate.Instance) (string, error) {
	module := name(in)
	if module == "" || module != filepath.Base(module) {
		return "", fmt.Errorf("setting module: %q is not the name of a module", module)
	}
	if module == wrapper {
		path := filepath.Join(in.Package, "bin", wrapper)
		if !executable(path) {
			return "", fmt.Errorf("the service's package has no program bin/%s", wrapper)
		}
		return path, nil
	}
	for _, dir := range Path(in.Package) {
		path := filepath.Join(dir, module)
		if executable(path) {
			return path, nil
		}
	}
	return "", fmt.Errorf("there is no module %q in the service's package, nor in %s: isonomia module list shows the installed modules", module, strings.Join(Path(""), ":"))
}

// wrapper is Dysnomia's module for components that manage themselves. It only calls bin/wrapper of the package, so this
// package calls that program directly.
const wrapper = types.Wrapper

// work is what is done with a module for one instance.
type work struct {
	in        activate.Instance
	module    string // path
	component string
	state     string // $DYSNOMIA_STATEDIR
}

func begin(in activate.Instance) (*work, error) {
	w := &work{in: in, state: filepath.Join(in.StateDir, "dysnomia")}
	var err error
	if w.component, err = w.link(); err != nil {
		return nil, err
	}
	if in.Package == "" {
		in.Package = w.component
	}
	if w.module, err = find(in); err != nil {
		return nil, err
	}
	return w, w.makeStore()
}

// link creates the path that the module gets as COMPONENT. The path is stable for a package, because modules link to
// files in it. If the package is unknown, as for garbage, link returns an existing path.
func (w *work) link() (string, error) {
	links := filepath.Join(w.in.StateDir, "component")
	if w.in.Package == "" {
		if known, _ := filepath.Glob(filepath.Join(links, "*", w.in.Service)); len(known) > 0 {
			return known[len(known)-1], nil
		}
		path := filepath.Join(links, "none", w.in.Service)
		return path, os.MkdirAll(path, 0o755)
	}
	path := filepath.Join(links, filepath.Base(w.in.Package), w.in.Service)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return "", err
	}
	if to, err := os.Readlink(path); err == nil && to == w.in.Package {
		return path, nil
	}
	return path, errors.Join(os.RemoveAll(path), os.Symlink(w.in.Package, path))
}

// command is the module's program, for an operation.
func (w *work) command(operation string) runner.Command {
	prefix := filepath.Dir(filepath.Dir(filepath.Dir(w.module)))
	c := runner.Command{Program: w.module, Args: []string{operation, w.component, name(w.in)}, Dirs: []string{filepath.Join(prefix, "bin")},
		Env: []string{"HOME=" + w.state, "DYSNOMIA_STATEDIR=" + w.state, "prefix=" + prefix, "exec_prefix=" + prefix}}
	if strings.HasSuffix(w.module, "/bin/"+wrapper) {
		c.Args = []string{operation, name(w.in)}
	}
	if closures := confine.Closures(append(slices.Collect(maps.Values(w.in.Uses)), w.component)...); closures != nil {
		c.Enter = func() error { return confine.EnterClosures(closures) }
	}
	for setting, value := range w.in.Settings {
		if setting != types.DysnomiaModule.String() && setting != types.DysnomiaDeadline.String() {
			c.Env = append(c.Env, setting+"="+value)
		}
	}
	return c
}

// run has the module do an operation, and appends its output to the service's log.
func (w *work) run(ctx context.Context, operation string, timeout time.Duration) error {
	said := &bounded{room: maxSaid}
	c := w.command(operation)
	if d, _ := deadline(w.in); d > 0 { // Prepare has checked it
		timeout = d
	}
	c.Timeout, c.Stdout, c.Stderr = timeout, said, said
	err := runner.Run(ctx, c)
	if errors.Is(err, exec.ErrWaitDelay) { // it succeeded, but a server that it started keeps the output open
		err = nil
	}
	_ = keeper.AppendLog(w.in.LogDir, w.in.LogName(), fmt.Sprintf("%s %s\n%s", name(w.in), operation, said)) // logging is best effort
	var failed *runner.Error
	if errors.As(err, &failed) && failed.Stderr == "" { // many complain on stdout
		lines := strings.Split(strings.TrimSpace(said.String()), "\n")
		failed.Stderr = lines[len(lines)-1]
	}
	if err != nil {
		return fmt.Errorf("module %s, operation %s: %w", name(w.in), operation, err)
	}
	return nil
}

// Shell returns the command for a bash that has sourced the module, as Dysnomia's shell operation does.
func (m *Module) Shell(in activate.Instance) (runner.Command, error) {
	w, err := begin(in)
	if err != nil {
		return runner.Command{}, err
	}
	c := w.command("shell")
	c.Program, c.Args = "bash", []string{"-c", `exec bash --rcfile <(echo 'set -- shell "$this_component" "$this_container"; . "$this_dysnomia_module"; set --')`}
	c.Env = append(c.Env, "this_dysnomia_module="+w.module, "this_component="+w.component, "this_container="+name(in))
	return c, nil
}

// bounded keeps the beginning of what is written.
type bounded struct {
	room int

	mu   sync.Mutex // guards what follows: a program says things in two ways at once
	said bytes.Buffer
}

func (b *bounded) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := min(len(p), b.room-b.said.Len())
	_, _ = b.said.Write(p[:n])
	return len(p), nil
}

func (b *bounded) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.ToValidUTF8(b.said.String(), "?")
}

// Prepare looks for the module.
func (m *Module) Prepare(_ context.Context, in activate.Instance) error {
	if _, err := deadline(in); err != nil {
		return err
	}
	_, err := find(in)
	return err
}

// deadline returns how long an operation may take; 0 means the default.
func deadline(in activate.Instance) (time.Duration, error) {
	text := types.DysnomiaDeadline.In(in.Settings)
	if text == "" {
		return 0, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < time.Second || d > 7*24*time.Hour {
		return 0, fmt.Errorf("setting deadline: %q is not a duration from 1s to 168h", text)
	}
	return d, nil
}

// Create activates and deactivates the component: its first activation creates the state.
func (m *Module) Create(ctx context.Context, in activate.Instance) error {
	if known, err := m.Knows(in); err != nil || known {
		return err
	}
	w, err := begin(in)
	if err != nil {
		return err
	}
	if err := m.Made(in); err != nil {
		return err
	}
	return errors.Join(w.run(ctx, "activate", shortOperation), w.run(ctx, "deactivate", shortOperation))
}

// Start activates the component. Doing that again changes nothing.
func (m *Module) Start(ctx context.Context, in activate.Instance) error {
	w, err := begin(in)
	if err != nil {
		return err
	}
	if err := w.run(ctx, "activate", shortOperation); err != nil {
		return err
	}
	return m.Activate(in)
}

// Lock has the module ask the component whether it may be replaced.
func (m *Module) Lock(ctx context.Context, in activate.Instance) error {
	return m.told(ctx, in, "lock")
}

// Unlock tells the component that the replacement is over.
func (m *Module) Unlock(ctx context.Context, in activate.Instance) error {
	return m.told(ctx, in, "unlock")
}

func (m *Module) told(ctx context.Context, in activate.Instance, operation string) error {
	w, err := begin(in)
	if err != nil {
		return err
	}
	return w.run(ctx, operation, shortOperation)
}

// Stop deactivates the component, if it is active: Dysnomia's own modules fail otherwise.
func (m *Module) Stop(ctx context.Context, in activate.Instance) error {
	if own, err := m.Owns(in); err != nil || !own {
		return err
	}
	if active, err := m.IsActive(in); err != nil || !active {
		return err
	}
	w, err := begin(in)
	if err != nil {
		return err
	}
	if err := w.run(ctx, "deactivate", shortOperation); err != nil {
		return err
	}
	if err := m.Deactivate(in); err != nil || in.Managed || w.hasGarbage() {
		return err
	}
	return m.Deleted(in)
}

// Observe returns the components that were activated since the machine booted. Processes that a module started do not survive a reboot.
func (m *Module) Observe(context.Context) ([]activate.Running, error) {
	booted := bootTime()
	return m.Running(func(e registry.Entry) (bool, error) { return e.Started.After(booted), nil })
}

// bootTime returns when the machine started; the zero time if that is not known.
func bootTime() time.Time {
	raw, _ := os.ReadFile("/proc/stat")
	for line := range strings.Lines(string(raw)) {
		if text, ok := strings.CutPrefix(line, "btime "); ok {
			if n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64); err == nil {
				return time.Unix(n, 0)
			}
		}
	}
	return time.Time{}
}

// Delete has the module collect its garbage, and verifies that the garbage mark is gone.
func (m *Module) Delete(ctx context.Context, in activate.Instance) error {
	if known, err := m.Knows(in); err != nil || !known {
		return err
	}
	if err := m.Deletable(in); err != nil {
		return err
	}
	w, err := begin(in)
	if err != nil {
		return err
	}
	if err := w.run(ctx, "collect-garbage", shortOperation); err != nil {
		return err
	}
	if w.hasGarbage() {
		return fmt.Errorf("module %s reported success, but has not deleted the data of %s: the data is still marked for deletion by %s", name(in), in.Service, w.garbage())
	}
	if err := statedir.Remove(in.StateDir); err != nil {
		return err
	}
	return m.Deleted(in)
}

// garbage is the mark of a module for state that nothing uses. Modules without state leave none.
func (w *work) garbage() string { return filepath.Join(w.state, "garbage", name(w.in), w.in.Service) }

func (w *work) hasGarbage() bool {
	_, err := os.Lstat(w.garbage())
	return !errors.Is(err, fs.ErrNotExist)
}

// snapshots returns the module's directory for the component's snapshots, and the one for their numbered links.
func (w *work) snapshots() (dir, generations string) {
	of := filepath.Join(name(w.in), w.in.Service)
	return filepath.Join(w.state, "snapshots", of), filepath.Join(w.state, "generations", of)
}

// makeStore makes the directories for snapshots. Modules read them as the user of their server, which may be any user.
// So every user may enter the directory but not list it; the names of snapshots cannot be guessed.
func (w *work) makeStore() error {
	dir, generations := w.snapshots()
	return errors.Join(os.MkdirAll(filepath.Dir(dir), 0o755), os.MkdirAll(dir, 0o711), os.MkdirAll(filepath.Dir(generations), 0o755), os.MkdirAll(generations, 0o700))
}

// forget removes all snapshots.
func (w *work) forget() error {
	dir, generations := w.snapshots()
	return errors.Join(os.RemoveAll(dir), os.RemoveAll(generations), w.makeStore())
}

// snapshot has the module take a snapshot, and returns its name. It removes all older ones first, so that it cannot return a stale one.
func (w *work) snapshot(ctx context.Context) (string, error) {
	dir, generations := w.snapshots()
	if err := w.forget(); err != nil {
		return "", err
	}
	if err := w.run(ctx, "snapshot", longOperation); err != nil {
		return "", err
	}
	links, _ := os.ReadDir(generations)
	if len(links) == 0 {
		return "", fmt.Errorf("module %s wrote no snapshot: the module may not support snapshots", name(w.in))
	}
	slices.SortFunc(links, func(a, b fs.DirEntry) int { return number(a.Name()) - number(b.Name()) })
	to, err := os.Readlink(filepath.Join(generations, links[len(links)-1].Name()))
	if err != nil {
		return "", err
	}
	id := filepath.Base(to)
	return id, sane(filepath.Join(dir, id))
}

func number(generation string) int { n, _ := strconv.Atoi(generation); return n }

// emptyArchives are the sizes of compressed files with nothing in them. A pipe hides that the program before it has failed.
var emptyArchives = map[string]int64{".xz": 32, ".gz": 20, ".bz2": 14, ".zst": 13}

// sane refuses a snapshot without content.
func sane(dir string) error {
	var files int
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		if files++; info.Size() == 0 || info.Size() <= emptyArchives[filepath.Ext(path)] {
			return fmt.Errorf("%s is empty", d.Name())
		}
		return nil
	})
	if err == nil && files == 0 {
		err = errors.New("it contains no file")
	}
	if err != nil {
		return fmt.Errorf("the snapshot is not usable: %w", err)
	}
	return nil
}

// factID is the module's own name of a snapshot.
const factID = "snapshot"

// Dump has the module take a snapshot. Its files are the payload.
func (m *Module) Dump(ctx context.Context, in activate.Instance, dir string, _ bool) (activate.Payload, error) {
	if known, err := m.Knows(in); err != nil {
		return activate.Payload{}, err
	} else if !known {
		return activate.Payload{}, &activate.LostError{Service: in.Service, What: "this node has no record of the service's data"}
	}
	w, err := begin(in)
	if err != nil {
		return activate.Payload{}, err
	}
	id, err := w.snapshot(ctx)
	if err != nil {
		return activate.Payload{}, err
	}
	from, _ := w.snapshots()
	to := filepath.Join(dir, "snapshot")
	if err := statedir.Take(filepath.Join(from, id), to); err != nil {
		return activate.Payload{}, err
	}
	return activate.Payload{Dir: to, Facts: map[string]string{factID: id}}, nil
}

// Load has the module restore a snapshot. It first takes a snapshot of the current state, and restores that if the load
// fails or has no effect.
func (m *Module) Load(ctx context.Context, in activate.Instance, p activate.Payload) error {
	w, err := begin(in)
	if err != nil {
		return err
	}
	unused := filepath.Join(in.StateDir, "unused") // this file marks a state that was created only for this load
	if known, err := m.Knows(in); err != nil {
		return err
	} else if !known {
		if err := durable.WriteFile(unused, nil, 0o600); err != nil {
			return err
		}
	}
	if err := m.Made(in); err != nil {
		return err
	}
	if err := w.run(ctx, "activate", shortOperation); err != nil {
		return err
	}
	_, err = os.Lstat(unused)
	if err = w.replace(ctx, p, err == nil); err == nil {
		err = os.RemoveAll(unused)
	}
	return errors.Join(err, w.run(ctx, "deactivate", shortOperation))
}

// replace has the module load a snapshot. An unused state needs no backup, and many modules cannot save an empty one.
func (w *work) replace(ctx context.Context, p activate.Payload, unused bool) error {
	private := filepath.Join(w.in.StateDir, "before")
	if err := errors.Join(os.RemoveAll(private), os.Mkdir(private, 0o700)); err != nil {
		return err
	}
	defer os.RemoveAll(private)
	kept := filepath.Join(private, "snapshot")
	before, err := w.identifyCurrentData(ctx)
	if err == nil {
		dir, _ := w.snapshots()
		err = statedir.Take(filepath.Join(dir, before.name), kept)
	}
	if err != nil && !unused {
		return fmt.Errorf("save the service's current data before the restore: %w", err)
	}
	id := p.Facts[factID]
	if id == "" || id != filepath.Base(id) {
		id = "imported"
	}
	wanted, err := identifySnapshot(p.Dir, id)
	if err != nil {
		return err
	}
	if err = w.restore(ctx, p.Dir, id); err == nil {
		err = w.checkRestored(ctx, before, wanted)
	}
	if err != nil && !unused {
		err = errors.Join(err, w.restore(ctx, kept, before.name))
	}
	return err
}

// restore gives the module one snapshot, and has it load that.
func (w *work) restore(ctx context.Context, files, id string) error {
	dir, generations := w.snapshots()
	if err := w.forget(); err != nil {
		return err
	}
	if err := os.CopyFS(filepath.Join(dir, id), os.DirFS(files)); err != nil {
		return err
	}
	to, err := filepath.Rel(generations, filepath.Join(dir, id))
	if err != nil {
		return err
	}
	if err := os.Symlink(to, filepath.Join(generations, "1")); err != nil {
		return err
	}
	return w.run(ctx, "restore", longOperation)
}

// Verify has nothing to do: Load has checked the result of the restore.
func (m *Module) Verify(context.Context, activate.Instance, activate.Payload) error { return nil }
