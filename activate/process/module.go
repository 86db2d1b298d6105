package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Type is the module's name in models.
const Type = types.Process

// Module runs programs under a keeper. The keeper knows what runs; managed states have marks.
type Module struct {
	keeper *keeper.Client
	log    *slog.Logger
	prefix string             // of the keeper's ids that are this module's: process:INSTANCE#ATTEMPT
	marks  *registry.Registry // nil: the states are another module's
	forks  chan struct{}      // holds one for each start that is being launched
	ports  portPool

	probing atomic.Int64 // starts that are being probed
}

var _ interface {
	activate.Module
	activate.Armer
	activate.HealthChecker
	activate.Launcher
	activate.Lister
	activate.OutputReader
} = (*Module)(nil)

// New makes the module. Its marks are in dir. The client k stays valid when the keeper restarts.
func New(dir string, k *keeper.Client, log *slog.Logger) *Module {
	m := NewFor(Type, k, log)
	m.marks = registry.Open(dir)
	return m
}

// NewFor makes a Module that runs programs for another module. Its starts are visible only to that module.
func NewFor(module string, k *keeper.Client, log *slog.Logger) *Module {
	return &Module{keeper: k, log: log, prefix: module + ":", forks: make(chan struct{}, maxForks),
		ports: portPool{taken: map[int]time.Time{}}}
}

func (m *Module) keeperID(inst string, attempt int) string {
	return m.prefix + inst + "#" + strconv.Itoa(attempt)
}

// parseID reverses keeperID. ok is false for the id of another module.
func (m *Module) parseID(id string) (inst string, attempt int, ok bool) {
	rest, ok := strings.CutPrefix(id, m.prefix)
	i := strings.LastIndexByte(rest, '#')
	if !ok || i < 0 {
		return "", 0, false
	}
	attempt, err := strconv.Atoi(rest[i+1:])
	return rest[:i], attempt, err == nil
}

// Prepare checks the spec, the command, the user and the ports. A port may still be held by an instance that this one
// replaces, or by an earlier attempt.
func (m *Module) Prepare(ctx context.Context, in activate.Instance) error {
	if in.Spec.Launch.Image && !confine.CanView() {
		return fmt.Errorf("run %q from its image: the agent is not root, or may not mount file systems", in.Service)
	}
	if in.Spec.Launch.Nix && !confine.CanView() {
		return fmt.Errorf("mount /nix/store for %q: the agent is not root, or may not mount file systems", in.Service)
	}
	if _, err := m.spec(in); err != nil {
		return err
	}
	if h := in.Spec.Health; h != nil {
		if _, err := newProbe(in); err != nil {
			return err
		}
	}
	replaced := append(slices.Clone(in.Replaces), in.ID)
	mine := func(pid int) bool {
		if pid == 0 {
			return false
		}
		id, err := m.keeper.Owner(ctx, pid)
		_, start, _ := strings.Cut(id, ":") // the service may have had another type
		inst, _, ok := m.parseID(m.prefix + start)
		return err == nil && ok && slices.Contains(replaced, inst)
	}
	for _, name := range sortedPorts(in.Spec) {
		if in.Spec.Floating || len(in.Replaces) > 0 { // the address of a replaced instance ends with that instance
			if held, err := m.keeper.HasAddress(ctx, in.Spec.Host, in.Spec.Ports[name]); err != nil {
				return err
			} else if held {
				continue
			}
		}
		if err := activate.CheckPort(ctx, name, in.Spec.Host, in.Spec.Ports[name], mine); err != nil {
			return err
		}
	}
	return nil
}

func sortedPorts(s activate.Spec) []string {
	return slices.SortedFunc(maps.Keys(s.Ports), func(a, b string) int {
		return cmp.Or(s.Ports[a]-s.Ports[b], strings.Compare(a, b))
	})
}

// spec returns the keeper's spec for the instance.
func (m *Module) spec(in activate.Instance) (keeper.Spec, error) {
	_, isDatabase := DatabaseOf(in)
	in, root, err := place(in)
	if err != nil {
		return keeper.Spec{}, err
	}
	id, err := identify(in)
	if err != nil {
		return keeper.Spec{}, err
	}
	if id.user != nil && id.user.UID == 0 && !in.Spec.MayBeRoot {
		return keeper.Spec{}, fmt.Errorf("run %q as root: this node lets no service run as root (to allow it, use isonomia node allow --allow-root)", in.Service)
	}
	start := m.keeperID(in.ID, in.Attempt)
	notify, access := m.keeper.NotifyPath(start), cmp.Or(in.Spec.Launch.Supervision.NotifyAccess, state.NotifyAuto)
	if access == state.NotifyNone {
		notify = ""
	}
	env, err := environ(in, id, notify)
	if err != nil {
		return keeper.Spec{}, err
	}
	argv, err := find(in, in.Spec.Command, env)
	if err != nil {
		return keeper.Spec{}, err
	}
	dir := workDir(in)
	if fi, err := os.Stat(hostPathInClosure(in, dir)); root == nil && filepath.Clean(dir) != in.StateDir && (err != nil || !fi.IsDir()) { // Start makes StateDir
		return keeper.Spec{}, fmt.Errorf("working directory %q: %w", dir, cmp.Or(err, errors.New("not a directory")))
	}
	ports, err := ownPorts(in.Spec)
	if err != nil {
		return keeper.Spec{}, err
	}
	var own map[string]int
	if in.Spec.Floating || in.Spec.Launch.Sockets != "" {
		own = in.Spec.Ports
	}
	return addContainerSpec(in, keeper.Spec{
		Ports: own, Sockets: in.Spec.Sockets, Host: in.Spec.Host, ID: start, Argv: append(argv, in.Spec.Args...), Env: env, Dir: inCopy(in, dir), User: id.user,
		LogDir: in.LogDir, LogName: in.LogName(), Notify: notify, Grace: in.Spec.StopGrace(), Launch: in.Spec.Launch, Leased: in.Exclusive, Watchdog: in.Spec.Watchdog,
		System: in.System, Service: in.Service, Instance: in.ID, OwnNetwork: usesNetworkGateway(in), Closed: in.Spec.Closed, ServicesOnly: in.Spec.ServicesOnly, Floating: in.Spec.Floating, NotifyAccess: access,
		Reserved: in.Spec.Needs[state.AttrMemory] / needsUnit, Database: isDatabase, Addresses: in.Spec.Addresses,
		Limits: limits(in), Tmp: privateTmp(in, id, m.keeper.Home()), Root: root, Closures: nixClosureDirs(in), Own: ports, Names: systemForHostsFile(in, id),
	})
}

// Observe returns the keeper's starts that belong to this module.
func (m *Module) Observe(ctx context.Context) ([]activate.Running, error) {
	list, err := m.keeper.ListBelow(ctx, m.prefix)
	if err != nil {
		return nil, err
	}
	all := make([]activate.Running, 0, len(list))
	for _, s := range list {
		if inst, attempt, ok := m.parseID(s.ID); ok {
			all = append(all, running(inst, attempt, s))
		}
	}
	slices.SortFunc(all, func(a, b activate.Running) int {
		return cmp.Or(strings.Compare(a.ID, b.ID), a.Attempt-b.Attempt)
	})
	return all, nil
}

func running(inst string, attempt int, s keeper.Status) activate.Running {
	r := activate.Running{ID: inst, Attempt: attempt, PID: s.PID, StartedAt: s.StartedAt, Age: s.Age,
		Ending: s.State == keeper.Stopping, Start: s.ID, Ports: s.Ports, Hung: s.Hung, Armed: s.State == keeper.Armed}
	if s.State == keeper.Exited {
		e := exit(*s.Exit)
		r.Exit = &e
	}
	return r
}

func exit(e keeper.Exit) activate.Exit {
	return activate.Exit{Code: e.Code, Signal: int(e.Signal), At: e.At, After: e.After, Unleased: e.Unleased, OutOfMemory: e.OutOfMemory, Memory: e.Memory, Largest: e.Largest, Stopped: e.Stopped}
}

// Watch calls changed whenever something of this module starts, ends or is forgotten.
func (m *Module) Watch(ctx context.Context, changed func()) error {
	changed()
	return m.keeper.Watch(ctx, "", func(s keeper.Status) bool {
		if strings.HasPrefix(s.ID, m.prefix) {
			changed()
		}
		return true
	})
}

// Stop ends every attempt of the instance and forgets how it ended.
func (m *Module) Stop(ctx context.Context, in activate.Instance) error {
	attempts, err := m.attempts(ctx, in)
	if err == nil {
		err = m.end(ctx, in, attempts)
	}
	if err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(in.RunDir), os.RemoveAll(in.SecretsDir)); err != nil {
		return fmt.Errorf("remove the run directory of %q: %w", in.Service, err)
	}
	return m.markStopped(in)
}

// attempts returns the keeper's starts of the instance.
func (m *Module) attempts(ctx context.Context, in activate.Instance) ([]keeper.Status, error) {
	return m.keeper.ListBelow(ctx, m.prefix+in.ID+"#")
}

// end stops and forgets attempts of the instance.
func (m *Module) end(ctx context.Context, in activate.Instance, attempts []keeper.Status) error {
	for _, s := range attempts {
		if s.State != keeper.Exited {
			if _, err := m.kill(ctx, s.ID, in.Spec); err != nil {
				return err
			}
		}
		if err := m.keeper.Forget(ctx, s.ID); err != nil {
			return err
		}
	}
	return nil
}

// kill stops one start and waits until nothing of it is left.
func (m *Module) kill(ctx context.Context, id string, s activate.Spec) (keeper.Status, error) {
	if err := m.keeper.Stop(ctx, id, s.StopGrace()); err != nil && !errors.Is(err, keeper.ErrUnknownID) {
		return keeper.Status{}, err
	}
	st, err := m.keeper.Await(ctx, id)
	if err != nil {
		return st, fmt.Errorf("wait for pid %d to exit: %w", st.PID, err)
	}
	return st, nil
}
