package backup

import (
	"context"
	"fmt"
	"io"

	"github.com/isonomia-mesh/isonomia/internal/backup/repository"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Workers get no login, so the leader lends them a remote's objects: for restores, for drills, and to its own other remotes.

const maxLent = 256 // objects of one request

// Lender writes the frames for a node's request, if the node may have them.
type Lender[Q any] func(ctx context.Context, w io.Writer, node string, q Q) error

// Borrow has the leader write the frames for a request. here does so if this node leads.
func Borrow[Q any](ctx context.Context, w io.Writer, call rpc.Call[Q, rpc.Stream], cl rpc.Cluster, leader string, q Q, here Lender[Q]) error {
	if leader == cl.Self {
		return here(ctx, w, leader, q)
	}
	answer, err := rpc.Open(ctx, call, cl.Peers, leader, q)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	_, err = io.Copy(w, answer.Body)
	return err
}

// Lend writes the frames of objects. It calls damaged ones missing, so that the borrower can tell damage from an outage.
// failed gets the cause of either.
func (r *Reader) Lend(ctx context.Context, w io.Writer, scope repository.Scope, ids []snapshotstore.ID, failed func(error)) error {
	if len(ids) > maxLent {
		return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("a request can ask for at most %d objects", maxLent)}
	}
	return r.repo.Send(ctx, w, scope, ids, func(err error) error {
		if failed(err); unreadable(err) && !remoteFails(err) {
			return nil
		}
		return err
	})
}

// Lend is the Lender of the snapshots that remotes hold. It asks a majority only before it refuses: a former leader
// may miss that a node has lost its right, but newer snapshots then have a key that the node lacks.
func (m *Manager) Lend(ctx context.Context, w io.Writer, node string, q ObjectsRequest) error {
	if !mayRead(m.cfg.Replica.State(), node, q.Component) {
		if _, err := m.admit(ctx, node, q.Component); err != nil {
			return err
		}
	}
	return m.lend(ctx, w, q)
}

func (m *Manager) lend(ctx context.Context, w io.Writer, q ObjectsRequest) error {
	return m.withRemote(ctx, q.Remote, func(ctx context.Context, _ *worker, r *Reader) error {
		return r.Lend(ctx, w, ScopeOf(q.Component), q.IDs, func(err error) {
			m.cfg.Log.Warn("cannot read a snapshot from a backup remote", "remote", q.Remote, "of", q.Component, "err", err)
		})
	})
}

// heldBy returns a remote as a source of a component's snapshots.
func heldBy(remote, component string, ask func(context.Context, io.Writer, ObjectsRequest) error) snapshotstore.Source {
	return repository.Sender{Name: plan.RemoteLabel(remote), Send: func(ctx context.Context, w io.Writer, ids []snapshotstore.ID) error {
		return ask(ctx, w, ObjectsRequest{remote, component, ids})
	}}
}
