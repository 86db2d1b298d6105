package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/internal/backup/remote"
	"github.com/isonomia-mesh/isonomia/internal/backup/repository"
	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// pruning is what one prune gives up.
type pruning struct {
	retained
	foundDamage bool
	backups     []plan.StoredBackup
	damaged     []state.Snapshot       // that the remote holds
	last        []api.RemoteSnapshot   // those of them that nobody else has
	foreign     []repository.Inventory // of former writers

	sparedLast, sparedForeign int // snapshots
}

func (m *Manager) planPrune(ctx context.Context, req api.PruneRequest) (out api.RemotePlan, _ error) {
	err := m.withWritable(ctx, req.Name, func(ctx context.Context, w *worker, r *Reader) error {
		ctx = thrifty(ctx, r)
		if err := w.prepare(ctx, r, state.TaskPrune); err != nil {
			return err
		}
		p, err := w.findPrunable(ctx, r, req)
		out = api.RemotePlan{Remote: req.Name, Snapshots: p.last, Foreign: showInventories(p.foreign...)}
		out.Backups, out.History = showBackups(p.all, p.backups)
		return err
	})
	return out, err
}

// Prune gives up no more than a plan names. A request in the log cannot carry a plan, so no new leader resumes it.
func (m *Manager) Prune(ctx context.Context, req api.PruneRequest) (api.BackupOutcome, error) {
	if req.Plan == nil || req.Plan.Remote != req.Name {
		return api.BackupOutcome{}, &api.Error{Code: api.CodeUsage, Message: "the request has no plan for that remote", Hint: "Get one from POST /v1/backup/plan."}
	}
	task := state.TaskPrune
	if req.Damaged {
		task = state.TaskPruneDamaged
	}
	err := m.withWritable(ctx, req.Name, func(ctx context.Context, w *worker, _ *Reader) error {
		return w.attempt(ctx, m.cfg.Replica.State(), task, req)
	})
	out, _ := Outcome(m.cfg.Replica.State(), req.Name, task, 0)
	return out, err
}

func (m *Manager) withWritable(ctx context.Context, name string, f func(context.Context, *worker, *Reader) error) error {
	r, err := Named(m.cfg.Replica.State(), name)
	if err != nil {
		return err
	}
	if !r.Writable() {
		return ReadOnlyError(r)
	}
	return m.withRemote(ctx, name, f)
}

// ReadOnlyError refuses a task that writes.
func ReadOnlyError(r state.Remote) error {
	return &api.Error{Code: api.CodeConflict, Message: health.WhyReadOnly(r), Hint: "To let this cluster write to the remote: " + health.TakeOverHint(r.Name)}
}

func showInventories(all ...repository.Inventory) (shown []api.RemoteSnapshot) {
	for _, inv := range all {
		for _, item := range inv.Items {
			snap := api.RemoteSnapshot{Service: string(item.Scope)}
			_ = json.Unmarshal(item.Meta, &snap) // else the scope names it
			shown = append(shown, snap)
		}
	}
	return shown
}

// findPrunable returns the most that a request can give up.
func (w *worker) findPrunable(ctx context.Context, r *Reader, req api.PruneRequest) (p pruning, _ error) {
	found, err := w.checkKept(ctx, r, repository.CheckOptions{})
	if err != nil {
		return p, err
	}
	if p.retained, err = w.retention(ctx, r, found.Broken); err != nil {
		return p, err
	}
	p.foundDamage = len(found.Problems)+len(found.Broken) > 0
	p.backups = plan.PrunedBackups(p.all, p.kept, req.Damaged)
	if req.Damaged {
		s := w.cfg.Replica.State()
		isWhole := func(snap state.Snapshot) bool { return !slices.Contains(found.BrokenDeposits, snap.Key()) }
		p.damaged = slices.DeleteFunc(s.OnRemote(w.remote.Name), isWhole)
		p.last = showSnapshots(slices.DeleteFunc(s.OnlyOnRemote(w.remote.Name), isWhole))
	}
	foreign, err := r.repo.ForeignInventories(ctx)
	if req.FormerWriters {
		p.foreign = foreign
	} else {
		p.sparedForeign = len(showInventories(foreign...))
	}
	return p, err
}

// limit leaves what a plan names. Without one, it spares the last copies of which the place has no trace: they are not
// damaged, and may be whole where the remote was before.
func (p *pruning) limit(ctx context.Context, r *Reader, agreed *api.RemotePlan) error {
	if agreed == nil {
		present, err := r.repo.Find(ctx, depositsOf(p.damaged))
		p.spareLast(func(snap state.Snapshot) bool { return present[snap.Key()] != repository.Partial })
		return err
	}
	p.spareLast(func(snap state.Snapshot) bool { return !namesAll(agreed.Snapshots, showSnapshot(snap)) })
	p.backups = slices.DeleteFunc(p.backups, func(b plan.StoredBackup) bool { return !slices.Contains(agreed.Backups, b.ID) })
	p.foreign = slices.DeleteFunc(p.foreign, func(inv repository.Inventory) bool { return !namesAll(agreed.Foreign, showInventories(inv)...) })
	return nil
}

func (p *pruning) spareLast(such func(state.Snapshot) bool) {
	before := len(p.damaged)
	p.damaged = slices.DeleteFunc(p.damaged, func(snap state.Snapshot) bool { return such(snap) && namesAll(p.last, showSnapshot(snap)) })
	p.sparedLast = before - len(p.damaged)
}

func (p *pruning) droppedRefs() []repository.BackupRef {
	dropped := map[string]bool{}
	for _, b := range p.backups {
		dropped[b.ID] = true
	}
	return slices.DeleteFunc(slices.Clone(p.refs), func(ref repository.BackupRef) bool { return !dropped[ref.ID] })
}

func (p *pruning) describeSpared() (text string) {
	if p.sparedLast > 0 {
		text += fmt.Sprintf("; %s missing on this remote, but still listed (see --drop-snapshots)", count(p.sparedLast, "snapshot"))
	}
	if p.sparedForeign > 0 {
		text += fmt.Sprintf("; %s kept for other clusters (see --former-writers)", count(p.sparedForeign, "snapshot"))
	}
	return text
}

func (w *worker) prune(ctx context.Context, r *Reader, req api.PruneRequest) (outcome, error) {
	p, err := w.findPrunable(ctx, r, req)
	if err != nil {
		return outcome{}, err
	}
	if err := p.limit(ctx, r, req.Plan); err != nil {
		return outcome{}, err
	}
	if _, err := w.writeOff(ctx, w.remote.Name, p.damaged); err != nil {
		return outcome{}, err
	}
	for _, inv := range p.foreign {
		if err := r.repo.GiveUp(ctx, inv); err != nil {
			return outcome{}, err
		}
	}
	drop := p.droppedRefs()
	pruned, err := w.dropBackups(ctx, r, drop)
	if err != nil {
		return outcome{}, err
	}
	out := outcome{summary: fmt.Sprintf("%s dropped, %d kept; %s freed, %s stored", count(pruned.Dropped, "backup"), len(p.all)-pruned.Dropped, units.Bytes(pruned.Freed), units.Bytes(pruned.Stored))}
	if locked := len(drop) - pruned.Dropped; locked > 0 {
		out.summary += fmt.Sprintf("; %s still locked", count(locked, "expired backup"))
	}
	if pruned.Marked > 0 {
		out.summary += fmt.Sprintf("; %s to be deleted in a day", count(pruned.Marked, "unused pack"))
	}
	out.summary += p.describeSpared()
	switch now := w.cfg.Replica.State().Remotes.At(w.remote.Name); {
	case req.Damaged && now.Tasks[state.TaskPrune].Failure.Cause != "":
		out.next = state.TaskPrune
	case p.foundDamage || len(pruned.Broken) > 0 || now.Damage.Cause != "":
		out.next = state.TaskCheck
	}
	return out, nil
}

// dropBackups prunes. On a full remote it does not wait a day for the space.
func (w *worker) dropBackups(ctx context.Context, r *Reader, drop []repository.BackupRef) (pruned repository.PruneResult, err error) {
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
