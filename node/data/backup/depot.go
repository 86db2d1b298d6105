package backup

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

// The RPCs that a Depot sends to the leader, the only node that may write to a backup remote. Worker nodes never get a remote's credentials.
var (
	CallDeposit = rpc.Call[DepositRequest, int64]{Pattern: "POST /deposit", From: rpc.Concerned, Idempotent: true}
	CallObjects = rpc.Call[ObjectsRequest, rpc.Stream]{Pattern: "POST /deposited-objects", From: rpc.Concerned, Idempotent: true, Bulk: true, CBOR: true}
)

// DepositRequest asks the leader to copy a snapshot from the calling node to the remote Snapshot.Remote. Only missing objects are copied.
type DepositRequest struct {
	Snapshot state.Snapshot
	Purpose  snapshotUploadPurpose
}

type snapshotUploadPurpose string

const (
	depositForWarmCopy snapshotUploadPurpose = "warm"     // an advance copy of files that are in use, so chunks may be missing
	depositForSnapshot snapshotUploadPurpose = "snapshot" // a new snapshot, which the caller then records in State
	depositForEviction snapshotUploadPurpose = "eviction" // an existing snapshot; the leader records that the remote holds it instead of the node
)

// ObjectsRequest asks the leader for objects of a service's snapshots from a backup remote.
type ObjectsRequest struct {
	Remote, Component string
	IDs               []snapshotstore.ID
}

// Depot lets a node store snapshots on backup remotes instead of its own disk.
type Depot struct {
	Manager *Manager
	Cluster rpc.Cluster
	Dir     string // this node's data directory
}

// RemoteFor returns the backup remote that can hold a service's snapshots, or "". It skips directories on this node's disk, which save no space.
func (d Depot) RemoteFor(component string) string {
	for _, r := range snapshots.HoldingRemotes(d.Manager.cfg.Replica.State(), component) {
		if url, err := remote.ParseURL(r.URL); err == nil && (url.Scheme != remote.Directory || !disk.Same(url.Path, d.Dir)) {
			return r.Name
		}
	}
	return ""
}

// Holding returns the backup remote that holds a snapshot according to the current State, or "" if none does.
func (d Depot) Holding(snap state.Snapshot) string {
	for _, now := range d.Manager.cfg.Replica.State().ComponentSnapshots(snap.CustodyKey()) {
		if now.ID == snap.ID && now.Remote != "" {
			return now.Remote
		}
	}
	return snap.Remote
}

// Deposit uploads a new snapshot to snap.Remote. For a warm copy (an advance copy of data in use), it skips data that has changed meanwhile.
func (d Depot) Deposit(ctx context.Context, snap state.Snapshot, warm bool) (sent int64, err error) {
	if warm {
		return d.requestSnapshotUpload(ctx, DepositRequest{snap, depositForWarmCopy})
	}
	return d.requestSnapshotUpload(ctx, DepositRequest{snap, depositForSnapshot})
}

// Evict moves a snapshot from this node to a backup remote. It returns the remote's name, or "" if no remote can hold the snapshot.
func (d Depot) Evict(ctx context.Context, snap state.Snapshot) (string, error) {
	if snap.Remote = d.RemoteFor(snap.CustodyKey()); snap.Remote == "" {
		return "", nil
	}
	_, err := d.requestSnapshotUpload(ctx, DepositRequest{snap, depositForEviction})
	return snap.Remote, err
}

func (d Depot) requestSnapshotUpload(ctx context.Context, q DepositRequest) (int64, error) {
	sent, err := rpc.OnLeader(ctx, CallDeposit, d.Cluster, q, func(ctx context.Context, q DepositRequest) (int64, error) {
		return d.Manager.Deposit(ctx, d.Cluster.Self, q)
	})
	if api.CodeOf(err) == api.CodeNotFound {
		err = dataLostError(err.Error())
	}
	if err != nil {
		return 0, fmt.Errorf("remote %s: %w", q.Snapshot.Remote, err)
	}
	return sent, nil
}

// dataLostError means that part of a snapshot exists neither on the remote nor on any node, so retrying will not help.
type dataLostError string

func (e dataLostError) Error() string { return string(e) }
func (e dataLostError) Unwrap() error { return snapshotstore.ErrMissing }

// Sources returns where a snapshot can be fetched: first the nodes that hold it, then the remote that holds it or has it in a backup.
func (d Depot) Sources(snap state.Snapshot) (all []snapshotstore.Source) {
	if len(snap.Holders) > 0 {
		all = d.Manager.cfg.Sources(snap.Holders)
	}
	name := cmp.Or(d.Holding(snap), snapshots.BackedUpOn(d.Manager.cfg.Replica.State(), snap))
	return append(all, remoteSnapshotSource(name, snap.CustodyKey(), d.fetchObjectsViaLeader))
}

func (d Depot) fetchObjectsViaLeader(ctx context.Context, w io.Writer, q ObjectsRequest) error {
	err := d.Cluster.Raft.WithLeader(ctx, func(ctx context.Context, leader string) error {
		return Borrow(ctx, w, CallObjects, d.Cluster, leader, q, d.Manager.Lend)
	})
	if err != nil {
		_, _ = d.Cluster.Raft.Read(ctx) // waits for an election, so that the next attempt does not go to a dead leader
	}
	return err
}
