package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

type pruneSet struct {
	retentionResult
	foundDamage bool
	backups     []snapshots.StoredBackup
	damaged     []state.Snapshot       // damaged snapshots that nodes have moved to the remote
	lastCopies  []api.RemoteSnapshot   // the damaged snapshots of which no other copy exists
	foreign     []repository.Inventory // lists of the snapshots that other clusters stored on the remote earlier

	sparedLast, sparedForeign int // how many last copies, and how many snapshots of other clusters, the prune keeps
}

func (m *Manager) planPrune(ctx context.Context, req api.PruneRequest) (out api.RemotePlan, _ error) {
	err := m.withWritableRemote(ctx, req.Name, func(ctx context.Context, w *remoteWorker, r *Reader) error {
		ctx = withListingCache(ctx, r)
		if err := w.prepareTask(ctx, r, state.TaskPrune); err != nil {
			return err
		}
		p, err := w.findPrunable(ctx, r, req)
		out = api.RemotePlan{Remote: req.Name, Snapshots: p.lastCopies, Foreign: inventorySnapshots(p.foreign...)}
		out.Backups, out.History = describeDroppedBackups(p.all, p.backups)
		return err
	})
	return out, err
}

// Prune deletes at most what the request's plan lists. The plan is not stored in the Raft log, so a new leader does not resume the prune.
func (m *Manager) Prune(ctx context.Context, req api.PruneRequest) (api.BackupOutcome, error) {
	if req.Plan == nil || req.Plan.Remote != req.Name {
		return api.BackupOutcome{}, &api.Error{Code: api.CodeUsage, Message: "the request has no plan for that remote", Hint: "Get one from POST /v1/backup/plan."}
	}
	task := state.TaskPrune
	if req.Damaged {
		task = state.TaskPruneDamaged
	}
	err := m.withWritableRemote(ctx, req.Name, func(ctx context.Context, w *remoteWorker, _ *Reader) error {
		return w.runAndRecordTask(ctx, m.cfg.Replica.State(), task, req)
	})
	out, _ := Outcome(m.cfg.Replica.State(), req.Name, task, 0)
	return out, err
}

func (m *Manager) withWritableRemote(ctx context.Context, name string, f func(context.Context, *remoteWorker, *Reader) error) error {
	r, err := Named(m.cfg.Replica.State(), name)
	if err != nil {
		return err
	}
	if !r.Writable() {
		return ReadOnlyError(r)
	}
	return m.withRemoteWorker(ctx, name, f)
}

// ReadOnlyError returns the error for a task that would write to a read-only remote.
func ReadOnlyError(r state.Remote) error {
	return &api.Error{Code: api.CodeConflict, Message: health.WhyReadOnly(r), Hint: "To let this cluster write to the remote: " + health.TakeOverHint(r.Name)}
}

func inventorySnapshots(all ...repository.Inventory) (shown []api.RemoteSnapshot) {
	for _, inv := range all {
		for _, item := range inv.Items {
			snap := api.RemoteSnapshot{Service: string(item.Scope)}
			_ = json.Unmarshal(item.Meta, &snap) // without metadata, the name of the backup scope (object namespace) serves as the service's name
			shown = append(shown, snap)
		}
	}
	return shown
}

func (w *remoteWorker) findPrunable(ctx context.Context, r *Reader, req api.PruneRequest) (p pruneSet, _ error) {
	found, err := w.checkUnexpiredBackups(ctx, r, repository.CheckOptions{})
	if err != nil {
		return p, err
	}
	if p.retentionResult, err = w.applyRetentionPolicy(ctx, r, found.Broken); err != nil {
		return p, err
	}
	p.foundDamage = len(found.Problems)+len(found.Broken) > 0
	p.backups = snapshots.PrunedBackups(p.all, p.kept, req.Damaged)
	if req.Damaged {
		s := w.cfg.Replica.State()
		isWhole := func(snap state.Snapshot) bool { return !slices.Contains(found.BrokenDeposits, snap.Key()) }
		p.damaged = slices.DeleteFunc(s.OnRemote(w.remote.Name), isWhole)
		p.lastCopies = toAPISnapshots(slices.DeleteFunc(s.OnlyOnRemote(w.remote.Name), isWhole))
	}
	foreign, err := r.repo.ForeignInventories(ctx)
	if req.FormerWriters {
		p.foreign = foreign
	} else {
		p.sparedForeign = len(inventorySnapshots(foreign...))
	}
	return p, err
}

// restrictToPlan reduces the prune to what the confirmed plan lists. Without a plan, it keeps the records of last copies that are entirely absent
// from the remote: they are not damaged, and may be intact at the remote's previous location.
func (p *pruneSet) restrictToPlan(ctx context.Context, r *Reader, agreed *api.RemotePlan) error {
	if agreed == nil {
		present, err := r.repo.Find(ctx, toRepositoryDeposits(p.damaged))
		p.spareLastSnapshotCopies(func(snap state.Snapshot) bool { return present[snap.Key()] != repository.Partial })
		return err
	}
	p.spareLastSnapshotCopies(func(snap state.Snapshot) bool { return !containsAllSnapshots(agreed.Snapshots, toAPISnapshot(snap)) })
	p.backups = slices.DeleteFunc(p.backups, func(b snapshots.StoredBackup) bool { return !slices.Contains(agreed.Backups, b.ID) })
	p.foreign = slices.DeleteFunc(p.foreign, func(inv repository.Inventory) bool {
		return !containsAllSnapshots(agreed.Foreign, inventorySnapshots(inv)...)
	})
	return nil
}

func (p *pruneSet) spareLastSnapshotCopies(such func(state.Snapshot) bool) {
	before := len(p.damaged)
	p.damaged = slices.DeleteFunc(p.damaged, func(snap state.Snapshot) bool {
		return such(snap) && containsAllSnapshots(p.lastCopies, toAPISnapshot(snap))
	})
	p.sparedLast = before - len(p.damaged)
}

func (p *pruneSet) droppedBackupRefs() []repository.BackupRef {
	dropped := map[string]bool{}
	for _, b := range p.backups {
		dropped[b.ID] = true
	}
	return slices.DeleteFunc(slices.Clone(p.refs), func(ref repository.BackupRef) bool { return !dropped[ref.ID] })
}

func (p *pruneSet) describeKeptSnapshots() (text string) {
	if p.sparedLast > 0 {
		text += fmt.Sprintf("; %s missing on this remote, but still listed (see --drop-snapshots)", countWithNoun(p.sparedLast, "snapshot"))
	}
	if p.sparedForeign > 0 {
		text += fmt.Sprintf("; %s kept for other clusters (see --former-writers)", countWithNoun(p.sparedForeign, "snapshot"))
	}
	return text
}

func (w *remoteWorker) prune(ctx context.Context, r *Reader, req api.PruneRequest) (taskOutcome, error) {
	p, err := w.findPrunable(ctx, r, req)
	if err != nil {
		return taskOutcome{}, err
	}
	if err := p.restrictToPlan(ctx, r, req.Plan); err != nil {
		return taskOutcome{}, err
	}
	if _, err := w.recordSnapshotsLostOnRemote(ctx, w.remote.Name, p.damaged); err != nil {
		return taskOutcome{}, err
	}
	for _, inv := range p.foreign {
		if err := r.repo.GiveUp(ctx, inv); err != nil {
			return taskOutcome{}, err
		}
	}
	drop := p.droppedBackupRefs()
	pruned, err := w.dropBackups(ctx, r, drop)
	if err != nil {
		return taskOutcome{}, err
	}
	out := taskOutcome{summary: fmt.Sprintf("%s dropped, %d kept; %s freed, %s stored", countWithNoun(pruned.Dropped, "backup"), len(p.all)-pruned.Dropped, units.Bytes(pruned.Freed), units.Bytes(pruned.Stored))}
	if locked := len(drop) - pruned.Dropped; locked > 0 {
		out.summary += fmt.Sprintf("; %s still locked", countWithNoun(locked, "expired backup"))
	}
	if pruned.Marked > 0 {
		out.summary += fmt.Sprintf("; %s to be deleted in a day", countWithNoun(pruned.Marked, "unused pack"))
	}
	out.summary += p.describeKeptSnapshots()
	switch now := w.cfg.Replica.State().Remotes.At(w.remote.Name); {
	case req.Damaged && now.Tasks[state.TaskPrune].Failure.Cause != "":
		out.next = state.TaskPrune
	case p.foundDamage || len(pruned.Broken) > 0 || now.Damage.Cause != "":
		out.next = state.TaskCheck
	}
	return out, nil
}

// dropBackups deletes backups and their unused data. If the remote is full, it frees the space at once instead of a day later.
func (w *remoteWorker) dropBackups(ctx context.Context, r *Reader, drop []repository.BackupRef) (pruned repository.PruneResult, err error) {
	if w.cfg.Replica.State().Remotes.At(w.remote.Name).Tasks[state.TaskBackup].Failure.Cause != state.CauseFull {
		if pruned, err = r.repo.Prune(ctx, drop); !errors.Is(err, remote.ErrFull) {
			return pruned, err
		}
	}
	w.uploading.Lock()
	defer w.uploading.Unlock()
	rest, err := r.repo.PruneFull(ctx, drop)
	rest.Dropped, rest.Freed = rest.Dropped+pruned.Dropped, rest.Freed+pruned.Freed
	return rest, err
}
