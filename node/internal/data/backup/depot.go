package backup

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/isonomia-mesh/isonomia/internal/backup/remote"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/disk"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// The calls of a Depot to the leader, which alone has a remote's claim. Workers get no login.
var (
	CallDeposit = rpc.Call[DepositRequest, int64]{Pattern: "POST /deposit", From: rpc.Concerned, Idempotent: true}
	CallObjects = rpc.Call[ObjectsRequest, rpc.Stream]{Pattern: "POST /deposited-objects", From: rpc.Concerned, Idempotent: true, Bulk: true, CBOR: true}
)

// DepositRequest has the leader fetch from the caller what Snapshot.Remote lacks of a snapshot.
type DepositRequest struct {
	Snapshot state.Snapshot
	Purpose  purpose
}

type purpose string

const (
	forWarmCopy purpose = "warm"     // the files may change meanwhile, so chunks may be missing
	forSnapshot purpose = "snapshot" // the caller adds it to the catalogue
	forEviction purpose = "eviction" // it is in the catalogue, and the leader changes its holder
)

// ObjectsRequest asks for objects of a component's snapshots.
type ObjectsRequest struct {
	Remote, Component string
	IDs               []snapshotstore.ID
}

// Depot lets a node keep snapshots on remotes in place of its own disk.
type Depot struct {
	Manager *Manager // of this node
	Cluster rpc.Cluster
	Dir     string // the data directory
}

// RemoteFor returns the remote for a component's snapshots; "" if there is none. A directory on the same disk would gain nothing.
func (d Depot) RemoteFor(component string) string {
	for _, r := range plan.HoldingRemotes(d.Manager.cfg.Replica.State(), component) {
		if url, err := remote.ParseURL(r.URL); err == nil && (url.Scheme != remote.Directory || !disk.Same(url.Path, d.Dir)) {
			return r.Name
		}
	}
	return ""
}

// Holding returns the remote that holds a snapshot by now; "" if none does.
func (d Depot) Holding(snap state.Snapshot) string {
	for _, now := range d.Manager.cfg.Replica.State().ComponentSnapshots(snap.CustodyKey()) {
		if now.ID == snap.ID && now.Remote != "" {
			return now.Remote
		}
	}
	return snap.Remote
}

// Deposit returns once snap.Remote has a new snapshot; of a warm copy, what has not changed meanwhile.
func (d Depot) Deposit(ctx context.Context, snap state.Snapshot, warm bool) (sent int64, err error) {
	if warm {
		return d.ask(ctx, DepositRequest{snap, forWarmCopy})
	}
	return d.ask(ctx, DepositRequest{snap, forSnapshot})
}

// Evict makes a remote the holder of a snapshot in place of this node, and returns its name; "" if there is none.
func (d Depot) Evict(ctx context.Context, snap state.Snapshot) (string, error) {
	if snap.Remote = d.RemoteFor(snap.CustodyKey()); snap.Remote == "" {
		return "", nil
	}
	_, err := d.ask(ctx, DepositRequest{snap, forEviction})
	return snap.Remote, err
}

func (d Depot) ask(ctx context.Context, q DepositRequest) (int64, error) {
	sent, err := rpc.OnLeader(ctx, CallDeposit, d.Cluster, q, func(ctx context.Context, q DepositRequest) (int64, error) {
		return d.Manager.Deposit(ctx, d.Cluster.Self, q)
	})
	if api.CodeOf(err) == api.CodeNotFound {
		err = lostError(err.Error())
	}
	if err != nil {
		return 0, fmt.Errorf("remote %s: %w", q.Snapshot.Remote, err)
	}
	return sent, nil
}

// lostError says that neither the remote nor a node has a part of a snapshot. Waiting does not help.
type lostError string

func (e lostError) Error() string { return string(e) }
func (e lostError) Unwrap() error { return snapshotstore.ErrMissing }

// Sources returns the nodes that hold a snapshot, and last its remote, or else one that has it in a backup.
func (d Depot) Sources(snap state.Snapshot) (all []snapshotstore.Source) {
	if len(snap.Holders) > 0 {
		all = d.Manager.cfg.Sources(snap.Holders)
	}
	name := cmp.Or(d.Holding(snap), plan.BackedUpOn(d.Manager.cfg.Replica.State(), snap))
	return append(all, heldBy(name, snap.CustodyKey(), d.borrow))
}

func (d Depot) borrow(ctx context.Context, w io.Writer, q ObjectsRequest) error {
	err := d.Cluster.Raft.WithLeader(ctx, func(ctx context.Context, leader string) error {
		return Borrow(ctx, w, CallObjects, d.Cluster, leader, q, d.Manager.Lend)
	})
	if err != nil {
		_, _ = d.Cluster.Raft.Read(ctx) // waits for an election, so that the next try is not spent on a dead leader
	}
	return err
}
