// Package redis is the module redis: one Redis server for each component, run as a process. Its dataset is the state.
//
// The server binds the instance's host and its only port. The setting redisPassword defaults to a password that the cluster generates;
// dependents get it as the output password. The setting redisPrograms is the first directory in which to look for redis-server
// or valkey-server.
//
// The *.conf files of the package's root are included in the configuration, in the order of their names. A *.rdb file
// there is the initial dataset.
package redis

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	// Type is the module's name in models.
	Type = types.Redis

	rdbFile    = "dump.rdb"
	maxConfig  = 1 << 20       // bytes of a *.conf file
	maxInitial = 16 << 30      // bytes of a *.rdb file
	saveWithin = 6 * time.Hour // for writing the dataset
	pauseFor   = 10 * time.Minute
	addressKey = "address" // of a mark's settings: where the instance's server answers
)

// Module runs Redis servers. A dataset is in in.StateDir/live while its server may run.
type Module struct {
	registry.Directory
	run *process.Module
}

var _ interface {
	activate.Stateful
	activate.FileState
	activate.Lister
	activate.SettingsFiller
	activate.ShellProvider
} = (*Module)(nil)

// New makes the module. Its records are in dir; servers run under k.
func New(dir string, k *keeper.Client, log *slog.Logger) *Module {
	return &Module{registry.Directory{Registry: registry.Open(dir)}, process.NewFor(Type, k, log)}
}

// address returns where the server answers.
func address(in activate.Instance) (string, error) {
	if len(in.Spec.Ports) != 1 {
		return "", fmt.Errorf("redis %q: the service needs exactly one port, but has %d", in.Service, len(in.Spec.Ports))
	}
	host := in.Spec.Host
	if host == "" {
		host = "127.0.0.1"
	}
	for _, port := range in.Spec.Ports {
		return net.JoinHostPort(host, strconv.Itoa(port)), nil
	}
	return "", nil
}

// program returns the instance as a process, whose StateDir is only the live state.
func program(in activate.Instance) (activate.Instance, error) {
	server, err := findProgram(serverProgramSuffix, in.Settings)
	if err != nil {
		return in, err
	}
	in.Spec.Command, in.Spec.Dir, in.Spec.Health = []string{server, configPath(in)}, "/", nil
	in.StateDir = statedir.Place(in.StateDir).Live()
	return in, nil
}

func configPath(in activate.Instance) string { return filepath.Join(in.StateDir, "redis.conf") }

// Prepare looks for the program, the package's files and the port.
func (m *Module) Prepare(ctx context.Context, in activate.Instance) error {
	if _, err := address(in); err != nil {
		return err
	}
	if _, err := config(in, ""); err != nil {
		return err
	}
	if err := admits(in); err != nil {
		return err
	}
	if w, err := wishesOf(in); err != nil {
		return err
	} else if w.aclFile != "" {
		if _, err := firstUsers(in, w.aclFile); err != nil {
			return fmt.Errorf("redis %q: the ACL file: %w", in.Service, err)
		}
	}
	if _, err := initial(in); err != nil {
		return err
	}
	p, err := program(in)
	if err != nil {
		return err
	}
	if err := appends(ctx, in, p.Spec.Command[0]); err != nil {
		return err
	}
	return m.run.Prepare(ctx, p)
}

// admits returns an error if the server would turn its clients away. Since version 7, a server without a password accepts only
// clients on the loopback device.
func admits(in activate.Instance) error {
	host := net.ParseIP(in.Spec.Host)
	own, err := registry.PackageFiles(in, ".conf", maxConfig)
	w, wishErr := wishesOf(in)
	if err := errors.Join(err, wishErr); err != nil || w.password(in) != "" || len(own) > 0 || in.Spec.Host == "localhost" || host != nil && host.IsLoopback() {
		return err
	}
	return fmt.Errorf("redis %q: without a password, Redis accepts connections from its own machine only: set redisPassword, or write \"protected-mode no\" in a *.conf of the package", in.Service)
}

// config returns the server's configuration. The package's comes first: the state's place and the address are ours.
func config(in activate.Instance, secret string) (string, error) {
	w, err := wishesOf(in)
	if err != nil {
		return "", err
	}
	var b strings.Builder
	if !w.saves { // a crash of the server loses a minute at most
		b.WriteString("save 60 1\n")
	}
	for _, d := range w.directives {
		if d.name != "dir" && d.name != "logfile" { // the server tries these at once, although they are overridden
			b.WriteString(d.text)
		}
	}
	// A server that writes its title over its environment would lose the mark by which the keeper knows it.
	b.WriteString("set-proc-title no\ndaemonize no\nsupervised no\nlogfile \"\"\nrdbcompression no\nrdbchecksum yes\nunixsocket \"\"\n")
	live := statedir.Place(in.StateDir).Live()
	fmt.Fprintf(&b, "dbfilename %s\ndir %s\n", rdbFile, quote(live))
	switch log, err := currentLog(live, w); {
	case err != nil:
		return "", err
	case log != nil:
		b.WriteString(log.resume())
	default:
		b.WriteString("appendonly no\n")
	}
	if w.aclFile != "" {
		fmt.Fprintf(&b, "aclfile %s\n", quote(filepath.Join(live, usersFile)))
	} else if secret != "" {
		b.WriteString(ownLine(secret))
	}
	if in.Spec.Host != "" {
		fmt.Fprintf(&b, "bind %s\n", quote(in.Spec.Host))
	}
	for _, port := range in.Spec.Ports {
		fmt.Fprintf(&b, "port %d\n", port)
	}
	if p := w.password(in); p != "" && w.admits {
		fmt.Fprintf(&b, "requirepass %s\n", quote(p))
	} else if p != "" { // the same, but only its hash is written
		b.WriteString(userLine("default", p))
	}
	return b.String(), nil
}

// quote quotes a value of the configuration: any bytes.
func quote(s string) string {
	var b strings.Builder
	for _, c := range []byte(s) {
		fmt.Fprintf(&b, `\x%02x`, c)
	}
	return `"` + b.String() + `"`
}

// initial returns the package's dataset, or "".
func initial(in activate.Instance) (string, error) {
	w, err := wishesOf(in)
	if err != nil {
		return "", err
	}
	if in.Package != "" && w.dataset != rdbFile && isFile(in.Package, w.dataset) {
		return filepath.Join(in.Package, w.dataset), nil
	}
	files, err := registry.PackageFiles(in, ".rdb", maxInitial)
	if err != nil || len(files) == 0 {
		return "", err
	}
	if len(files) > 1 {
		return "", fmt.Errorf("package of %q: it contains %d datasets (*.rdb), but only one can be loaded", in.Service, len(files))
	}
	return files[0], nil
}

// Create makes the dataset: the package's, or an empty one.
func (m *Module) Create(ctx context.Context, in activate.Instance) error {
	if there, err := m.Present(in); err != nil || there {
		return err
	}
	w, err := wishesOf(in)
	if err != nil {
		return err
	}
	// Only a new state is refused: those of earlier releases must go on starting and moving.
	from, err := initial(in)
	if err := errors.Join(err, w.checkPlaces(in)); err != nil {
		return err
	}
	if from == "" {
		return m.Make(in, true, func(dir string) error {
			return errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, rdbFile), emptyDataset(), 0o600))
		})
	}
	return m.load(ctx, in, activate.Payload{}, func(dir string) error {
		path := filepath.Join(dir, rdbFile)
		return cmp.Or(os.Mkdir(dir, 0o700), statedir.CopyFile(from, path), os.Chmod(path, 0o600))
	})
}

// Start runs the server and waits until it has loaded the dataset. A server of another instance of the component is stopped
// first.
func (m *Module) Start(ctx context.Context, in activate.Instance) error {
	addr, err := address(in)
	if err != nil {
		return err
	}
	if err := m.endOthers(ctx, in); err != nil {
		return err
	}
	if err := m.Create(ctx, in); err != nil {
		return err
	}
	p, err := program(in)
	if err != nil {
		return err
	}
	if err := m.Open(marked(in, addr)); err != nil {
		return err
	}
	if err := writeConfig(in); err != nil {
		return err
	}
	if err := m.run.Start(ctx, p); err != nil {
		return err
	}
	return m.loaded(ctx, in, addr)
}

// marked returns the instance with only the settings that its mark needs.
func marked(in activate.Instance, addr string) activate.Instance {
	settings := map[string]string{addressKey: addr, types.RedisPassword.String(): types.RedisPassword.In(in.Settings),
		types.RedisPrograms.String(): types.RedisPrograms.In(in.Settings)}
	in.Settings = settings
	return in
}

func writeConfig(in activate.Instance) error {
	secret, err := makeSecret(in)
	if err != nil {
		return err
	}
	text, err := config(in, secret)
	if err != nil {
		return err
	}
	if w, err := wishesOf(in); err != nil {
		return err
	} else if w.aclFile != "" {
		if err := writeUsers(in, w.aclFile, secret); err != nil {
			return err
		}
	}
	owner, err := statedir.OwnerOf(in.Spec)
	if err != nil {
		return err
	}
	path := configPath(in)
	if err := durable.WriteFile(path, []byte(text), 0o640); err != nil {
		return err
	}
	if owner != nil {
		return os.Chown(path, 0, owner.GID)
	}
	return nil
}

// endOthers ends the servers of other instances of the component.
func (m *Module) endOthers(ctx context.Context, in activate.Instance) error {
	entries, err := m.Active()
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.StateDir != in.StateDir || e.ID == in.ID {
			continue
		}
		other := e.Instance()
		other.Spec = activate.Spec{Grace: in.Spec.Grace}
		if err := m.end(ctx, other, e.Settings[addressKey]); err != nil {
			return err
		}
	}
	return nil
}

// loaded waits until the server answers: it accepts connections while it loads. The deadline counts from its last progress.
func (m *Module) loaded(ctx context.Context, in activate.Instance, addr string) error {
	end := time.Now().Add(in.Spec.ReadyWithin())
	var read string
	for pauses := (wait.Backoff{First: 5 * time.Millisecond, Most: time.Second}); ; {
		err := ready(ctx, addr, in)
		if err == nil {
			return nil
		}
		if now := bytesLoaded(ctx, addr, in); now != "" && now != read {
			read = now
			end = time.Now().Add(in.Spec.ReadyWithin())
		}
		if time.Now().After(end) && in.Holds.Left(in.Spec.ReadyWithin()) == 0 {
			p, perr := program(in)
			return errors.Join(&activate.NotReadyError{Within: in.Spec.ReadyWithin(), Last: err.Error()}, perr, m.run.Stop(ctx, p))
		}
		if err := pauses.Wait(ctx); err != nil {
			return err
		}
	}
}

// bytesLoaded returns how far the server has read its files; "" if it is not loading, or does not say.
func bytesLoaded(ctx context.Context, addr string, in activate.Instance) string {
	c, err := dial(ctx, addr, in)
	if err != nil {
		return ""
	}
	defer c.close()
	info, _ := c.persistence()
	return info["loading_loaded_bytes"]
}

// ready returns nil once the server answers and, if the package asks for one, writes its append-only file.
func ready(ctx context.Context, addr string, in activate.Instance) error {
	c, err := dial(ctx, addr, in)
	if err != nil {
		return err
	}
	defer c.close()
	if _, err := c.do("PING"); err != nil {
		return err
	}
	w, err := wishesOf(in)
	if err != nil || !w.appendOnly {
		return err
	}
	info, err := c.persistence()
	switch {
	case err != nil:
		return err
	case info["aof_enabled"] == "1": // it resumed from the append-only file, so the RDB file may be stale
		return c.saved(ctx, "BGSAVE", true)
	}
	return c.beginAppending(ctx)
}

// Observe returns the servers of this module.
func (m *Module) Observe(ctx context.Context) ([]activate.Running, error) { return m.run.Observe(ctx) }

// Watch calls changed whenever a server of this module starts or ends.
func (m *Module) Watch(ctx context.Context, changed func()) error { return m.run.Watch(ctx, changed) }

// Stop pauses all writes, has the server save its dataset if that changed, and ends the server.
func (m *Module) Stop(ctx context.Context, in activate.Instance) error {
	addr, _ := address(in) // a forgotten instance has no address: TERM then makes the server save and exit
	if err := m.end(ctx, in, addr); err != nil {
		return err
	}
	if own, err := m.Owns(in); err != nil || !own {
		return err
	}
	return m.Directory.Stop(ctx, in)
}

// end ends the server of an instance. If the server cannot save its dataset, it keeps running and serving its clients.
func (m *Module) end(ctx context.Context, in activate.Instance, addr string) error {
	runs, err := m.runs(ctx, in)
	if err != nil {
		return err
	}
	settled := false
	if runs {
		if settled, err = m.settle(ctx, in, addr); err != nil {
			return fmt.Errorf("stop %q: %w", in.Service, err)
		}
	}
	of := in
	in.StateDir = statedir.Place(in.StateDir).Live()
	if err := m.run.Stop(ctx, in); err != nil {
		return err
	}
	if left, _ := statedir.Place(of.StateDir).LeftByProcess(); left || statedir.Place(of.StateDir).IsAway() {
		return nil // no server has run there, or its files have left
	}
	if settled {
		return dropLogs(in.StateDir)
	}
	return gather(ctx, of)
}

func (m *Module) runs(ctx context.Context, in activate.Instance) (bool, error) {
	list, err := m.run.Observe(ctx)
	for _, r := range list {
		if r.ID == in.ID && r.Exit == nil && !r.Ending {
			return true, nil
		}
	}
	return false, err
}

// settle pauses all writes, saves the dataset, and shuts the server down. If the server does not answer, it returns
// false; TERM then makes the server save by itself.
func (m *Module) settle(ctx context.Context, in activate.Instance, addr string) (settled bool, err error) {
	c, err := dial(ctx, addr, in)
	if err != nil {
		return false, nil // TERM makes it save
	}
	defer c.close()
	if _, err := c.do("CLIENT", "PAUSE", strconv.FormatInt(pauseFor.Milliseconds(), 10), "WRITE"); err != nil {
		return false, nil // too old for PAUSE WRITE, or still loading: TERM makes it save
	}
	if err := c.saved(ctx, "SAVE", false); err != nil {
		_, unpausing := c.do("CLIENT", "UNPAUSE")
		return false, errors.Join(err, unpausing)
	}
	_, _ = c.do("SHUTDOWN", "NOSAVE") // the end of the connection is the answer
	return true, nil
}

// Dump makes a hard link to the RDB file, after a save if the server has unsaved changes.
func (m *Module) Dump(ctx context.Context, in activate.Instance, dir string, final bool) (activate.Payload, error) {
	var left []string
	p, err := m.CopyOut(in, dir, final, func(from string) (_ map[string]string, err error) {
		if left, err = copyOthers(lastWishes(in), from, dir); err != nil {
			return nil, err
		}
		return m.dump(ctx, in, from, dir)
	})
	if err != nil {
		return p, err
	}
	if p.Left, p.Server = left, readHeaderInDir(dir).server; p.Server == "" { // no server has saved it yet
		p.Server, _ = serverVersion(ctx, in.Settings, runner.Nobody()) // a stopped state needs no program
	}
	return p, nil
}

// copyOthers copies what a server keeps beside its dataset and its users, such as the cluster-config-file.
func copyOthers(w wishes, from, to string) (left []string, err error) {
	logs, err := logsIn(from)
	if err != nil {
		return nil, err
	}
	own := map[string]bool{rdbFile: true, usersFile: true, w.dataset: true, w.log.dir: true, w.log.file: true}
	for log := range logs {
		own[log.dir] = true
	}
	return statedir.Mirror{Never: func(string) bool { return false }, Leave: func(path string) bool { return own[path] || strings.HasPrefix(path, tempPrefix) }}.Copy(from, to)
}

func (m *Module) dump(ctx context.Context, in activate.Instance, from, dir string) (map[string]string, error) {
	runs, err := m.runs(ctx, in)
	if err != nil {
		return nil, err
	}
	if runs {
		addr, err := address(in)
		if err != nil {
			return nil, err
		}
		c, err := dial(ctx, addr, in)
		if err != nil {
			return nil, err
		}
		defer c.close()
		if err := c.saved(ctx, "BGSAVE", false); err != nil {
			return nil, err
		}
	}
	path := filepath.Join(dir, rdbFile)
	// The server replaces the file by another, and never writes to it.
	if err := os.Link(filepath.Join(from, rdbFile), path); err != nil {
		if err := statedir.CopyFile(filepath.Join(from, rdbFile), path); err != nil {
			return nil, err
		}
	}
	users, err := statedir.ReadFile(filepath.Join(from, usersFile), maxUsers)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, usersFile), othersIn(users), 0o600)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return examineAll(dir)
}

// examineAll returns the facts of the RDB file and of the ACL file in dir.
func examineAll(dir string) (map[string]string, error) {
	facts, err := examine(filepath.Join(dir, rdbFile))
	if err != nil {
		return nil, err
	}
	users, err := statedir.ReadFile(filepath.Join(dir, usersFile), maxUsers)
	if err == nil {
		sum := sha256.Sum256(othersIn(users))
		facts["users"] = hex.EncodeToString(sum[:16])
	} else if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return facts, err
}

// Delete removes the dataset and the configuration, which may hold a password.
func (m *Module) Delete(ctx context.Context, in activate.Instance) error {
	if there, err := m.Present(in); err != nil {
		return err
	} else if there {
		if err := m.Deletable(in); err != nil {
			return err
		}
	}
	for _, path := range []string{configPath(in), secretPath(in)} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return m.Directory.Delete(ctx, in)
}

// Verify reads the dataset's file again.
func (m *Module) Verify(_ context.Context, in activate.Instance, p activate.Payload) error {
	return m.Compare(in, p, func(dir string, _ bool) (map[string]string, error) { return examineAll(dir) })
}
