package agent

import (
	"context"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/parsed"
)

// Catalogue updates the list of snapshots in State: it adds snapshots, and records which ones this node holds.
type Catalogue struct {
	cfg Config
}

// Add records a snapshot in State. It returns the stored record, and reports whether that is a new generation. foreign marks a snapshot
// that is not of the state in this node's custody.
func (c Catalogue) Add(ctx context.Context, snap state.Snapshot, foreign bool) (added state.Snapshot, isNew bool, err error) {
	added = snap
	err = c.cfg.States.Record(ctx, snap, func() (err error) {
		added, isNew, err = c.add(ctx, snap, foreign)
		return err
	})
	return added, isNew, err
}

func (c Catalogue) add(ctx context.Context, snap state.Snapshot, foreign bool) (state.Snapshot, bool, error) {
	before := c.cfg.Replica.State()
	snap.SecondCopy = snap.Why == snapshots.WhySecondCopy && before.PolicyOf(snap.CustodyKey()).Every == 0
	snap.Incidental = snap.Incidental || snap.SecondCopy
	res, err := c.cfg.Replica.Propose(ctx, state.TakeSnapshot{Snapshot: snap, Epoch: before.Nodes.At(c.cfg.Node).Epoch, Foreign: foreign})
	if err == nil {
		err = res[0].Err()
	}
	if err != nil {
		return snap, false, err
	}
	s, err := c.cfg.Replica.Wait(ctx, res[0].Index)
	if err != nil {
		return snap, false, err
	}
	got, ok := s.Snapshots.Get(res[0].Value)
	if !ok {
		return snap, false, &api.Error{Code: api.CodeConflict, Message: "the snapshot was deleted immediately after it was recorded"}
	}
	return got, !before.Snapshots.Has(res[0].Value), nil
}

// VerifyHeld records in State which snapshots are missing from this node's store. So a lost store is refilled from other nodes.
func (c Catalogue) VerifyHeld(ctx context.Context) error { return c.verifyHeld(ctx, true) }

// verifyHeld is VerifyHeld with an optional event. A snapshot that was sent straight to another node is expected to be missing.
func (c Catalogue) verifyHeld(ctx context.Context, event bool) error {
	s, err := c.cfg.Replica.Read(ctx)
	if err != nil {
		return err
	}
	c.cfg.States.UseKey(s)
	lost := state.HoldSnapshots{Node: c.cfg.Node}
	for key, snap := range s.Snapshots.All() {
		if !slices.Contains(snap.Holders, c.cfg.Node) {
			continue
		}
		if whole, err := c.cfg.States.Has(ctx, snap); err == nil && !whole {
			lost.Items = append(lost.Items, state.HeldSnapshot{Key: key, ID: snap.ID, Lost: true})
		}
	}
	if len(lost.Items) == 0 {
		return nil
	}
	if event {
		c.cfg.Emit(api.Event{Kind: "snapshots-missing", Message: fmt.Sprintf("%d snapshots are missing from this node's snapshot store", len(lost.Items))})
	}
	_, err = c.cfg.Replica.Propose(ctx, lost)
	return err
}

// hold tells State that a snapshot is in this node's store. If that fails, other nodes make the copies that are wanted.
func (c Catalogue) hold(ctx context.Context, snap state.Snapshot) {
	held := state.HoldSnapshots{Node: c.cfg.Node, Items: []state.HeldSnapshot{{Key: snap.Key(), ID: snap.ID}}}
	if _, err := c.cfg.Replica.Propose(ctx, held); err != nil {
		c.cfg.Log.Warn("cannot report to the cluster that this node stores a snapshot", "service", snap.Service, "generation", snap.Generation, "err", err)
	}
}

// recordVerification tells State of a verification. If that fails, the snapshot stays due.
func (c Catalogue) recordVerification(ctx context.Context, snap state.Snapshot, v state.Verification) {
	err := proposeAndAwait(ctx, c.cfg.Replica, state.RecordVerification{Key: snap.Key(), ID: snap.ID, Verification: v}, 0)
	if err != nil && ctx.Err() == nil {
		c.cfg.Log.Warn("cannot record the result of a snapshot's verification", "service", snap.Service, "generation", snap.Generation, "err", err)
	}
}

// holdCopies fetches the missing snapshots that this node should hold, and records them in State. It returns how many it fetched.
func (c Catalogue) holdCopies(ctx context.Context, s *state.State) (int, error) {
	defer c.cfg.States.Hold()() // until State says that they are to be here
	held := state.HoldSnapshots{Node: c.cfg.Node}
	trust := plan.TrustIn(parsed.Model, s)
	var failed error
	for key, snap := range s.Snapshots.All() {
		has := slices.Contains(snap.Holders, c.cfg.Node)
		if has || !slices.Contains(trust.WantedHolders(snap), c.cfg.Node) {
			continue
		}
		if err := c.cfg.States.FetchCopy(ctx, s, snap, c.cfg.Dir); err != nil {
			failed = fmt.Errorf("snapshot %d of %s: %w", snap.Generation, snap.Service, err)
			continue
		}
		if held.Items = append(held.Items, state.HeldSnapshot{Key: key, ID: snap.ID}); len(held.Items) == 100 {
			break
		}
	}
	if len(held.Items) > 0 {
		if _, err := c.cfg.Replica.Propose(ctx, held); err != nil {
			return len(held.Items), err
		}
	}
	return len(held.Items), failed
}
