package node

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// letIn returns nil if this node is a manager and the key belongs to a person with access.
func (n *Node) letIn(pub ed25519.PublicKey) error {
	switch {
	case !n.admits.Load():
		return mesh.ErrBusy
	case !n.known().Nodes.At(n.id.ID).Server:
		return errors.New("only manager nodes accept connections from users")
	case !n.known().People.Has(mesh.NodeID(pub)):
		return errors.New("no user of the cluster has that key")
	}
	return nil
}

// carryTo returns the managers to which a worker carries a person's connections. A manager answers people itself.
func (n *Node) carryTo(pub ed25519.PublicKey) (managers []string, err error) {
	if !n.admits.Load() {
		return nil, nil
	}
	s := n.known()
	if !s.People.Has(mesh.NodeID(pub)) {
		return nil, errors.New("no user of the cluster has that key")
	}
	for id, node := range s.Nodes.All() {
		if node.Server && s.IsMember(id) && !s.Nodes.At(n.id.ID).Server {
			managers = append(managers, id)
		}
	}
	return managers, nil
}

// enrol registers the key of a person who logs in with a token.
func (n *Node) enrol(ctx context.Context, key ed25519.PublicKey, req joinRequest) ([]byte, error) {
	ask := state.Enrol{Token: req.Token, Name: req.Person, ID: mesh.NodeID(key), Key: key, Proof: req.Proof, Now: time.Now().UTC()}
	s, err := n.fsm.State(), error(nil)
	if state.CheckEnrol(s, ask).Code != state.OK {
		s, err = n.fsm.Read(ctx) // the token may be newer than this node's State
	}
	if r := state.CheckEnrol(s, ask); err == nil && r.Code != state.OK {
		return nil, &mesh.Refused{Code: string(r.Code), Message: r.Message}
	}
	if err := n.cluster.Propose(ctx, ask); err != nil {
		return nil, &mesh.Refused{Code: "failed", Message: err.Error(), Retry: !errors.As(err, new(*state.ResultError))}
	}
	p := n.fsm.State().People.At(ask.ID)
	n.emit(api.Event{Kind: "login", Message: fmt.Sprintf("%s may log in with another key (role %s, invited by %s)", p.Name, p.Role, p.By)})
	n.record(api.Event{Kind: api.EventAudit, By: p.Name, Operation: "logIn", Outcome: api.AuditDone, Message: "login: done",
		Summary: fmt.Sprintf("log in with a new key, as %s, invited by %s: done", p.Role, p.By)})
	return json.Marshal(n.api.Entrance(p))
}
