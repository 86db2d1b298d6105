package backup

import (
	"context"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/parsed"
)

// No schedule covers undeployed data, so a backup first has its nodes take a final snapshot of it.

// saveUndeployedData takes the snapshots that a backup of s still needs. It returns a State that has them, and the data that could not be saved.
func (w *remoteWorker) saveUndeployedData(ctx context.Context, s *state.State) (_ *state.State, gaps []snapshots.BackupGap, err error) {
	owed, gaps := plan.DecideFormerData(parsed.Model, s, w.remote.Name)
	if len(owed) > 0 {
		if s, err = w.recordOwedCopies(ctx, owed); err != nil {
			return nil, nil, err
		}
	}
	unsaved := snapshots.AwaitFinalSnapshot(s, w.remote.Name)
	if len(unsaved) == 0 {
		return s, gaps, nil
	}
	var failed []snapshots.BackupGap
	for _, component := range unsaved {
		if err := w.cfg.TakeFinalSnapshot(ctx, component); err != nil {
			failed = append(failed, snapshots.BackupGap{Component: component, Reason: err.Error()})
		}
	}
	if s, err = w.cfg.Replica.Read(ctx); err != nil {
		return nil, nil, err
	}
	unsaved = snapshots.AwaitFinalSnapshot(s, w.remote.Name) // data may have been deployed or deleted meanwhile
	return s, append(gaps, slices.DeleteFunc(failed, func(g snapshots.BackupGap) bool { return !slices.Contains(unsaved, g.Component) })...), nil
}

func (w *remoteWorker) recordOwedCopies(ctx context.Context, owed map[string]state.OffsiteCopy) (*state.State, error) {
	last, err := w.recordOffsiteCopies(ctx, state.RecordTask{Name: w.remote.Name, Claim: w.claim}, owed)
	if err != nil {
		return nil, err
	}
	if _, err := w.propose(ctx, last); err != nil {
		return nil, err
	}
	return w.cfg.Replica.Read(ctx)
}
