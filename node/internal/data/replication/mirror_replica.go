package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/mirror/relay"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// offerTimeout allows for a proposal, and for the start of the relay.
const offerTimeout = 4 * requestTimeout

var (
	errUnconfirmed = errors.New(reconcile.Unconfirmed)
	errNoSource    = errors.New("the mirror's primary is not available")
)

// follower is what the passes of a mirror remember.
type follower struct {
	problem    string
	holdup     holdup
	retryAfter time.Time // of a salvage
}

func (x *mirror) stepAsFollower(ctx context.Context, s *state.State, step reconcile.MirrorStep, own reconcile.MirrorCopy) error {
	me, _ := s.Replication.At(x.component).Replica(x.cfg.Node)
	switch step {
	case reconcile.MirrorPromote:
		if err := x.unlink(ctx); err != nil {
			return err
		}
		if own, err := x.look(); err != nil || reconcile.NextForMirror(s, x.component, x.cfg.Node, own) != step {
			return err // its disk has failed just before
		}
		promote, _, _ := reconcile.Promotion(s, x.component, x.cfg.Node)
		return asTransient(x.propose(ctx, promote))
	case reconcile.MirrorDecline:
		return errUnconfirmed
	case reconcile.MirrorWithdraw:
		return asTransient(x.markAsync(ctx, x.component, me))
	case reconcile.MirrorFollow:
		return x.follow(ctx, s, own)
	case reconcile.MirrorSave:
		return x.saveDiffering(ctx, me)
	case reconcile.MirrorDown:
		if own.Disk == reconcile.DiskFailed {
			return errors.Join(errors.New("its disk fails"), x.down(ctx))
		}
		return x.down(ctx)
	case reconcile.MirrorSalvage:
		return x.salvage(ctx, own)
	case reconcile.MirrorDelete:
		return x.remove(ctx)
	default:
		return nil
	}
}

func asTransient(err error) error {
	if err == nil {
		return nil
	}
	return transient{err}
}

// follow has the copy catch up with the primary.
func (x *mirror) follow(ctx context.Context, s *state.State, own reconcile.MirrorCopy) error {
	all := s.Replication.At(x.component)
	if err := x.settleTrust(ctx); err != nil {
		return err
	}
	offer, err := x.askForOffer(ctx, all.Primary, own)
	if err != nil {
		return transient{err}
	}
	isKnown := own.Disk != reconcile.NoDisk && offer.Secret == x.notes.Load().Secret
	if isReady := isKnown && !own.MustBeSaved() && offer.Size <= x.statusOf(x.system).Reserved; isReady && own.Link != reconcile.Unlinked {
		return transient{fmt.Errorf("the replica cannot reach the primary: %s", cmp.Or(relay.Trouble(x.cfg.Mirror.DataDir, x.pairName()), "DRBD does not connect"))}
	}

	s = x.cfg.Cluster.State() // the offer may have changed the record
	now := s.Replication.At(x.component)
	me, _ := now.Replica(x.cfg.Node)
	if now.Lineage() != all.Lineage() || now.Primary != all.Primary || reconcile.NextForMirror(s, x.component, x.cfg.Node, own) != reconcile.MirrorFollow {
		return nil
	}
	if err := x.markAsync(ctx, x.component, me); err != nil {
		return transient{err}
	}
	if own.MustBeSaved() {
		return x.salvage(ctx, own)
	}
	if err := x.fit(ctx, offer.Size, isKnown); err != nil {
		return err
	}
	err = x.note(func(n *notes) {
		x.adopt(n, s)
		n.Partner = all.Primary
		n.Secret = offer.Secret
	})
	if err != nil {
		return err
	}
	if err := x.up(ctx); err != nil {
		return err
	}
	if err := x.link(ctx, offer.Secret, true); err != nil {
		return err
	}
	return transient{errors.New("the replica cannot reach the primary: DRBD has ended the connection")} // if that lasts
}

// askForOffer gives up as soon as the copy has something else to do: a dead primary must not delay its own replacement.
func (x *mirror) askForOffer(ctx context.Context, primary string, own reconcile.MirrorCopy) (MirrorOffer, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		for ctx.Err() == nil && reconcile.NextForMirror(x.cfg.Cluster.State(), x.component, x.cfg.Node, own) == reconcile.MirrorFollow {
			wait.For(ctx, guardPoll)
		}
	}()
	a, err := x.ask(ctx, primary, offerTimeout, Question{Kind: askOffer, Component: x.component})
	return a.Mirror, err
}

// fit gives the copy the primary's size. One that the primary has not kept track of begins anew.
func (x *mirror) fit(ctx context.Context, size int64, isKnown bool) error {
	if err := x.admit(size); err != nil {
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

// examine brings a copy up, if that is what it takes to know its DiskState.
func (x *mirror) examine(ctx context.Context, own reconcile.MirrorCopy) (reconcile.MirrorCopy, error) {
	if own.Disk != reconcile.DiskDown {
		return own, nil
	}
	if err := x.up(ctx); err != nil {
		return own, err
	}
	return x.look()
}

// inspect says whether a person could promote the copy, and whether it has more than the primary's disk.
func (x *mirror) inspect(ctx context.Context) (state.ServerCopy, error) {
	own, err := x.look()
	if err == nil && own.Disk == reconcile.DiskDown { // only then it waits for a pass, which may itself be waiting for the primary that asks
		defer x.Exclude(x.component)()
		if own, err = x.look(); err == nil {
			own, err = x.examine(ctx, own)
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

// tell makes the error of a pass the replica's Problem.
func (x *mirror) tell(ctx context.Context, err error) {
	s := x.cfg.Cluster.State()
	switch {
	case ctx.Err() != nil:
		return
	case errors.As(err, &transient{}):
		x.cfg.Log.Debug("cannot keep this node's copy of a mirrored disk running", "system", x.system, "err", err)
		x.noteHoldup(&x.holdup, s, err)
	case err != nil:
		x.problem = x.complaint(x.problem, err)
	case !x.cfg.Offline() && s.Replication.At(x.component).Failure == "":
		x.problem = ""
		x.holdup = holdup{}
	}
	x.reportReplica(ctx, 0, cmp.Or(x.problem, x.holdup.problem))
}

// awaitSync returns when this node has the primary, or could take it by a switchover.
func (x *mirror) awaitSync(ctx context.Context) error {
	for ; ctx.Err() == nil; wait.For(ctx, guardPoll) {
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

// answer answers the other node of the pair.
func (x *mirror) answer(ctx context.Context, from string, q Question) (a Answer, err error) {
	if q.Kind == askOffer && !x.statusOf(x.system).Mounted { // its start holds the lock, and may be waiting for the replica that asks
		return a, errNoSource
	}
	if changesNothing := q.Kind == askFlush || q.Kind == askSums; !changesNothing {
		defer x.Exclude(x.component)()
	}
	s := x.cfg.Cluster.State()
	all := s.Replication.At(x.component)
	asker, isReplica := all.Replica(from)
	own, err := x.look()
	isOurPrimary := from == all.Primary && from == own.Partner && own.Lineage == all.Lineage() && !own.Primary
	switch {
	case err != nil:
	case q.Kind == askOffer && isReplica && all.Primary == x.cfg.Node:
		a.Mirror, err = x.offer(ctx, asker)
	case q.Kind == askReserve && isOurPrimary:
		err = x.reserve(ctx, q.Size)
	case q.Kind == askFlush && isOurPrimary:
		err = x.disk.Flush(ctx)
	case q.Kind == askSums && isOurPrimary:
		a, err = x.answerSums(ctx, q)
	case q.Kind == askRetire && isOurPrimary && reconcile.IsMirrorSpent(s, x.component):
		err = x.remove(ctx)
	default:
		err = &api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("%s does not share the mirror of %s with this node", s.NodeName(from), x.system)}
	}
	return a, err
}
