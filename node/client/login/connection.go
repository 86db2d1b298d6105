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

// managerCheckInterval is how often a login checks that its manager still has a leader. It is longer than a leader election.
const managerCheckInterval = 3 * time.Second

// managerConn is a connection to a manager node, with the cluster information that the manager sent when the connection was opened.
type managerConn struct {
	visit interface {
		Dial(context.Context) (net.Conn, error)
		Close() error
	}
	address   string
	entrance  api.Entrance
	hasLeader bool
}

func (m *managerConn) close() {
	if m != nil {
		_ = m.visit.Close()
	}
}

// AlsoTry adds addresses (HOST[:PORT]) at which to look for managers. Managers found there are authenticated like the known ones.
func (l *Login) AlsoTry(addresses ...string) {
	l.connecting.Lock()
	defer l.connecting.Unlock()
	for _, address := range addresses {
		l.further = append(l.further, mesh.Endpoint{Address: withPort(address)})
	}
}

// dialCurrentManager opens a stream to the current manager, or to another if that fails. Requests stick to one manager, because it holds their uploads.
func (l *Login) dialCurrentManager(ctx context.Context) (net.Conn, error) {
	l.connecting.Lock()
	defer l.connecting.Unlock()
	if l.manager != nil {
		if c, err := l.openStream(ctx, l.manager); err == nil || ctx.Err() != nil {
			return c, err
		}
	}
	m, err := l.findManager(ctx, l.further)
	if err != nil {
		return nil, err
	}
	l.setManager(m)
	return l.openStream(ctx, m)
}

func (l *Login) openStream(ctx context.Context, m *managerConn) (net.Conn, error) {
	c, err := m.visit.Dial(ctx)
	if err != nil {
		return nil, l.explain(err)
	}
	return heard{c, l}, nil
}

// setManager replaces the current manager with m, which may be nil. The caller holds l.connecting.
func (l *Login) setManager(m *managerConn) {
	if l.manager != nil {
		l.stopChecks()
		l.manager.close()
	}
	if l.manager = m; m == nil {
		return
	}
	l.connections.Add(1)
	if m.hasLeader { // save the list of managers only from one that has a leader; any other may still list a removed manager
		l.saveClusterInfo(m.entrance, nil)
	}
	ctx, stop := context.WithCancel(context.Background())
	l.stopChecks = stop
	go l.monitorManager(ctx, m, l.further)
}

// findManager connects to a reachable manager, preferring one that has a leader.
func (l *Login) findManager(ctx context.Context, further []mesh.Endpoint) (*managerConn, error) {
	m, err := dialManagersInParallel(ctx, mergeEndpoints(l.known().managerEndpoints(), further), l.connectToManager)
	switch {
	case err == nil:
		return m, nil
	case errors.Is(err, errLoginRefused), errors.Is(err, mesh.ErrUnknownPerson) && !errors.Is(err, mesh.ErrWrongCluster):
		return nil, l.explain(mesh.ErrUnauthorized)
	case errors.Is(err, mesh.ErrWrongCluster):
		return nil, &api.Error{Code: api.CodeConflict, Message: "no manager of context " + l.context + " answers, but a node with another CA does: that node belongs to another cluster, or the cluster's CA was replaced",
			Hint: "Ask for a new token: isonomia people invite NAME."}
	}
	causes := strings.NewReplacer(mesh.ErrUnreachable.Error()+"\n", "", "\n", "; ").Replace(err.Error())
	return nil, &api.Error{Code: api.CodeUnreachable, Message: "no manager of context " + l.context + " answers: " + causes,
		Hint: strings.TrimSpace(mesh.Hint(err) + " If the cluster has other managers now, put the address of one of them in $ISONOMIA_MANAGERS.")}
}

var errLoginRefused = errors.New("a manager refuses this user's login")

// connectToManager connects to a manager, and retries once if the connection is reset. A busy manager may reset a new connection, and that must not fail a
// login that has already used up its token.
func (l *Login) connectToManager(ctx context.Context, at mesh.Endpoint) (*managerConn, error) {
	m, err := l.connectOnce(ctx, at, l.accept)
	if errors.Is(err, mesh.ErrReset) && ctx.Err() == nil {
		return l.connectOnce(ctx, at, l.accept)
	}
	return m, err
}

// connectOnce connects to a manager that accept approves. It waits for an API answer, because a hung agent may still complete handshakes.
func (l *Login) connectOnce(ctx context.Context, at mesh.Endpoint, accept func([]*x509.Certificate) error) (*managerConn, error) {
	v, err := mesh.CallVia(ctx, []mesh.Endpoint{at}, l.id, accept)
	if err != nil {
		return nil, err
	}
	m := &managerConn{visit: v, address: at.Address}
	if m.entrance, m.hasLeader, err = l.queryManager(ctx, m); err == nil {
		return m, nil
	}
	defer m.close()
	if api.CodeOf(err) == api.CodeDenied {
		return nil, errLoginRefused
	}
	if _, broken := v.Dial(ctx); ctx.Err() == nil && errors.Is(broken, mesh.ErrReset) { // return the connection's error, because the API's error no longer wraps mesh.ErrReset
		err = broken
	}
	return nil, fmt.Errorf("%s: %w", at.Address, err)
}

// queryManager asks a manager for the cluster information (api.Entrance) and whether it has a leader, in one round trip. Entrance does not say if it
// is stale, so the token list is requested in parallel: that reply does say so, is short, and needs no other node.
func (l *Login) queryManager(ctx context.Context, m *managerConn) (e api.Entrance, hasLeader bool, err error) {
	dial := func(ctx context.Context) (net.Conn, error) { return l.openStream(ctx, m) }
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

// monitorManager keeps the list of managers current while m is in use, and switches away if m stays without a leader while another manager has one.
// Switching closes m's streams, which would otherwise hang forever.
func (l *Login) monitorManager(ctx context.Context, m *managerConn, further []mesh.Endpoint) {
	isWell := func() bool {
		e, hasLeader, _ := l.queryManager(ctx, m)
		if hasLeader {
			l.saveClusterInfo(e, nil)
		}
		return hasLeader
	}
	for failures := 0; ; {
		if wait.For(ctx, managerCheckInterval); ctx.Err() != nil {
			return
		}
		if failures++; isWell() {
			failures = 0
		}
		if failures < 2 {
			continue
		}
		other, err := l.findManager(ctx, further)
		if api.CodeOf(err) == api.CodeDenied {
			return // if the login is refused, the next request will report that
		}
		better := err == nil && other.hasLeader && !isWell()
		l.connecting.Lock()
		if better && l.manager == m {
			l.setManager(other)
		} else {
			other.close()
		}
		l.connecting.Unlock()
	}
}

// Connections returns how many connections to managers this login has used so far.
func (l *Login) Connections() int { return int(l.connections.Load()) }

// Avoid moves the connection away from the manager with this ID, if another manager answers and has a leader.
func (l *Login) Avoid(ctx context.Context, id string) {
	l.connecting.Lock()
	defer l.connecting.Unlock()
	other, err := dialManagersInParallel(ctx, mergeEndpoints(l.known().managerEndpoints(), l.further), func(ctx context.Context, at mesh.Endpoint) (*managerConn, error) {
		return l.connectOnce(ctx, at, func(chain []*x509.Certificate) error {
			if len(chain) > 0 && idOf(chain[0]) == id {
				return mesh.ErrUnauthorized
			}
			return l.accept(chain)
		})
	})
	if err == nil && other.hasLeader {
		l.setManager(other)
	} else {
		other.close()
	}
}

// Refresh updates the stored list of managers now, after a command has changed them. outside maps manager IDs to extra addresses, such as a NAT's.
func (l *Login) Refresh(ctx context.Context, outside map[string]string) error {
	c := l.Client()
	defer c.Close()
	if _, err := c.Version(ctx); err != nil { // the Version request only serves to connect to a manager
		return err
	}
	l.connecting.Lock()
	m := l.manager
	l.connecting.Unlock()
	if m == nil {
		return net.ErrClosed
	}
	e, hasLeader, err := l.queryManager(ctx, m)
	if !hasLeader {
		e = l.Person()
	}
	l.saveClusterInfo(e, outside)
	return err
}

// Close closes the connection to the current manager.
func (l *Login) Close() {
	l.connecting.Lock()
	defer l.connecting.Unlock()
	l.setManager(nil)
}
