package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/mirror/relay"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// connectionParamsTimeout gives the primary time to commit a Raft proposal and start its relay before it answers.
const connectionParamsTimeout = 4 * requestTimeout

var (
	errMirrorCopyUnconfirmed = errors.New(reconcile.Unconfirmed)
	errPrimaryUnavailable    = errors.New("the mirror's primary is not available")
)

// mirrorRetryState holds the errors and retry time that a mirror's control loop remembers between iterations.
type mirrorRetryState struct {
	problem     string
	errorStreak transientErrorStreak
	retryAfter  time.Time // earliest time for the next attempt to snapshot an old copy of the mirror
}

func (x *mirror) stepAsFollower(ctx context.Context, s *state.State, step reconcile.MirrorStep, own reconcile.MirrorCopy) error {
	me, _ := s.Replication.At(x.component).Replica(x.cfg.Node)
	switch step {
	case reconcile.MirrorPromote:
		if err := x.disconnectFromPeer(ctx); err != nil {
			return err
		}
		if own, err := x.observeCopy(); err != nil || reconcile.NextForMirror(s, x.component, x.cfg.Node, own) != step {
			return err // the local disk failed just before the disconnect
		}
		promote, _, _ := reconcile.Promotion(s, x.component, x.cfg.Node)
		return asTransient(x.propose(ctx, promote))
	case reconcile.MirrorDecline:
		return errMirrorCopyUnconfirmed
	case reconcile.MirrorWithdraw:
		return asTransient(x.markReplicaOutOfSync(ctx, x.component, me))
	case reconcile.MirrorFollow:
		return x.followPrimary(ctx, s, own)
	case reconcile.MirrorSave:
		return x.saveDifferingCopy(ctx, me)
	case reconcile.MirrorDown:
		if own.Disk == reconcile.DiskFailed {
			return errors.Join(errors.New("its disk fails"), x.detachDisk(ctx))
		}
		return x.detachDisk(ctx)
	case reconcile.MirrorSalvage:
		return x.snapshotAndRemoveCopy(ctx, own)
	case reconcile.MirrorDelete:
		return x.removeLocalCopy(ctx)
	default:
		return nil
	}
}

func asTransient(err error) error {
	if err == nil {
		return nil
	}
	return transientError{err}
}

// followPrimary connects this node's copy of the mirror to the primary, so that it catches up.
func (x *mirror) followPrimary(ctx context.Context, s *state.State, own reconcile.MirrorCopy) error {
	all := s.Replication.At(x.component)
	if err := x.checkCleanStop(ctx); err != nil {
		return err
	}
	offer, err := x.requestConnectionParams(ctx, all.Primary, own)
	if err != nil {
		return transientError{err}
	}
	isKnown := own.Disk != reconcile.NoDisk && offer.Secret == x.cachedRecord.Load().Secret
	if isReady := isKnown && !own.MustBeSaved() && offer.Size <= x.diskStatus(x.system).Reserved; isReady && own.Link != reconcile.Unlinked {
		return transientError{fmt.Errorf("the replica cannot reach the primary: %s", cmp.Or(relay.Trouble(x.cfg.Mirror.DataDir, x.nameOnBothNodes()), "DRBD does not connect"))}
	}

	s = x.cfg.Cluster.State() // read State again: the primary may have changed the replica's status
	now := s.Replication.At(x.component)
	me, _ := now.Replica(x.cfg.Node)
	if now.Lineage() != all.Lineage() || now.Primary != all.Primary || reconcile.NextForMirror(s, x.component, x.cfg.Node, own) != reconcile.MirrorFollow {
		return nil
	}
	if err := x.markReplicaOutOfSync(ctx, x.component, me); err != nil {
		return transientError{err}
	}
	if own.MustBeSaved() {
		return x.snapshotAndRemoveCopy(ctx, own)
	}
	if own.Disk != reconcile.NoDisk && x.cachedRecord.Load().mayBeNewerThan(offer) {
		return x.saveBeforeOverwrite(ctx, own, offer) // the next step decides anew, because the roles may change meanwhile
	}
	if err := x.resizeToMatchPrimary(ctx, offer.Size, isKnown); err != nil {
		return err
	}
	err = x.updateCopyRecord(func(n *mirrorCopyRecord) {
		x.recordRuleAndLineage(n, s)
		n.Partner = all.Primary
		n.Secret = offer.Secret
	})
	if err != nil {
		return err
	}
	if err := x.attachDisk(ctx); err != nil {
		return err
	}
	if err := x.connectToPeer(ctx, offer.Secret, true); err != nil {
		return err
	}
	return transientError{errors.New("the replica cannot reach the primary: DRBD has ended the connection")} // this error is reported only if the replica is still not connected after several attempts
}

// requestConnectionParams asks the primary for connection parameters. It stops once this node has another task, so a dead primary cannot delay a promotion.
func (x *mirror) requestConnectionParams(ctx context.Context, primary string, own reconcile.MirrorCopy) (MirrorOffer, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		for ctx.Err() == nil && reconcile.NextForMirror(x.cfg.Cluster.State(), x.component, x.cfg.Node, own) == reconcile.MirrorFollow {
			wait.For(ctx, guardPollInterval)
		}
	}()
	a, err := x.ask(ctx, primary, connectionParamsTimeout, Question{Kind: askConnectionOffer, Component: x.component})
	return a.Mirror, err
}

// resizeToMatchPrimary gives the copy the primary's size. If the primary has not tracked this copy's changes (isKnown), the copy is reset.
func (x *mirror) resizeToMatchPrimary(ctx context.Context, size int64, isKnown bool) error {
	if err := x.checkDiskBudget(size); err != nil {
		return err
	}
	if err := x.disk.Down(ctx); err != nil {
		return err
	}
	if isKnown {
		return x.disk.Reserve(ctx, size)
	}
	return x.disk.Blank(ctx, size)
}

// observeAfterAttach attaches the disk if it is down, because DRBD reports a disk's state only while it is attached.
func (x *mirror) observeAfterAttach(ctx context.Context, own reconcile.MirrorCopy) (reconcile.MirrorCopy, error) {
	if own.Disk != reconcile.DiskDown {
		return own, nil
	}
	if err := x.attachDisk(ctx); err != nil {
		return own, err
	}
	return x.observeCopy()
}

// inspectLocalCopy reports whether a user could promote this copy of the mirror, and whether it has writes that the primary's disk lacks.
func (x *mirror) inspectLocalCopy(ctx context.Context) (state.ServerCopy, error) {
	own, err := x.observeCopy()
	if err == nil && own.Disk == reconcile.DiskDown { // take the lock only if the disk is down: its holder may be waiting for the primary that sent this request
		defer x.Exclude(x.component)()
		if own, err = x.observeCopy(); err == nil {
			own, err = x.observeAfterAttach(ctx, own)
		}
	}
	switch {
	case err != nil:
		return state.ServerCopy{}, err
	case own.Disk == reconcile.NoDisk || own.Lineage != x.cfg.Cluster.State().Replication.At(x.component).Lineage():
		return state.ServerCopy{}, errors.New("the node has no copy of this mirror")
	case own.Disk < reconcile.DiskWhole:
		return state.ServerCopy{}, errors.New("the node's copy was still being synchronised, or its disk has failed")
	case own.Ahead:
		return state.ServerCopy{Standby: true, End: 1}, nil
	}
	return state.ServerCopy{Standby: true, Current: own.Disk == reconcile.DiskCurrent && !own.Primary}, nil
}

// reportProblem publishes the error of the last loop iteration as the replica's Problem in State, or clears that problem.
func (x *mirror) reportProblem(ctx context.Context, err error) {
	s := x.cfg.Cluster.State()
	switch {
	case ctx.Err() != nil:
		return
	case errors.As(err, &transientError{}):
		x.cfg.Log.Debug("cannot keep this node's copy of a mirrored disk running", "system", x.system, "err", err)
		x.recordTransientError(&x.errorStreak, s, err)
	case err != nil:
		x.problem = x.stableProblemText(x.problem, err)
	case !x.cfg.Offline() && s.Replication.At(x.component).Failure == "":
		x.problem = ""
		x.errorStreak = transientErrorStreak{}
	}
	x.reportReplicaStatus(ctx, 0, cmp.Or(x.problem, x.errorStreak.problem))
}

func (x *mirror) awaitSync(ctx context.Context) error {
	for ; ctx.Err() == nil; wait.For(ctx, guardPollInterval) {
		s := x.cfg.Cluster.State()
		all, exists := s.Replication.Get(x.component)
		switch me, _ := all.Replica(x.cfg.Node); {
		case !exists, all.Primary == x.cfg.Node, me.Status == state.Sync, s.Nodes.At(all.Primary).Down:
			return nil
		case me.Problem != "":
			return errors.New(me.Problem)
		}
	}
	return ctx.Err()
}

// handlePeerRequest serves a request from the mirror's other node.
func (x *mirror) handlePeerRequest(ctx context.Context, from string, q Question) (a Answer, err error) {
	if q.Kind == askConnectionOffer && !x.diskStatus(x.system).Mounted { // do not wait for the lock: the starting primary holds it, and may be waiting for this replica
		return a, errPrimaryUnavailable
	}
	if changesNothing := q.Kind == askFlush || q.Kind == askChecksums; !changesNothing {
		defer x.Exclude(x.component)()
	}
	s := x.cfg.Cluster.State()
	all := s.Replication.At(x.component)
	asker, isReplica := all.Replica(from)
	own, err := x.observeCopy()
	isOurPrimary := from == all.Primary && from == own.Partner && own.Lineage == all.Lineage() && !own.Primary
	switch {
	case err != nil:
	case q.Kind == askConnectionOffer && isReplica && all.Primary == x.cfg.Node:
		a.Mirror, err = x.acceptReplicaConnection(ctx, asker)
	case q.Kind == askReserveSpace && isOurPrimary:
		err = x.reserveDiskSpace(ctx, q.Size)
	case q.Kind == askFlush && isOurPrimary:
		err = x.disk.Flush(ctx)
	case q.Kind == askChecksums && isOurPrimary:
		a, err = x.handleChecksumRequest(ctx, q)
	case q.Kind == askDeleteCopy && isOurPrimary && reconcile.IsMirrorSpent(s, x.component):
		err = x.removeLocalCopy(ctx)
	default:
		err = &api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("%s does not share the mirror of %s with this node", s.NodeName(from), x.system)}
	}
	return a, err
}
