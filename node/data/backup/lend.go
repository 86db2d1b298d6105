package backup

import (
	"context"
	"fmt"
	"io"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

// Worker nodes lack the credentials of backup remotes, so the leader reads objects for them: for restores, drills and copies between remotes.

const maxObjectsPerRequest = 256

// Lender writes the backup objects that a node has requested to w, if the node is allowed to read them.
type Lender[Q any] func(ctx context.Context, w io.Writer, node string, q Q) error

// Borrow requests backup objects from the leader, and copies them to w. If this node is the leader, it calls here instead.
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

// Lend writes the requested objects to w. It reports damaged objects as missing, so that the receiver can tell damage from an outage. failed is
// called with the cause in both cases.
func (r *Reader) Lend(ctx context.Context, w io.Writer, scope repository.Scope, ids []snapshotstore.ID, failed func(error)) error {
	if len(ids) > maxObjectsPerRequest {
		return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("a request can ask for at most %d objects", maxObjectsPerRequest)}
	}
	return r.repo.Send(ctx, w, scope, ids, func(err error) error {
		if failed(err); isPermanentReadError(err) && !isRemoteWideFailure(err) {
			return nil
		}
		return err
	})
}

// Lend serves a node the objects of snapshots on a backup remote. It consults a quorum only before refusing. A former leader may therefore serve a
// node that has lost its access, but newer snapshots are then encrypted with a key that the node lacks.
func (m *Manager) Lend(ctx context.Context, w io.Writer, node string, q ObjectsRequest) error {
	if !mayReadSnapshots(m.cfg.Replica.State(), node, q.Component) {
		if _, err := m.authorizeSnapshotAccess(ctx, node, q.Component); err != nil {
			return err
		}
	}
	return m.sendObjects(ctx, w, q)
}

func (m *Manager) sendObjects(ctx context.Context, w io.Writer, q ObjectsRequest) error {
	return m.withRemoteWorker(ctx, q.Remote, func(ctx context.Context, _ *remoteWorker, r *Reader) error {
		return r.Lend(ctx, w, ScopeOf(q.Component), q.IDs, func(err error) {
			m.cfg.Log.Warn("cannot read a snapshot from a backup remote", "remote", q.Remote, "of", q.Component, "err", err)
		})
	})
}

// remoteSnapshotSource returns a source that fetches a service's snapshot objects from a backup remote, by calling ask.
func remoteSnapshotSource(remote, component string, ask func(context.Context, io.Writer, ObjectsRequest) error) snapshotstore.Source {
	return repository.Sender{Name: snapshots.RemoteLabel(remote), Send: func(ctx context.Context, w io.Writer, ids []snapshotstore.ID) error {
		return ask(ctx, w, ObjectsRequest{remote, component, ids})
	}}
}
