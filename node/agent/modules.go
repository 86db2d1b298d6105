package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/mirror/drbd"
	"github.com/isonomia-mesh/isonomia/activate/modules/dysnomia"
	"github.com/isonomia-mesh/isonomia/activate/modules/echo"
	"github.com/isonomia-mesh/isonomia/activate/modules/fileset"
	"github.com/isonomia-mesh/isonomia/activate/modules/git"
	"github.com/isonomia-mesh/isonomia/activate/modules/installed"
	"github.com/isonomia-mesh/isonomia/activate/modules/mysql"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver"
	"github.com/isonomia-mesh/isonomia/activate/modules/postgresql"
	"github.com/isonomia-mesh/isonomia/activate/modules/redis"
	"github.com/isonomia-mesh/isonomia/activate/modules/sqlite"
	"github.com/isonomia-mesh/isonomia/activate/modules/subversion"
	"github.com/isonomia-mesh/isonomia/activate/modules/systemd"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Modules whose instances live in external servers poll those servers. The agent loop does not wait for a slow poll.
const (
	pollPatience = 250 * time.Millisecond // of one look of the loop
	pollTimeout  = 30 * time.Second       // for all servers of a type
	pollEvery    = 10 * time.Second       // while there are instances: no server tells that a database went
)

// errPolling is the answer while it is not known yet what there is.
var errPolling = errors.New("the module's servers are still being queried")

// module runs the instances of one type, and keeps what was seen of them last.
type module struct {
	typ string
	activate.Module
	underKeeper bool // its instances run under the keeper, which is watched as a whole
	polled      bool // Observe asks servers, and may take its time

	mu      sync.Mutex // guards what follows
	changes uint64     // how often something was done to an instance
	answer  answer
	polling chan struct{} // closed when the poll under way is over; nil: none is
}

// answer is the result of one observation.
type answer struct {
	seen    []activate.Running
	err     error
	at      time.Time // when it was there; zero: never
	changes uint64    // when they were asked
}

type modules []*module

// moduleTypes has the module of each type. None reads or starts anything before it is asked to.
var moduleTypes = []struct {
	typ         string
	open        func(dir string, k *keeper.Client, log *slog.Logger) activate.Module
	available   func() error // why the type's programs are not here; nil: it needs none
	underKeeper bool         // see module
	polled      bool
}{
	{typ: dysnomia.Type, open: func(dir string, _ *keeper.Client, _ *slog.Logger) activate.Module { return dysnomia.New(dir) }},
	{typ: echo.Type, open: func(_ string, k *keeper.Client, log *slog.Logger) activate.Module { return echo.New(k, log) }, underKeeper: true},
	{typ: fileset.Type, open: func(dir string, _ *keeper.Client, _ *slog.Logger) activate.Module { return fileset.New(dir) }},
	{typ: fileset.VolumeType, open: func(dir string, _ *keeper.Client, _ *slog.Logger) activate.Module { return fileset.NewVolume(dir) }},
	{typ: git.Type, open: func(dir string, _ *keeper.Client, _ *slog.Logger) activate.Module { return git.New(dir) }, available: git.Available},
	{typ: installed.Type, open: func(dir string, _ *keeper.Client, _ *slog.Logger) activate.Module {
		return installed.New(dir, filepath.Join(dir, "..", "..", "installed"))
	}},
	{typ: types.Mirror, open: func(dir string, _ *keeper.Client, _ *slog.Logger) activate.Module {
		return mirrorModule{registry.Open(dir)}
	}, available: drbd.Installed},
	{typ: mysql.Type, open: func(dir string, _ *keeper.Client, _ *slog.Logger) activate.Module { return mysql.New(dir) }, available: mysql.Available, polled: true},
	{typ: pgserver.Type, open: func(dir string, k *keeper.Client, log *slog.Logger) activate.Module { return pgserver.New(dir, k, log) }, available: pgserver.Available, underKeeper: true},
	{typ: postgresql.Type, open: func(dir string, _ *keeper.Client, _ *slog.Logger) activate.Module { return postgresql.New(dir) }, available: postgresql.Available, polled: true},
	{typ: process.JobType, open: func(dir string, k *keeper.Client, log *slog.Logger) activate.Module {
		return process.NewJob(dir, k, log)
	}, underKeeper: true},
	{typ: process.Type, open: func(dir string, k *keeper.Client, log *slog.Logger) activate.Module { return process.New(dir, k, log) }, underKeeper: true},
	{typ: redis.Type, open: func(dir string, k *keeper.Client, log *slog.Logger) activate.Module { return redis.New(dir, k, log) }, available: redis.Available, underKeeper: true},
	{typ: sqlite.Type, open: func(dir string, _ *keeper.Client, _ *slog.Logger) activate.Module { return sqlite.New(dir) }},
	{typ: systemd.Type, open: func(dir string, _ *keeper.Client, _ *slog.Logger) activate.Module { return systemd.New(dir) }, available: systemd.Available, polled: true},
	{typ: subversion.Type, open: func(dir string, _ *keeper.Client, _ *slog.Logger) activate.Module { return subversion.New(dir) }, available: subversion.Available},
}

// openModules makes the modules, which keep what they remember below dir.
func openModules(dir paths, k *keeper.Client, secrets Secrets, log *slog.Logger) modules {
	var all modules
	for _, m := range moduleTypes {
		opened := m.open(dir.module(m.typ), k, log)
		if remembers, ok := opened.(activate.SettingsFiller); ok && secrets != nil {
			remembers.FillSettings(secrets.Fill)
		}
		all = append(all, &module{typ: m.typ, Module: opened, underKeeper: m.underKeeper, polled: m.polled})
	}
	return all
}

// AvailableTypes returns the types of services whose programs this machine has, in order.
func AvailableTypes() []string {
	var names []string
	for _, m := range moduleTypes {
		if m.available == nil || m.available() == nil {
			names = append(names, m.typ)
		}
	}
	slices.Sort(names)
	return names
}

// Installations returns the attributes of a node that describe this machine's programs for the servers that Isonomia runs.
func Installations(ctx context.Context) map[string]string {
	return map[string]string{types.AttrPostgreSQL: cmp.Or(types.FormatInstallations(pgserver.Installations(ctx)), state.None)}
}

// of returns the module of a type, or nil.
func (all modules) of(typ string) *module {
	if i := slices.IndexFunc(all, func(m *module) bool { return m.typ == typ }); i >= 0 {
		return all[i]
	}
	return nil
}

// modulesWith returns the modules that have an ability, by type.
func modulesWith[Ability any](all modules) map[string]Ability {
	able := map[string]Ability{}
	for _, m := range all {
		if a, ok := m.Module.(Ability); ok {
			able[m.typ] = a
		}
	}
	return able
}

// get is of with an error to show.
func (all modules) get(typ string) (*module, error) {
	if m := all.of(typ); m != nil {
		return m, nil
	}
	return nil, fmt.Errorf("type %q: this node has no module for it", typ)
}

// stateful returns the module of a type that can save states.
func (all modules) stateful(typ string) (activate.Stateful, error) {
	m, err := all.get(typ)
	if err != nil {
		return nil, err
	}
	s, ok := m.Module.(activate.Stateful)
	if !ok {
		return nil, fmt.Errorf("type %q: services of this type have no data that could be saved", typ)
	}
	return s, nil
}

// observe returns what there is of a type, at most pollEvery old and not older than the last change. If a polled type
// does not answer in time for the loop, the error is errPolling, and done is called once the answer is there.
func (m *module) observe(ctx context.Context, done func()) ([]activate.Running, error) {
	if !m.polled {
		return m.look(ctx)
	}
	patience := time.NewTimer(pollPatience)
	defer patience.Stop()
	for {
		m.mu.Lock()
		if m.known() {
			a := m.answer
			m.mu.Unlock()
			return a.seen, a.err
		}
		if m.polling == nil {
			m.polling = make(chan struct{})
			go m.poll(ctx, m.changes, done)
		}
		polling := m.polling
		m.mu.Unlock()
		select {
		case <-polling:
		case <-patience.C:
			return nil, errPolling
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// known reports whether the last answer still holds. m.mu is held.
func (m *module) known() bool {
	return !m.answer.at.IsZero() && m.answer.changes == m.changes && time.Since(m.answer.at) < pollEvery
}

// look observes at once, unless nothing changed since it did.
func (m *module) look(ctx context.Context) ([]activate.Running, error) {
	m.mu.Lock()
	seen, known, changes := m.answer.seen, m.known(), m.changes
	m.mu.Unlock()
	if known {
		return seen, nil
	}
	seen, err := m.Observe(ctx)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.answer = answer{seen: seen, at: time.Now(), changes: changes}
	return seen, nil
}

// poll asks the servers of a type once. It ends by itself, within pollTimeout.
func (m *module) poll(ctx context.Context, changes uint64, done func()) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	seen, err := m.Observe(ctx)
	m.mu.Lock()
	m.answer = answer{seen: seen, err: err, at: time.Now(), changes: changes}
	close(m.polling)
	m.polling = nil
	m.mu.Unlock()
	done()
}

// changed invalidates the cached observation, after an operation on an instance.
func (m *module) changed() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.changes++
}

// hasInstances reports whether there were any when they were polled last.
func (m *module) hasInstances() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.answer.seen) > 0
}

// watch calls wake when an instance changes that is not under the keeper, until ctx ends.
func (all modules) watch(ctx context.Context, log *slog.Logger, wake func()) {
	var loops sync.WaitGroup
	defer loops.Wait()
	for _, m := range all {
		if m.underKeeper {
			continue
		}
		changed := func() { m.changed(); wake() }
		loops.Go(func() {
			for ctx.Err() == nil {
				err := m.Watch(ctx, changed)
				if ctx.Err() == nil {
					log.Warn("cannot watch instances for changes; will try again", "type", m.typ, "err", err)
					wait.For(ctx, time.Second)
				}
			}
		})
		if m.polled {
			loops.Go(func() {
				for ctx.Err() == nil {
					if wait.For(ctx, pollEvery); m.hasInstances() {
						changed()
					}
				}
			})
		}
	}
}

// forgotten returns an instance of which State knows nothing any more, as far as its module remembers it.
func (m *module) forgotten(inst string) activate.Instance {
	in := activate.Instance{ID: inst, Type: m.typ}
	l, ok := m.Module.(activate.Lister)
	if !ok {
		return in
	}
	active, _ := l.Activated() // what cannot be read is told by Observe
	for _, known := range active {
		if known.ID == inst {
			in = known
			in.Type = m.typ
		}
	}
	return in
}

// launching reports whether a process waits for its launch.
func (all modules) launching() bool {
	for _, m := range all {
		if l, ok := m.Module.(activate.Launcher); ok && l.Launching() {
			return true
		}
	}
	return false
}

// moduleAs returns the module of a type, if there is one and it has the ability.
func moduleAs[Ability any](all modules, typ string) (able Ability, ok bool) {
	if m := all.of(typ); m != nil {
		able, ok = m.Module.(Ability)
	}
	return able, ok
}

func findSQLiteDatabases(dir string) ([]string, error) { return sqlite.FindAll(dir) }

func rewriteSQLiteDatabases(ctx context.Context, dir string, names []string, scratch string) error {
	return sqlite.RewriteAll(ctx, dir, names, scratch)
}
