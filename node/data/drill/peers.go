package drill

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/backup"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

const (
	maxResponseBytes        = 64 << 20    // limit in bytes for all progress messages of one drill
	orderTimeoutGracePeriod = time.Minute // extra wait after a drill's timeout, so that the node can report the timeout itself
)

var (
	// CallRun asks a node to run a restore drill. The response is a stream of Message values, one per line.
	CallRun = rpc.Call[Order, rpc.Stream]{Pattern: "POST /drill", From: rpc.Managers}
	// CallObjects asks the leader for objects from the backup remote. The leader serves only objects that the running drill needs.
	CallObjects = rpc.Call[ObjectsRequest, rpc.Stream]{Pattern: "POST /drill-objects", From: rpc.Concerned, Idempotent: true, Bulk: true}
)

// backupReadGrant describes which objects of a backup remote one node may read during one drill.
type backupReadGrant struct {
	node     string
	order    Order
	reader   *backup.Reader
	packages map[snapshotstore.ID]struct{} // the package objects that the node may read; nil allows all
	failure  atomic.Pointer[error]         // the last error from the remote; the node sees only a broken stream
}

// ObjectsRequest is the request of CallObjects.
type ObjectsRequest struct {
	Order     string
	Component string
	IDs       []snapshotstore.ID
}

// runOrderOnNode runs the drill order on a node. It returns an error only if reading the backup remote fails.
func (a *drillRun) runOrderOnNode(ctx context.Context, node string, o Order, tell func(Message)) (Report, error) {
	ctx, cancel := context.WithTimeout(ctx, o.Timeout+orderTimeoutGracePeriod)
	defer cancel()
	ctx, stop := a.contextWhileNodeUp(ctx, node)
	defer stop()
	l, err := a.newReadGrant(ctx, node, o)
	a.activeGrant.Store(l)
	defer a.activeGrant.Store(nil)
	var r Report
	if err == nil && node == a.cfg.Node {
		r = a.Obey(ctx, node, o, tell)
	} else if err == nil {
		r, err = a.sendOrder(ctx, node, o, tell)
	}
	r.Faults = slices.DeleteFunc(r.Faults, func(f drills.DrillFault) bool { // Workers are untrusted, so ignore faults that they report for services outside this drill.
		return !slices.ContainsFunc(o.Members, func(m Member) bool { return m.Spec.Service == f.Service })
	})
	switch {
	case err != nil:
		r = Report{Verdict: state.DrillUntried, Reason: cmp.Or(context.Cause(ctx), err).Error()}
	case r.Stage == Fetching && l.failure.Load() != nil:
		return r, *l.failure.Load()
	case r.Stage == Fetching && r.Verdict == state.DrillFailed:
		return r, fmt.Errorf("the remote is %w: %s", repository.ErrDamaged, r.Reason)
	}
	return r, nil
}

func (a *drillRun) newReadGrant(ctx context.Context, node string, o Order) (*backupReadGrant, error) {
	l := &backupReadGrant{node: node, order: o, reader: a.reader}
	if a.cfg.Replica.State().Nodes.At(node).Server {
		return l, nil
	}
	l.packages = map[snapshotstore.ID]struct{}{}
	for _, tree := range o.Packages() {
		root, err := snapshotstore.ParseID(tree)
		if err != nil {
			return nil, err
		}
		ids, whole, err := a.cfg.Store.Reach(ctx, root)
		if err != nil || !whole {
			return nil, cmp.Or(err, errors.New("a worker node can receive only packages that the cluster still has"))
		}
		maps.Copy(l.packages, ids)
	}
	return l, nil
}

func (a *drillRun) sendOrder(ctx context.Context, node string, o Order, tell func(Message)) (Report, error) {
	resp, err := rpc.Open(ctx, CallRun, a.cfg.Peers, node, o)
	if err != nil {
		return Report{}, err
	}
	defer resp.Body.Close()
	return Follow(resp.Body, tell)
}

// Follow passes a drill's progress messages to tell, and returns the final report.
func Follow(messages io.Reader, tell func(Message)) (Report, error) {
	for lines := json.NewDecoder(io.LimitReader(messages, maxResponseBytes)); ; {
		var m Message
		switch err := lines.Decode(&m); {
		case err != nil:
			return Report{}, fmt.Errorf("the restore drill was interrupted: %w", err)
		case m.Report == nil:
			tell(m)
		case !m.Report.isWellFormed():
			return Report{}, errors.New("the drill's report is malformed")
		default:
			return *m.Report, nil
		}
	}
}

func (r Report) isWellFormed() bool {
	for _, amounts := range r.OtherAmounts {
		if len(amounts) > state.MaxAmounts {
			return false
		}
	}
	return len(r.Amounts) <= state.MaxAmounts && slices.Contains([]state.DrillVerdict{state.DrillPassed, state.DrillFailed, state.DrillUntried}, r.Verdict)
}

// Obey runs on this node the restore drill that the leader has ordered.
func (d *Service) Obey(ctx context.Context, leader string, o Order, tell func(Message)) Report {
	if len(o.Members) == 0 || slices.ContainsFunc(o.Members, func(m Member) bool { return len(m.Places) == 0 }) {
		return Report{Verdict: state.DrillUntried, Reason: "the request for the restore drill is malformed"}
	}
	ctx, stop := d.contextWhileNodeUp(ctx, leader)
	defer stop()
	return d.cfg.Run(ctx, o, func(component string) snapshotstore.Source { return d.remoteViaLeader(leader, o.ID, component) }, tell)
}

// remoteViaLeader returns a source that reads backup objects through the leader, since only the leader opens the remote.
func (d *Service) remoteViaLeader(leader, order, component string) snapshotstore.Source {
	cluster := rpc.Cluster{Self: d.cfg.Node, Peers: d.cfg.Peers}
	return repository.Sender{Name: "the remote", Send: func(ctx context.Context, w io.Writer, ids []snapshotstore.ID) error {
		return backup.Borrow(ctx, w, CallObjects, cluster, leader, ObjectsRequest{order, component, ids}, d.Lend)
	}}
}

// Lend writes the requested backup objects to w, if the node's running drill needs them. It implements backup.Lender.
func (d *Service) Lend(ctx context.Context, w io.Writer, node string, req ObjectsRequest) error {
	l := d.activeGrant.Load()
	if l == nil || !l.allows(node, req) {
		return &api.Error{Code: api.CodeDenied, Message: "no restore drill on that node needs these backup objects"}
	}
	scope := backup.PackagesScope
	if req.Component != "" {
		scope = backup.ScopeOf(req.Component)
	}
	return l.reader.Lend(ctx, w, scope, req.IDs, func(err error) { l.failure.Store(&err) })
}

func (l *backupReadGrant) allows(node string, req ObjectsRequest) bool {
	switch {
	case node != l.node || req.Order != l.order.ID:
		return false
	case req.Component != "":
		return slices.ContainsFunc(l.order.Members, func(m Member) bool { return m.Spec.CustodyKey() == req.Component })
	}
	return l.packages == nil || !slices.ContainsFunc(req.IDs, func(id snapshotstore.ID) bool { _, ok := l.packages[id]; return !ok })
}
