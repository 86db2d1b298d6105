package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// Each service that uses a database by its URL has its own login there. State lists these services: they are the ones that get the
// password. So adding a login needs no restart. The database's node creates logins when the database starts, when a dependent is about to
// start, and soon after any other change.

// loginPatience is how long the start of a service waits for its login. A program that starts without one reports that itself.
const loginPatience = 20 * time.Second

// readPatience is how long a node tries to learn of the newest users of its databases.
const readPatience = 2 * time.Second

// Logins manages the logins of the databases on this node.
type Logins struct {
	*instances
	busy locks.ByName // instances whose logins are made

	mu   sync.Mutex
	made map[string]madeLogins // by instance; guarded by mu
}

// madeLogins are the versions of passwords that an instance was given under a claim.
type madeLogins struct {
	claim    uint64
	versions map[string]uint64
}

// loginsTo returns the passwords of a database's users. It fails unless this node can read all of them, because a missing password would
// remove its login.
func (i *instances) loginsTo(s *state.State, r state.InstanceSpec) (map[string][]byte, error) {
	r.Spec.Secrets = state.LoginsTo(s, r.System, r.Service)
	values, err := i.cfg.Secrets.Open(s, r)
	if err != nil {
		return nil, err
	}
	byUser := map[string][]byte{}
	for name, value := range values {
		_, user, _ := state.LoginOf(name)
		byUser[user] = value
	}
	return byUser, nil
}

// settle updates the logins of all local databases to match State.
func (l *Logins) settle(ctx context.Context, s *state.State) {
	for r := range l.active(s) {
		if err := l.set(ctx, s, r); err != nil && ctx.Err() == nil {
			l.cfg.Log.Warn("cannot update the logins to a database", "service", r.Service, "err", err) // it is tried again
		}
	}
}

// set updates the logins of one database.
func (l *Logins) set(ctx context.Context, s *state.State, r state.Instance) error {
	keeper, ok := moduleAs[activate.LoginSetter](l.modules, r.Spec.Type)
	if !ok || r.Phase != state.Active {
		return nil
	}
	defer l.busy.Lock(r.Key)()
	is := madeLogins{r.Claim, state.LoginsTo(s, r.System, r.Service)}
	l.mu.Lock()
	was := l.made[r.Key]
	l.mu.Unlock()
	if was.claim == is.claim && maps.Equal(was.versions, is.versions) {
		return nil
	}
	in, err := l.of(s, r.InstanceSpec, r.Claim), error(nil)
	if in.Logins, err = l.loginsTo(s, r.InstanceSpec); err == nil {
		err = keeper.SetLogins(ctx, in)
	}
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.made == nil {
		l.made = map[string]madeLogins{}
	}
	l.made[r.Key] = is
	return nil
}

// await asks the databases that an instance uses to create its logins, and waits for them.
func (l *Logins) await(ctx context.Context, s *state.State, r state.Instance) error {
	if r.Phase == state.Active || l.served.Load() != nil {
		return nil // a restart, or an offline start: it has its logins, and its database may be recovering
	}
	ctx, cancel := context.WithTimeout(ctx, loginPatience)
	defer cancel()
	for _, name := range state.SortedKeys(r.Spec.Secrets) {
		database, _, login := state.LoginOf(name)
		if !login {
			continue
		}
		for _, d := range s.ServiceInstances(r.System, database) {
			if d.Obsolete || d.Phase != state.Active {
				continue // it makes them at its start
			}
			err := l.ask(ctx, d)
			for ; errors.As(err, new(*api.Error)) && ctx.Err() == nil; err = l.ask(ctx, d) { // else nobody answered
				wait.For(ctx, 200*time.Millisecond)
			}
			if err != nil {
				l.cfg.Log.Warn("cannot confirm that the service's database login is ready", "service", r.Service, "database", database, "err", err)
			}
		}
	}
	return nil
}

func (l *Logins) ask(ctx context.Context, d state.Instance) error {
	if d.Node == l.cfg.Node {
		return l.refresh(ctx, d.Key)
	}
	_, err := rpc.Ask(ctx, rpc.Logins, l.cfg.Peers, d.Node, rpc.LoginsRequest{Instance: d.Key})
	return err
}

// Handle answers another node that is about to start a user of a database here. It makes only what State asks for, so every member may ask.
func (l *Logins) Handle(ctx context.Context, body []byte) ([]byte, error) {
	var of rpc.LoginsRequest
	if err := json.Unmarshal(body, &of); err != nil {
		return nil, fmt.Errorf("decode the request: %w", err)
	}
	return nil, l.refresh(ctx, of.Instance)
}

// refresh updates the logins of a database by the newest State.
func (l *Logins) refresh(ctx context.Context, instance string) error {
	reading, cancel := context.WithTimeout(ctx, readPatience)
	defer cancel()
	s, err := l.cfg.Replica.Read(reading)
	if err != nil { // without a quorum services start, too
		s = l.cfg.Replica.State()
	}
	if err := l.set(ctx, s, s.Instances.At(instance)); err != nil {
		return &api.Error{Code: api.CodeFailed, Message: err.Error()}
	}
	return nil
}
