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

	"github.com/isonomia-mesh/isonomia/internal/backup/remote"
	"github.com/isonomia-mesh/isonomia/internal/backup/repository"
	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	checkSample   = 256 << 20 // bytes that a check reads; providers charge for downloads
	parallelReads = 8
	shownDamages  = 3
)

// unreadable reports whether it is no use to read a backup again.
func unreadable(err error) bool {
	return errors.Is(err, repository.ErrDamaged) || errors.Is(err, repository.ErrUnknownKey) || errors.Is(err, remote.ErrNotFound)
}

// eachBackup reads backups and calls found for each, concurrently. damage is why one is unreadable.
func (r *Reader) eachBackup(ctx context.Context, refs []repository.BackupRef, found func(i int, b Backup, damage error)) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelReads)
	for i, ref := range refs {
		g.Go(func() error {
			b, err := r.Backup(ctx, ref)
			if err != nil && !unreadable(err) {
				return err
			}
			b.BackupRef = ref
			found(i, b, err)
			return nil
		})
	}
	return g.Wait()
}

func stored(b Backup, damage error) plan.StoredBackup {
	out := plan.StoredBackup{ID: b.ID, At: b.Time, Broken: damage != nil, States: map[string]bool{}, Chains: map[string]time.Time{}}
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

// ReadAll returns the tables of contents of backups. That of a damaged one is empty.
func (r *Reader) ReadAll(ctx context.Context, refs []repository.BackupRef) ([]Backup, error) {
	all := make([]Backup, len(refs))
	return all, r.eachBackup(ctx, refs, func(i int, b Backup, _ error) { all[i] = b })
}

// retained are all backups of a remote, and why those stay that do.
type retained struct {
	refs []repository.BackupRef
	all  []plan.StoredBackup
	kept map[string]plan.KeepReason
}

func (w *worker) retention(ctx context.Context, r *Reader, broken []repository.BackupRef) (retained, error) {
	w.listing.Lock()
	defer w.listing.Unlock()
	refs, err := r.Backups(ctx)
	if err != nil {
		return retained{}, err
	}
	unread := slices.DeleteFunc(slices.Clone(refs), func(ref repository.BackupRef) bool { return w.contents[ref.ID].ID != "" })
	read := make([]plan.StoredBackup, len(unread))
	if err := r.eachBackup(ctx, unread, func(i int, b Backup, damage error) { read[i] = stored(b, damage) }); err != nil {
		return retained{}, err
	}
	all, contents := make([]plan.StoredBackup, len(refs)), map[string]plan.StoredBackup{}
	for i, ref := range refs {
		if all[i] = w.contents[ref.ID]; all[i].ID == "" {
			all[i], read = read[0], read[1:]
		}
		if !all[i].Broken {
			contents[ref.ID] = all[i]
			all[i].Broken = has(broken, ref)
		}
	}
	w.contents = contents
	return retained{refs, all, plan.RetainBackups(w.cfg.Replica.State(), w.remote, all)}, nil
}

func has(refs []repository.BackupRef, ref repository.BackupRef) bool {
	return slices.ContainsFunc(refs, func(r repository.BackupRef) bool { return r.ID == ref.ID })
}

func (w *worker) extendLocks(ctx context.Context, r *Reader) error {
	if w.remote.Lock == 0 {
		return nil
	}
	backups, err := w.retention(ctx, r, w.brokenBackups())
	if err == nil {
		_, err = r.repo.ExtendLocks(ctx, backups.expired())
	}
	if err != nil {
		return fmt.Errorf("extend the locks: %w", err)
	}
	return nil
}

// checkKept passes over the expired backups, of which a lock may preserve thousands. They count once a kept one is broken.
func (w *worker) checkKept(ctx context.Context, r *Reader, opts repository.CheckOptions) (repository.CheckResult, error) {
	if w.remote.Writable() && opts.ReadBytes >= 0 {
		backups, err := w.retention(ctx, r, w.brokenBackups())
		if err != nil {
			return repository.CheckResult{}, err
		}
		opts.Skip = backups.expired()
	}
	found, err := r.repo.Check(ctx, opts)
	if err != nil || len(found.Broken) == 0 || len(opts.Skip) == 0 {
		return found, err
	}
	all, err := r.repo.Check(ctx, repository.CheckOptions{})
	found.Backups, found.Broken = all.Backups, all.Broken
	return found, err
}

func (r retained) expired() []repository.BackupRef {
	return slices.DeleteFunc(slices.Clone(r.refs), func(ref repository.BackupRef) bool { return r.kept[ref.ID] != "" })
}

// check looks for damage. It fails only if it cannot look.
func (w *worker) check(ctx context.Context, r *Reader, readAll bool) (outcome, error) {
	opts := repository.CheckOptions{ReadBytes: checkSample}
	before := w.cfg.Replica.State().Remotes.At(w.remote.Name)
	if last := before.Tasks[state.TaskCheck]; readAll {
		opts.ReadBytes = -1
	} else if last.Requested <= last.Index && time.Since(before.Damage.Since) < plan.BackupEvery {
		opts.ReadBytes = 0 // it only follows a repair, and is repeated often
	}
	refs, err := r.Backups(ctx)
	if err != nil {
		return outcome{}, err
	}
	found, err := w.checkKept(ctx, r, opts)
	if err != nil {
		return outcome{}, err
	}
	news := slices.ContainsFunc(found.Broken, func(ref repository.BackupRef) bool { return !has(w.brokenBackups(), ref) })
	w.broken.Store(&found.Broken)
	if before.Writable() && before.Last.ID != "" && !has(refs, repository.BackupRef{ID: before.Last.ID}) {
		found.Problems = append(found.Problems, fmt.Errorf("the newest backup, %s, is missing", before.Last.ID))
	}
	damage := damageOf(found, refs)
	if damage.Cause == "" && before.Writable() {
		if damage, err = w.threat(ctx, r); err != nil {
			return outcome{}, err
		}
	}
	out := outcome{damage: &damage, summary: fmt.Sprintf("%s in %s checked, %s read", count(found.Backups, "backup"), count(found.Packs, "pack"), units.Bytes(found.Read))}
	if damage.Cause != "" && before.Writable() && (news || damage.Cause != before.Damage.Cause && damage.Cause != state.CauseLost) {
		out.next = state.TaskBackup // which repairs what it can
	}
	return out, nil
}

// threat finds what endangers backups that are still whole.
func (w *worker) threat(ctx context.Context, r *Reader) (state.RemoteFailure, error) {
	switch err := remote.CheckLifecycle(ctx, r.store); {
	case errors.Is(err, remote.ErrLifecycle):
		return failureOf(err, time.Now().UTC()), nil
	case err != nil:
		return state.RemoteFailure{}, err
	}
	return w.tampering(ctx)
}

// tampering finds objects that another program has deleted or overwritten, and that the bucket's versions still have.
// Only those since this writer's marker count. A new login brings a new marker, and so ends the problem.
func (w *worker) tampering(ctx context.Context) (state.RemoteFailure, error) {
	objects, err := w.recalled.List(ctx, "")
	name := marker(w.remote.Owner, w.cluster.Epoch)
	own := slices.IndexFunc(objects, func(o remote.Object) bool { return o.Name == name })
	for i, o := range objects {
		if own >= 0 && o.Hidden && !strings.HasPrefix(o.Name, remote.ProbePrefix) && (i == own || o.Modified.After(objects[own].Modified)) {
			return state.RemoteFailure{Cause: state.CauseLogin, Since: time.Now().UTC(), Message: "somebody with the bucket's credentials, or an expiry rule, has deleted or overwritten " +
				o.Name + "; the backups are intact only because the bucket keeps versions"}, nil
		}
	}
	return state.RemoteFailure{}, err
}

func damageOf(found repository.CheckResult, refs []repository.BackupRef) state.RemoteFailure {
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
		texts = slices.Insert(texts, 0, count(len(found.BrokenDeposits), "snapshot")+" stored on the remote rather than on a node cannot be restored in full")
	case len(found.Broken) == 0:
	case len(refs) > 0 && has(found.Broken, refs[0]):
		texts = slices.Insert(texts, 0, "the newest backup cannot be restored in full")
	default:
		damage.Cause = state.CauseLost
		texts = slices.Insert(texts, 0, count(len(found.Broken), "older backup")+" cannot be restored in full, but the newest backup can")
	}
	if len(found.BrokenDeposits) > 0 {
		texts[0] += " (try isonomia backup run first: it uploads again the parts that the services' files still contain)"
	}
	damage.Message = brief(some(texts, shownDamages, "; "))
	return damage
}

func (w *worker) brokenBackups() []repository.BackupRef {
	if refs := w.broken.Load(); refs != nil {
		return *refs
	}
	return nil
}
