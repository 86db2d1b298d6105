package server

import (
	"context"
	"net/http"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/peer"
	"github.com/isonomia-mesh/isonomia/node/secrets"
	"github.com/isonomia-mesh/isonomia/raftfsm"
)

// vaultDoor answers requests about secrets.
type vaultDoor struct {
	self    string // id of this node
	fsm     *raftfsm.Node
	peers   *peer.Client
	vault   *secrets.Vault
	propose func(context.Context, state.Command) error
}

func (n *Server) getSecrets(r *http.Request) (any, error) {
	return secrets.List(n.known.State(), systemOf(r.URL.Query().Get("system"))), nil
}

func (n vaultDoor) postSecret(r *http.Request) (any, error) {
	req, err := n.secretRequest(r)
	if err != nil {
		return nil, err
	}
	out, err := fromLeader(r.Context(), n, "/v1/secrets", req, n.vault.Set)
	if err == nil {
		awaitIndex(r.Context(), n.fsm, out.Index)
	}
	return out, err
}

func (n vaultDoor) postReveal(r *http.Request) (any, error) {
	req, err := n.secretRequest(r)
	if err != nil {
		return nil, err
	}
	return fromLeader(r.Context(), n, "/v1/secrets/reveal", req, n.vault.Reveal)
}

func (n vaultDoor) secretRequest(r *http.Request) (api.SecretRequest, error) {
	req, err := decode[api.SecretRequest](r)
	if err == nil {
		req.System, req.By = systemOf(req.System), access.Asker(r.Context(), req.By)
		err = checkSystem(req.System)
	}
	return req, err
}

func (n vaultDoor) deleteSecret(r *http.Request) (any, error) {
	return struct{}{}, n.propose(r.Context(), state.RemoveSecret{System: systemOf(r.URL.Query().Get("system")), Name: r.PathValue("name")})
}

// postRecoveryKey replaces the recovery key.
func (n vaultDoor) postRecoveryKey(r *http.Request) (any, error) {
	out, err := fromLeader(r.Context(), n, "/v1/recovery-key", struct{}{}, n.vault.NewRecovery)
	if err == nil {
		awaitIndex(r.Context(), n.fsm, out.Index)
	}
	return out, err
}

func (n vaultDoor) confirmRecoveryKey(ctx context.Context, req api.ConfirmRecoveryRequest) (api.RecoveryConfirmation, error) {
	out, err := fromLeader(ctx, n, "/v1/recovery-key/confirm", req, n.vault.ConfirmRecovery)
	if err == nil {
		awaitIndex(ctx, n.fsm, out.Index)
	}
	return out, err
}

// askKey has the leader let this node read the snapshots of a component.
func (n vaultDoor) askKey(ctx context.Context, component string) (uint64, error) {
	return fromLeader(ctx, n, "/state-key", component, func(ctx context.Context, component string) (uint64, error) {
		return n.vault.Grant(ctx, n.self, component)
	})
}

// handleKey serves another node's askKey.
func (n vaultDoor) handleKey(r *http.Request) (any, error) {
	component, err := decode[string](r)
	if err != nil {
		return nil, err
	}
	if !n.fsm.IsLeader() {
		return nil, peer.ErrNoLeader
	}
	return n.vault.Grant(r.Context(), access.Node(r.Context()), component)
}

// fromLeader has the leader answer a request: here, or over the mesh.
func fromLeader[Q, A any](ctx context.Context, n vaultDoor, path string, req Q, here func(context.Context, Q) (A, error)) (answer A, err error) {
	ctx, cancel := context.WithTimeout(ctx, n.fsm.CommitTimeout(10*time.Second))
	defer cancel()
	for {
		if n.fsm.IsLeader() {
			answer, err = here(ctx, req)
		} else {
			err = n.fsm.WithLeader(ctx, func(ctx context.Context, leader string) (err error) {
				answer, err = peer.Ask[A](ctx, n.peers, leader, http.MethodPost, path, req)
				return err
			})
		}
		if err == nil || asError(err).Code != api.CodeNoQuorum || ctx.Err() != nil {
			return answer, err
		}
		wait.For(ctx, 50*time.Millisecond)
	}
}
