package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

const (
	checkSampleBytes    = 256 << 20 // limited because providers charge for downloads
	parallelBackupReads = 8
	maxDamageMessages   = 3
)

func isPermanentReadError(err error) bool {
	return errors.Is(err, repository.ErrDamaged) || errors.Is(err, repository.ErrUnknownKey) || errors.Is(err, remote.ErrNotFound)
}

// forEachBackup reads the backups concurrently, and calls found for each. For an unreadable backup, damage is the reason.
func (r *Reader) forEachBackup(ctx context.Context, refs []repository.BackupRef, found func(i int, b Backup, damage error)) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelBackupReads)
	for i, ref := range refs {
		g.Go(func() error {
			b, err := r.Backup(ctx, ref)
			if err != nil && !isPermanentReadError(err) {
				return err
			}
			b.BackupRef = ref
			found(i, b, err)
			return nil
		})
	}
	return g.Wait()
}

func summarizeForRetention(b Backup, damage error) snapshots.StoredBackup {
	out := snapshots.StoredBackup{ID: b.ID, At: b.Time, Writer: b.writer, Broken: damage != nil, States: map[string]bool{}, Chains: map[string]time.Time{}}
	rest := []byte(b.setup)
	for _, snap := range b.Snapshots {
		out.States[snap.CustodyKey()] = out.States[snap.CustodyKey()] || !snap.Proven.IsZero()
		if a := snap.Archive; a.Chain == "" {
			rest = fmt.Appendln(rest, snap.Key(), snap.ID)
		} else if a.Until.After(out.Chains[a.Chain]) {
			out.Chains[a.Chain] = a.Until
		}
	}
	out.Rest = fmt.Sprintf("%.16x", sha256.Sum256(rest))
	return out
}

// readFormerSystems fills in the systems of the backups for which retention needs them.
func (r *Reader) readFormerSystems(ctx context.Context, s *state.State, refs []repository.BackupRef, all []snapshots.StoredBackup) error {
	for _, i := range snapshots.LastOfFormerWriters(s, all) {
		if all[i].Systems != nil {
			continue
		}
		var old *state.State
		b, err := r.Backup(ctx, refs[i])
		if err == nil {
			old, err = r.State(ctx, b)
		}
		switch {
		case err == nil:
			all[i].Systems = append([]string{}, snapshots.SystemsInBackup(old)...)
		case isPermanentReadError(err) || errors.Is(err, snapshotstore.ErrMissing) && !errors.As(err, new(*snapshotstore.SourceError)):
			all[i].Systems, all[i].Broken = []string{}, true // nothing can be recovered from it, so the backup before it counts
			return r.readFormerSystems(ctx, s, refs, all)
		default:
			return err
		}
	}
	return nil
}

// ReadAll returns the table of contents of each backup. A damaged backup gets an empty one.
func (r *Reader) ReadAll(ctx context.Context, refs []repository.BackupRef) ([]Backup, error) {
	all := make([]Backup, len(refs))
	return all, r.forEachBackup(ctx, refs, func(i int, b Backup, _ error) { all[i] = b })
}

// retentionResult lists all backups on a remote, and the reason for keeping each backup that has not expired.
type retentionResult struct {
	refs []repository.BackupRef
	all  []snapshots.StoredBackup
	kept map[string]snapshots.KeepReason
}

func (w *remoteWorker) applyRetentionPolicy(ctx context.Context, r *Reader, broken []repository.BackupRef) (retentionResult, error) {
	w.listing.Lock()
	defer w.listing.Unlock()
	refs, err := r.Backups(ctx)
	if err != nil {
		return retentionResult{}, err
	}
	unread := slices.DeleteFunc(slices.Clone(refs), func(ref repository.BackupRef) bool { return w.contents[ref.ID].ID != "" })
	read := make([]snapshots.StoredBackup, len(unread))
	if err := r.forEachBackup(ctx, unread, func(i int, b Backup, damage error) { read[i] = summarizeForRetention(b, damage) }); err != nil {
		return retentionResult{}, err
	}
	all, contents := make([]snapshots.StoredBackup, len(refs)), map[string]snapshots.StoredBackup{}
	for i, ref := range refs {
		if all[i] = w.contents[ref.ID]; all[i].ID == "" {
			all[i], read = read[0], read[1:]
		}
		if !all[i].Broken {
			contents[ref.ID] = all[i]
			all[i].Broken = containsBackup(broken, ref)
		}
	}
	s := w.cfg.Replica.State()
	if err := r.readFormerSystems(ctx, s, refs, all); err != nil {
		return retentionResult{}, err
	}
	for _, b := range all {
		if !b.Broken {
			contents[b.ID] = b
		}
	}
	w.contents = contents
	return retentionResult{refs, all, snapshots.RetainBackups(s, w.remote, all)}, nil
}

func containsBackup(refs []repository.BackupRef, ref repository.BackupRef) bool {
	return slices.ContainsFunc(refs, func(r repository.BackupRef) bool { return r.ID == ref.ID })
}

func (w *remoteWorker) extendObjectLocks(ctx context.Context, r *Reader) error {
	if w.remote.Lock == 0 {
		return nil
	}
	backups, err := w.applyRetentionPolicy(ctx, r, w.brokenBackups())
	if err == nil {
		_, err = r.repo.ExtendLocks(ctx, backups.expiredBackups())
	}
	if err != nil {
		return fmt.Errorf("extend the locks: %w", err)
	}
	return nil
}

// checkUnexpiredBackups checks a remote but skips expired backups, of which object locks may preserve thousands. If an unexpired backup is broken,
// the expired ones are checked too.
func (w *remoteWorker) checkUnexpiredBackups(ctx context.Context, r *Reader, opts repository.CheckOptions) (repository.CheckResult, error) {
	if w.remote.Writable() && opts.ReadBytes >= 0 {
		backups, err := w.applyRetentionPolicy(ctx, r, w.brokenBackups())
		if err != nil {
			return repository.CheckResult{}, err
		}
		opts.Skip = backups.expiredBackups()
	}
	found, err := r.repo.Check(ctx, opts)
	if err != nil || len(found.Broken) == 0 || len(opts.Skip) == 0 {
		return found, err
	}
	all, err := r.repo.Check(ctx, repository.CheckOptions{})
	found.Backups, found.Broken = all.Backups, all.Broken
	return found, err
}

func (r retentionResult) expiredBackups() []repository.BackupRef {
	return slices.DeleteFunc(slices.Clone(r.refs), func(ref repository.BackupRef) bool { return r.kept[ref.ID] != "" })
}

// checkForDamage examines a remote for damage. Damage is part of the outcome; an error means that the check could not run.
func (w *remoteWorker) checkForDamage(ctx context.Context, r *Reader, readAll bool) (taskOutcome, error) {
	opts := repository.CheckOptions{ReadBytes: checkSampleBytes}
	before := w.cfg.Replica.State().Remotes.At(w.remote.Name)
	if last := before.Tasks[state.TaskCheck]; readAll {
		opts.ReadBytes = -1
	} else if last.Requested <= last.Index && time.Since(before.Damage.Since) < snapshots.BackupEvery {
		opts.ReadBytes = 0 // this check only follows up on a repair and is repeated often, so it downloads no data
	}
	refs, err := r.Backups(ctx)
	if err != nil {
		return taskOutcome{}, err
	}
	found, err := w.checkUnexpiredBackups(ctx, r, opts)
	if err != nil {
		return taskOutcome{}, err
	}
	news := slices.ContainsFunc(found.Broken, func(ref repository.BackupRef) bool { return !containsBackup(w.brokenBackups(), ref) })
	w.broken.Store(&found.Broken)
	if before.Writable() && before.Last.ID != "" && !containsBackup(refs, repository.BackupRef{ID: before.Last.ID}) {
		found.Problems = append(found.Problems, fmt.Errorf("the newest backup, %s, is missing", before.Last.ID))
	}
	damage := describeDamage(found, refs)
	if damage.Cause == "" && before.Writable() {
		if damage, err = w.findThreatToBackups(ctx, r); err != nil {
			return taskOutcome{}, err
		}
	}
	out := taskOutcome{damage: &damage, summary: fmt.Sprintf("%s in %s checked, %s read", countWithNoun(found.Backups, "backup"), countWithNoun(found.Packs, "pack"), units.Bytes(found.Read))}
	if damage.Cause != "" && before.Writable() && (news || damage.Cause != before.Damage.Cause && damage.Cause != state.CauseLost) {
		out.next = state.TaskBackup // a new backup uploads the damaged data again, as far as the cluster still has it
	}
	return out, nil
}

// findThreatToBackups looks for bucket lifecycle rules and tampering, which endanger backups that are still intact.
func (w *remoteWorker) findThreatToBackups(ctx context.Context, r *Reader) (state.RemoteFailure, error) {
	switch err := remote.CheckLifecycle(ctx, r.store); {
	case errors.Is(err, remote.ErrLifecycle):
		return toRemoteFailure(err, time.Now().UTC()), nil
	case err != nil:
		return state.RemoteFailure{}, err
	}
	return w.checkTampering(ctx, r)
}

// checkTampering finds objects that another program has deleted or overwritten, and that survive as old versions in the bucket. Only changes since
// this cluster's writer marker count. A new login creates a new marker, and so clears the problem.
func (w *remoteWorker) checkTampering(ctx context.Context, r *Reader) (state.RemoteFailure, error) {
	objects, err := w.cache.List(ctx, "")
	name := writerMarkerName(w.remote.Owner, w.cluster.Epoch)
	own := slices.IndexFunc(objects, func(o remote.Object) bool { return o.Name == name })
	for i, o := range objects {
		suspect := own >= 0 && o.MayBeHidden && !strings.HasPrefix(o.Name, remote.ProbePrefix) && (i == own || o.Modified.After(objects[own].Modified))
		if !suspect {
			continue
		}
		if hidden, err := remote.IsHidden(ctx, r.store, o.Name); err != nil {
			return state.RemoteFailure{}, err
		} else if hidden {
			return state.RemoteFailure{Cause: state.CauseLogin, Since: time.Now().UTC(), Message: "somebody with the bucket's credentials, or an expiry rule, has deleted or overwritten " +
				o.Name + "; the backups are intact only because the bucket keeps versions"}, nil
		}
	}
	return state.RemoteFailure{}, err
}

func describeDamage(found repository.CheckResult, refs []repository.BackupRef) state.RemoteFailure {
	var texts []string
	for _, problem := range found.Problems {
		texts = append(texts, problem.Error())
	}
	slices.Sort(texts)
	damage := state.RemoteFailure{Cause: state.CauseDamaged, Since: time.Now().UTC()}
	switch {
	case len(found.Broken)+len(texts) == 0:
		return state.RemoteFailure{}
	case len(found.Broken) == 0 && len(found.BrokenDeposits) > 0:
		damage.Cause = state.CauseLost
		texts = slices.Insert(texts, 0, countWithNoun(len(found.BrokenDeposits), "snapshot")+" stored on the remote rather than on a node cannot be restored in full")
	case len(found.Broken) == 0:
	case len(refs) > 0 && containsBackup(found.Broken, refs[0]):
		texts = slices.Insert(texts, 0, "the newest backup cannot be restored in full")
	default:
		damage.Cause = state.CauseLost
		texts = slices.Insert(texts, 0, countWithNoun(len(found.Broken), "older backup")+" cannot be restored in full, but the newest backup can")
	}
	if len(found.BrokenDeposits) > 0 {
		texts[0] += " (try isonomia backup run first: it uploads again the parts that the services' files still contain)"
	}
	damage.Message = sanitizeMessage(joinTruncated(texts, maxDamageMessages, "; "))
	return damage
}

func (w *remoteWorker) brokenBackups() []repository.BackupRef {
	if refs := w.broken.Load(); refs != nil {
		return *refs
	}
	return nil
}
