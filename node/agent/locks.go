package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// A service can veto its replacement. Before anything stops, the old instance is locked: its lock command may take time, or refuse, which
// ends the deployment. Rollbacks do not ask. If the instance stays after all, it is unlocked. Some modules implement locking themselves. A
// scheduled job needs no command: its current run finishes first.

// UpgradeLocks tracks the locked instances of this node.
type UpgradeLocks struct {
	instances *instances
	mu        sync.Mutex      // guards what follows
	held      map[string]bool // by instance that was asked: whether it has agreed. Each has a file, too
}

const lockedFile = "locked" // in an instance's RunDir

// restore finds what was locked before the agent started.
func (l *UpgradeLocks) restore() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key := range l.instances.cfg.Replica.State().Instances.Prefix(l.instances.cfg.Node + "/") {
		if _, err := os.Stat(l.file(key)); err == nil {
			l.held[key] = false
		}
	}
}

func (l *UpgradeLocks) file(key string) string {
	return filepath.Join(l.instances.dir.run(key), lockedFile)
}

// errLate says that a command of an instance took too long.
var errLate = errors.New("has not ended")

// stays is the refusal of an instance to be replaced. No further try follows it.
type stays struct{ error }

// lockOld locks the instances that r replaces: on this node, and on nodes that the service leaves.
func (l *UpgradeLocks) lockOld(ctx context.Context, s *state.State, r state.Instance) error {
	all := s.ServiceInstances(r.System, r.Service)
	for _, old := range all {
		var err error
		switch {
		case !reconcile.RunsOut(s, old) && !l.mustAsk(s, old):
		case !isLocker(r, old, all):
		case old.Node == l.instances.cfg.Node:
			err = l.lock(ctx, s, old)
		case !slices.ContainsFunc(all, func(o state.Instance) bool { return o.Node == old.Node && !o.Obsolete }):
			err = l.lockThere(ctx, old)
		}
		if api.CodeOf(err) == api.CodeConflict {
			return stays{err}
		} else if err != nil {
			return err
		}
	}
	return nil
}

// isLocker reports whether r is the one among its siblings that locks old: the one with its index, or else the first.
func isLocker(r, old state.Instance, all []state.Instance) bool {
	follows := func(o state.Instance) bool { return o.Node == r.Node && o.Index == old.Index && !o.Obsolete }
	return r.Index == old.Index || r.Index == 0 && !slices.ContainsFunc(all, follows)
}

// lockThere locks an instance on another node. It needs no timeout: that node applies the lock's timeout, and a dead connection ends by
// itself.
func (l *UpgradeLocks) lockThere(ctx context.Context, old state.Instance) error {
	cfg, req := l.instances.cfg, rpc.LockRequest{System: old.System, Service: old.Service, Instance: old.Key}
	_, err := rpc.AskPatiently(ctx, rpc.Lock, cfg.Peers, old.Node, req, restartPatience, cfg.isDown)
	return err
}

// Handle answers the rpc.LockRequest of a node to which a service moves.
func (l *UpgradeLocks) Handle(ctx context.Context, body []byte) ([]byte, error) {
	var req rpc.LockRequest
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, fmt.Errorf("decode the request: %w", err)
	}
	s, err := l.instances.cfg.Replica.Read(ctx)
	if err != nil {
		return nil, err
	}
	if old := s.Instances.At(req.Instance); old.Node == l.instances.cfg.Node && old.System == req.System && old.Service == req.Service {
		defer l.instances.wake() // to unlock it, if the deployment has ended meanwhile
		return nil, l.lock(ctx, s, old)
	}
	return nil, nil
}

// lock returns when an instance of this node may be replaced. Its refusal has api.CodeConflict.
func (l *UpgradeLocks) lock(ctx context.Context, s *state.State, old state.Instance) error {
	if old.IsJob() {
		if err := l.awaitRun(ctx, old.Key); err != nil {
			return err
		}
	}
	l.mu.Lock()
	agreed := l.held[old.Key]
	l.mu.Unlock()
	if agreed || !l.mustAsk(s, old) {
		return nil
	}
	if err := l.hold(old.Key, false); err != nil { // before it is asked: it may have to be unlocked after a crash
		return err
	}
	err := l.ask(ctx, s, old)
	if err == nil {
		return l.hold(old.Key, true)
	}
	if ctx.Err() == nil && !errors.Is(err, errLate) { // a lock that was cut off may be half done
		l.forget(old.Key)
	}
	return &api.Error{Code: api.CodeConflict, Message: "the service may not be replaced now, because its running instance could not be locked for the update: " + err.Error()}
}

// awaitRun waits for the process of a job to end. The agent loop ends one that takes longer than its model allows.
func (l *UpgradeLocks) awaitRun(ctx context.Context, key string) error {
	for ; ctx.Err() == nil; wait.For(ctx, 250*time.Millisecond) {
		s := l.instances.cfg.Replica.State()
		old := s.Instances.At(key)
		if !reconcile.RunsOut(s, old) {
			return nil
		}
		all, err := l.instances.modules.of(old.Spec.Type).Observe(ctx) // the loop's last look may be from before the start
		if err == nil && old.Phase == state.Active && !slices.ContainsFunc(all, func(p activate.Running) bool { return p.ID == key && p.Exit == nil }) {
			return nil
		}
	}
	return ctx.Err()
}

// mustAsk reports whether an instance must be locked before it is replaced. That is only so in a deploy, not in a rollback or a failover.
func (l *UpgradeLocks) mustAsk(s *state.State, old state.Instance) bool {
	g, _ := s.Generation(old.System, s.Systems.At(old.System).Generation)
	return g.Kind == state.KindDeploy && old.Obsolete && old.Phase == state.Active && l.canLock(old)
}

func (l *UpgradeLocks) canLock(r state.Instance) bool {
	m, err := l.instances.modules.get(r.Spec.Type)
	if err != nil {
		return false
	}
	_, own := m.Module.(activate.Locker)
	return own || r.Update != nil && len(r.Update.Lock) > 0
}

func (l *UpgradeLocks) ask(ctx context.Context, s *state.State, old state.Instance) error {
	m, err := l.instances.modules.get(old.Spec.Type)
	if err != nil {
		return err
	}
	if own, ok := m.Module.(activate.Locker); ok {
		return own.Lock(ctx, l.instances.of(s, old.InstanceSpec, old.Claim))
	}
	return l.command(ctx, old, old.Update.Lock, cmp.Or(old.Update.LockFor, state.DefaultLockFor))
}

// command runs a command of the instance beside its process.
func (l *UpgradeLocks) command(ctx context.Context, r state.Instance, argv []string, within time.Duration) error {
	pid := l.instances.own.pid(r.Key)
	if pid == 0 {
		return nil // nobody is there to be asked
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	given, err := l.instances.environment(ctx, r.Key)
	if err != nil {
		return err
	}
	said, code, err := process.Beside{Argv: argv, Given: given}.Ask(ctx, pid)
	switch said = l.instances.withoutSecrets(l.instances.cfg.Replica.State(), r.InstanceSpec, said); {
	case ctx.Err() != nil:
		return fmt.Errorf("%s %w within %v", argv[0], errLate, within)
	case err != nil:
		return err
	case code != 0:
		return fmt.Errorf("%s exited with status %d: %s", argv[0], code, cmp.Or(said, "it said nothing"))
	}
	return nil
}

func (l *UpgradeLocks) hold(key string, agreed bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.held[key] = agreed
	if err := os.MkdirAll(filepath.Dir(l.file(key)), 0o755); err != nil {
		return err
	}
	return os.WriteFile(l.file(key), nil, 0o600)
}

func (l *UpgradeLocks) forget(key string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.held, key)
	_ = os.Remove(l.file(key))
}

// settle unlocks the instances that stay or were replaced, and forgets those that are gone.
func (l *UpgradeLocks) settle(ctx context.Context, s *state.State) {
	l.mu.Lock()
	held := maps.Clone(l.held)
	l.mu.Unlock()
	for key := range held {
		old, ok := s.Instances.Get(key)
		switch now, there := l.successor(s, old); {
		case !ok:
			l.forget(key)
		case !old.Obsolete:
			l.unlock(ctx, s, key, old)
		case old.Phase.Alive():
		case !there:
			l.forget(key)
		case now.Phase == state.Active:
			l.unlock(ctx, s, key, now)
		}
	}
}

// successor returns what replaced an instance here.
func (l *UpgradeLocks) successor(s *state.State, old state.Instance) (state.Instance, bool) {
	for _, r := range s.ServiceInstances(old.System, old.Service) {
		if r.Node == l.instances.cfg.Node && !r.Obsolete {
			return r, true
		}
	}
	return state.Instance{}, false
}

// unlock unlocks an instance once, in the background. A replaced process needs no unlock command.
func (l *UpgradeLocks) unlock(ctx context.Context, s *state.State, key string, r state.Instance) {
	l.forget(key)
	m, err := l.instances.modules.get(r.Spec.Type)
	if err != nil {
		return
	}
	go func() {
		if own, ok := m.Module.(activate.Locker); ok {
			err = own.Unlock(ctx, l.instances.of(s, r.InstanceSpec, r.Claim))
		} else if r.Key == key && r.Update != nil && len(r.Update.Unlock) > 0 {
			err = l.command(ctx, r, r.Update.Unlock, state.DefaultLockFor)
		}
		if err != nil {
			l.instances.cfg.emit("unlock", r.InstanceSpec, "the service could not be unlocked: %v", err)
		}
	}()
}
