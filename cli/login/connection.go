package login

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// checkEvery is how often a connected login asks its manager about the cluster. An election takes less.
const checkEvery = 3 * time.Second

// manager is a connection to one, with its first answer.
type manager struct {
	visit interface {
		Dial(context.Context) (net.Conn, error)
		Close() error
	}
	address   string
	entrance  api.Entrance
	hasLeader bool
}

func (m *manager) close() {
	if m != nil {
		_ = m.visit.Close()
	}
}

// AlsoTry adds addresses (HOST[:PORT]) at which managers may be. They must prove themselves like the known ones.
func (l *Login) AlsoTry(addresses ...string) {
	l.connecting.Lock()
	defer l.connecting.Unlock()
	for _, address := range addresses {
		l.further = append(l.further, mesh.Endpoint{Address: withPort(address)})
	}
}

// dial opens a stream to the present manager, or to another one. Requests stay with one, because it has their uploads.
func (l *Login) dial(ctx context.Context) (net.Conn, error) {
	l.connecting.Lock()
	defer l.connecting.Unlock()
	if l.manager != nil {
		if c, err := l.stream(ctx, l.manager); err == nil || ctx.Err() != nil {
			return c, err
		}
	}
	m, err := l.find(ctx, l.further)
	if err != nil {
		return nil, err
	}
	l.use(m)
	return l.stream(ctx, m)
}

func (l *Login) stream(ctx context.Context, m *manager) (net.Conn, error) {
	c, err := m.visit.Dial(ctx)
	if err != nil {
		return nil, l.explain(err)
	}
	return l.heard(c), nil
}

// use replaces the present manager by m, which may be nil. The caller holds l.connecting.
func (l *Login) use(m *manager) {
	if l.manager != nil {
		l.stopChecks()
		l.manager.close()
	}
	if l.manager = m; m == nil {
		return
	}
	l.connections.Add(1)
	if m.hasLeader { // another may still trust a manager that was removed
		l.learn(m.entrance, nil)
	}
	ctx, stop := context.WithCancel(context.Background())
	l.stopChecks = stop
	go l.check(ctx, m, l.further)
}

// find connects to the best manager that can be reached.
func (l *Login) find(ctx context.Context, further []mesh.Endpoint) (*manager, error) {
	m, err := search(ctx, union(l.known().endpoints(), further), l.call)
	switch {
	case err == nil:
		return m, nil
	case errors.Is(err, errRefused), errors.Is(err, mesh.ErrUnknownPerson) && !errors.Is(err, mesh.ErrWrongCluster):
		return nil, l.explain(mesh.ErrUnauthorized)
	case errors.Is(err, mesh.ErrWrongCluster):
		return nil, &api.Error{Code: api.CodeConflict, Message: "no manager of context " + l.context + " answers, but a node with another CA does: that node belongs to another cluster, or the cluster's CA was replaced",
			Hint: "Ask for a new token: isonomia people invite NAME."}
	}
	causes := strings.NewReplacer(mesh.ErrUnreachable.Error()+"\n", "", "\n", "; ").Replace(err.Error())
	return nil, &api.Error{Code: api.CodeUnreachable, Message: "no manager of context " + l.context + " answers: " + causes,
		Hint: strings.TrimSpace(mesh.Hint(err) + " If the cluster has other managers now, put the address of one of them in $ISONOMIA_MANAGERS.")}
}

var errRefused = errors.New("a manager refuses this user's login")

// call connects a second time if the first connection breaks before the manager has answered. A busy manager may reset a new
// connection, and a login must not fail for that after it has used up its token.
func (l *Login) call(ctx context.Context, at mesh.Endpoint) (*manager, error) {
	m, err := l.callIf(ctx, at, l.accept)
	if errors.Is(err, mesh.ErrReset) && ctx.Err() == nil {
		return l.callIf(ctx, at, l.accept)
	}
	return m, err
}

// callIf counts a manager as reached only when its API has answered: an agent that hangs may still shake hands.
func (l *Login) callIf(ctx context.Context, at mesh.Endpoint, accept func([]*x509.Certificate) error) (*manager, error) {
	v, err := mesh.CallVia(ctx, []mesh.Endpoint{at}, l.id, accept)
	if err != nil {
		return nil, err
	}
	m := &manager{visit: v, address: at.Address}
	if m.entrance, m.hasLeader, err = l.ask(ctx, m); err == nil {
		return m, nil
	}
	defer m.close()
	if api.CodeOf(err) == api.CodeDenied {
		return nil, errRefused
	}
	if _, broken := v.Dial(ctx); ctx.Err() == nil && errors.Is(broken, mesh.ErrReset) { // the API's error does not keep its cause
		err = broken
	}
	return nil, fmt.Errorf("%s: %w", at.Address, err)
}

// ask takes one round trip. An Entrance does not say whether it is stale, so the tokens are asked for beside it: that
// list does, is short, and needs no other node.
func (l *Login) ask(ctx context.Context, m *manager) (e api.Entrance, hasLeader bool, err error) {
	dial := func(ctx context.Context) (net.Conn, error) { return l.stream(ctx, m) }
	var both sync.WaitGroup
	both.Go(func() {
		c := api.NewClientOver(m.address, dial)
		defer c.Close()
		_, err := c.Tokens(ctx)
		_, stale := c.Stale()
		hasLeader = err == nil && !stale || api.CodeOf(err) == api.CodeDenied
	})
	c := api.NewClientOver(m.address, dial)
	defer c.Close()
	e, err = c.Entrance(ctx)
	both.Wait()
	return e, hasLeader && err == nil, err
}

// check keeps the list of managers current while m is in use, and leaves m if it stays without a leader while another has
// one. That breaks the streams of m, which would otherwise be silent for ever.
func (l *Login) check(ctx context.Context, m *manager, further []mesh.Endpoint) {
	isWell := func() bool {
		e, hasLeader, _ := l.ask(ctx, m)
		if hasLeader {
			l.learn(e, nil)
		}
		return hasLeader
	}
	for failures := 0; ; {
		if wait.For(ctx, checkEvery); ctx.Err() != nil {
			return
		}
		if failures++; isWell() {
			failures = 0
		}
		if failures < 2 {
			continue
		}
		other, err := l.find(ctx, further)
		if api.CodeOf(err) == api.CodeDenied {
			return // the next request reports it
		}
		better := err == nil && other.hasLeader && !isWell()
		l.connecting.Lock()
		if better && l.manager == m {
			l.use(other)
		} else {
			other.close()
		}
		l.connecting.Unlock()
	}
}

// Connections counts the connections to managers that requests have used so far.
func (l *Login) Connections() int { return int(l.connections.Load()) }

// Avoid moves on from the manager with that id, if another one with a leader answers.
func (l *Login) Avoid(ctx context.Context, id string) {
	l.connecting.Lock()
	defer l.connecting.Unlock()
	other, err := search(ctx, union(l.known().endpoints(), l.further), func(ctx context.Context, at mesh.Endpoint) (*manager, error) {
		return l.callIf(ctx, at, func(chain []*x509.Certificate) error {
			if len(chain) > 0 && idOf(chain[0]) == id {
				return mesh.ErrUnauthorized
			}
			return l.accept(chain)
		})
	})
	if err == nil && other.hasLeader {
		l.use(other)
	} else {
		other.close()
	}
}

// Refresh learns the managers at once, for a command that has changed them. outside has further addresses of some, by id.
func (l *Login) Refresh(ctx context.Context, outside map[string]string) error {
	c := l.Client()
	defer c.Close()
	if _, err := c.Version(ctx); err != nil { // connects
		return err
	}
	l.connecting.Lock()
	m := l.manager
	l.connecting.Unlock()
	if m == nil {
		return net.ErrClosed
	}
	e, hasLeader, err := l.ask(ctx, m)
	if !hasLeader {
		e = l.Person()
	}
	l.learn(e, outside)
	return err
}

// Close ends the connection.
func (l *Login) Close() {
	l.connecting.Lock()
	defer l.connecting.Unlock()
	l.use(nil)
}
