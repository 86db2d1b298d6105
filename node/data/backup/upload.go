package backup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

const (
	maxGapMessages = 3
	// maxSnapshotFetchFailures is how many of a service's snapshots may fail to be fetched from nodes before only data already on the remote is used.
	maxSnapshotFetchFailures = 2
	// maxSwitchesToNewerSnapshot limits how often a running backup switches to a service's newer snapshots. Each switch leaves less to upload.
	maxSwitchesToNewerSnapshot = 10
)

type backupRun struct {
	*remoteWorker
	from     *state.State
	to       *repository.Upload
	previous Backup
	next     Backup
	gaps     []string        // the data and packages that the backup lacks, with the reasons
	fatal    error           // set once the remote itself has failed
	cuts     map[string]bool // keys of the snapshots in snapshot groups; see plan.CutsForBackup
}

// backUp makes a backup of s. If some data cannot be read or is unsaved, it completes the backup without that data, and also returns
// errBackupIncomplete.
func (w *remoteWorker) backUp(ctx context.Context, r *Reader, s *state.State, unsaved []snapshots.BackupGap) (taskOutcome, error) {
	w.backingUp.Lock()
	defer w.backingUp.Unlock()
	w.uploading.RLock()
	defer w.uploading.RUnlock()
	w.sources.Store(w.remote.Name, s)
	defer w.sources.Delete(w.remote.Name)
	defer w.uploads.Delete(w.remote.Name)
	u, err := w.beginBackup(ctx, r, s)
	if err != nil {
		return taskOutcome{}, err
	}
	for _, gap := range slices.Concat(unsaved, snapshots.BackupGaps(s, w.remote.Name, time.Now())) {
		u.gaps = append(u.gaps, gap.String())
	}
	out, err := u.run(ctx)
	u.to.Close()
	if isMinor := w.lastBackup.saved.State != s; err == nil && !isMinor {
		err = r.repo.RecordDeposits(ctx)
	}
	if err == nil {
		err = w.extendObjectLocks(ctx, r)
	}
	if err == nil && len(u.gaps) > 0 {
		err = fmt.Errorf("%w %s", errBackupIncomplete, joinTruncated(u.gaps, maxGapMessages, "; "))
	}
	return out, err
}

func (w *remoteWorker) uploadKeysForRecovery(ctx context.Context, r *Reader, s *state.State) error {
	keys, err := w.cfg.Keys.RecoveryRecipients(s.Cluster)
	if err != nil {
		return err
	}
	var recipients []repository.Recipient
	for _, key := range keys {
		recipients = append(recipients, repository.Recipient(key))
	}
	return r.repo.PublishKeys(ctx, recipients, slices.Concat(r.ManagersKeys...))
}

func (w *remoteWorker) beginBackup(ctx context.Context, r *Reader, s *state.State) (_ *backupRun, err error) {
	if err := w.uploadKeysForRecovery(ctx, r, s); err != nil {
		return nil, err
	}
	u := &backupRun{remoteWorker: w, from: s, cuts: snapshots.CutsForBackup(s, w.remote.Name)}
	if u.previous, err = w.newestBackup(ctx, r); err != nil {
		return nil, err
	}
	var total int64
	for _, component := range snapshots.BackedUp(s, w.remote.Name) {
		for _, snap := range snapshots.BackupSnapshots(s.ComponentSnapshots(component)) {
			total += snap.Size
		}
	}
	u.to, err = r.repo.Begin(ctx, repository.UploadOptions{Store: w.cfg.Store, Writer: snapshots.WriterOf(s.Cluster), Progress: func(p repository.Progress) {
		w.uploads.Store(w.remote.Name, api.BackupProgress{Remote: w.remote.Name, Done: p.Done, Total: max(p.Total, total), Uploaded: p.Uploaded})
	}})
	return u, err
}

func (u *backupRun) run(ctx context.Context) (taskOutcome, error) {
	copies := map[string]state.OffsiteCopy{}
	for _, component := range snapshots.BackedUp(u.from, u.remote.Name) {
		if snaps := u.addServiceSnapshots(ctx, component); len(snaps) > 0 {
			u.next.Snapshots, copies[component] = append(u.next.Snapshots, snaps...), snapshots.CopyOf(snaps)
		}
	}
	u.addPackages(ctx)
	if u.from.Remotes.At(u.remote.Name).Damage.Cause != "" {
		u.repairBrokenBackups(ctx)
	}
	if u.fatal != nil || u.isIdenticalRetry(copies) {
		return taskOutcome{}, u.fatal
	}
	made, err := u.commit(ctx)
	if err != nil {
		return taskOutcome{}, err
	}
	return taskOutcome{backup: state.BackupRecord{ID: made.ID, At: made.Time.UTC(), Setup: snapshots.SetupDigest(u.from)}, copies: u.changedOffsiteCopies(copies, made.Time.UTC()),
		summary: fmt.Sprintf("backup %s has %s and %s; %s sent", made.ID, countWithNoun(len(copies), "snapshot"), countWithNoun(len(u.next.Packages), "package"), units.Bytes(u.to.Progress().Uploaded))}, nil
}

// addServiceSnapshots uploads a service's snapshots, and returns those that the backup now has. An unreadable snapshot is replaced by the next best,
// from the cluster or from the previous backup.
func (u *backupRun) addServiceSnapshots(ctx context.Context, component string) []state.Snapshot {
	candidates := u.from.ComponentSnapshots(component)
	newest := snapshots.CopyOf(snapshots.BackupSnapshots(candidates))
	if u.from.Offsite.Has(state.OffsiteKey(u.remote.Name, component)) { // without an entry in State.Offsite, the previous backup may belong to another cluster
		for _, snap := range u.previous.SnapshotsOf(component) {
			if !u.from.Snapshots.Has(snap.Key()) && (newest.ID == "" || snap.Generation < newest.Generation) {
				candidates = append(candidates, snap)
			}
		}
	}
	wanted, told := snapshots.CopyOf(snapshots.BackupSnapshots(candidates)), false
	added, uploaded := map[uint64]bool{}, u.from.Offsite.At(state.OffsiteKey(u.remote.Name, component)).Generation
	if u.from.Remotes.At(u.remote.Name).Tasks[state.TaskBackup].Failure.Cause != "" {
		uploaded = 0 // the failed backup may have skipped the end of an older WAL chain
	}
	slices.SortFunc(candidates, func(a, b state.Snapshot) int { return cmp.Compare(a.Generation, b.Generation) })
	known := u.from
	for failures, caughtUp := 0, 0; ; {
		chosen := snapshots.BackupSnapshots(candidates)
		chosen = append(chosen, snapshots.ClosedChains(candidates, chosen, uploaded)...)
		for _, snap := range candidates {
			if u.cuts[snap.Key()] && !slices.ContainsFunc(chosen, func(x state.Snapshot) bool { return x.Generation == snap.Generation }) {
				chosen = append(chosen, snap)
			}
		}
		slices.SortFunc(chosen, func(a, b state.Snapshot) int { return cmp.Compare(b.Generation, a.Generation) })
		i := slices.IndexFunc(chosen, func(snap state.Snapshot) bool { return !added[snap.Generation] })
		if i < 0 {
			return chosen
		}
		snap := chosen[i]
		err := u.addSnapshot(ctx, snap, failures < maxSnapshotFetchFailures)
		if added[snap.Generation] = err == nil; err == nil {
			continue
		}
		candidates = slices.DeleteFunc(candidates, func(c state.Snapshot) bool { return c.Generation == snap.Generation })
		// Switch to newer snapshots: an upload may take hours, but nodes replace a WAL snapshot every minute and delete the old data.
		if now := u.cfg.Replica.State(); known.Snapshots.Has(snap.Key()) && !now.Snapshots.Has(snap.Key()) && caughtUp < maxSwitchesToNewerSnapshot && u.fatal == nil {
			candidates = appendNewerSnapshots(candidates, now.ComponentSnapshots(component))
			wanted = snapshots.CopyOf(snapshots.BackupSnapshots(candidates))
			known = now
			caughtUp++
			continue
		}
		failures++
		isListed := known.Snapshots.Has(snap.Key())
		if !told && isListed && (snap.Generation == wanted.Generation || snap.Generation == wanted.Verified || snap.Archive.Chain != "") {
			u.gaps, told = append(u.gaps, fmt.Sprintf("snapshot %d of %s/%s: %v", snap.Generation, snap.System, snap.Service, err)), true
		}
	}
}

// appendNewerSnapshots appends the snapshots in present that are newer than all candidates. Both lists are sorted by generation.
func appendNewerSnapshots(candidates, present []state.Snapshot) []state.Snapshot {
	for _, snap := range present {
		if len(candidates) == 0 || snap.Generation > candidates[len(candidates)-1].Generation {
			candidates = append(candidates, snap)
		}
	}
	return candidates
}

func (u *backupRun) addSnapshot(ctx context.Context, snap state.Snapshot, askHolders bool) error {
	component := snap.CustodyKey()
	if err := snapshots.CheckSize(u.from, component, snap.Size); err != nil {
		return err
	}
	if err := u.cfg.Store.UseStateKeys(u.reader.SnapshotKeys(u.from, component)...); err != nil {
		return err
	}
	if !askHolders {
		return u.addTrees(ctx, ScopeOf(component), nil, snap.ID, snap.Facts)
	}
	now := u.cfg.Replica.State() // the nodes that hold the snapshot may have changed, because an upload may take hours
	holders := slices.Concat([]string{snap.Node}, snap.Holders, now.Snapshots.At(snap.Key()).Holders)
	sources, holding := u.cfg.Sources(holders), cmp.Or(now.Snapshots.At(snap.Key()).Remote, snap.Remote)
	if holding != "" && holding != u.remote.Name {
		sources = append(sources, remoteSnapshotSource(holding, component, u.sendObjects))
	}
	err := u.addTrees(ctx, ScopeOf(component), sources, snap.ID, snap.Facts)
	if err != nil && holding == "" && !slices.ContainsFunc(holders, func(id string) bool { return now.IsMember(id) && !now.Nodes.At(id).Down }) {
		return fmt.Errorf("%s is down, and no other node that is up has a copy of the data to back up", now.NodeName(snap.Node))
	}
	return err
}

func (u *backupRun) addTrees(ctx context.Context, scope repository.Scope, sources []snapshotstore.Source, trees ...string) error {
	if u.fatal != nil {
		return u.fatal
	}
	roots, err := parseTreeIDs(trees...)
	for _, root := range roots {
		if err := u.to.Add(ctx, scope, root, sources); err != nil {
			if ctx.Err() != nil || isRemoteWideFailure(err) {
				u.fatal = err
			}
			return err
		}
	}
	return err
}

func (u *backupRun) addPackages(ctx context.Context) {
	// Skip the packages of old generations: a recovery never restores them, and monthly backups would keep every image of a year.
	packages, sources := snapshots.BackupPackages(u.from), u.cfg.Sources(nil)
	for _, tree := range state.SortedKeys(packages) {
		if err := u.addTrees(ctx, PackagesScope, sources, tree); err == nil {
			u.next.Packages = append(u.next.Packages, tree)
		} else if service := packages[tree]; service != "" {
			u.gaps = append(u.gaps, fmt.Sprintf("the package of %s: %v", service, err))
		}
	}
}

// repairBrokenBackups uploads again the data that broken backups lack, as far as the cluster still has it. The next check shows the result.
func (u *backupRun) repairBrokenBackups(ctx context.Context) {
	tried := map[string]bool{}
	for _, ref := range u.brokenBackups() {
		b, _ := u.reader.Backup(ctx, ref)
		for _, snap := range b.Snapshots {
			if !tried[snap.Key()] && u.from.Snapshots.At(snap.Key()).ID == snap.ID {
				tried[snap.Key()], _ = true, u.addSnapshot(ctx, snap, true)
			}
		}
		for _, tree := range b.Packages {
			if !tried[tree] {
				tried[tree], _ = true, u.addTrees(ctx, PackagesScope, u.cfg.Sources(nil), tree)
			}
		}
	}
}

// isIdenticalRetry reports whether this is a retry that would only write the previous backup once more.
func (u *backupRun) isIdenticalRetry(copies map[string]state.OffsiteCopy) bool {
	r := u.from.Remotes.At(u.remote.Name)
	last := r.Tasks[state.TaskBackup]
	return len(u.gaps) > 0 && last.Failure.Cause == state.CauseSource && last.Requested <= last.Index &&
		r.Last.ID == u.previous.ID && r.Last.Setup == snapshots.SetupDigest(u.from) && time.Since(r.Last.At).Abs() < snapshots.BackupEvery &&
		len(u.changedOffsiteCopies(copies, time.Time{})) == 0 && slices.Equal(u.next.Packages, u.previous.Packages)
}

func (u *backupRun) commit(ctx context.Context) (made repository.Backup, err error) {
	saved, commit := backedUpClusterState{u.from, u.now()}, u.to.Commit
	if u.isWALOnlyBackup() {
		saved, commit = u.lastBackup.saved, u.to.CommitMinor
	}
	var checkpoint bytes.Buffer
	if err := codec.WriteState(&checkpoint, saved.State); err != nil {
		return made, err
	}
	if u.next.checkpoint, err = u.to.AddBytes(ctx, StateScope, checkpoint.Bytes()); err != nil {
		return made, err
	}
	u.next.setup = snapshots.SetupDigest(u.from)
	items, err := u.next.repositoryItems()
	if err != nil {
		return made, err
	}
	if err := u.confirmWriteAccess(ctx, u.reader); err != nil {
		return made, err
	}
	if made, err = commit(ctx, items); err != nil {
		return made, err
	}
	return made, u.cacheBackup(made, saved)
}

// changedOffsiteCopies returns the entries of State.Offsite that must change to match the copies in a new backup.
func (u *backupRun) changedOffsiteCopies(copies map[string]state.OffsiteCopy, at time.Time) map[string]state.OffsiteCopy {
	changed, prefix := map[string]state.OffsiteCopy{}, state.OffsiteKey(u.remote.Name, "")
	for key := range u.from.Offsite.Refs(prefix) {
		if component := key[len(prefix):]; copies[component].ID == "" {
			changed[component] = state.OffsiteCopy{}
		}
	}
	for component, c := range copies {
		switch before := u.from.Offsite.At(prefix + component); {
		case !snapshots.SameSnapshot(c, before):
			c.Uploaded = at
		case c.Verified != before.Verified:
			c.Uploaded = before.Uploaded
		default:
			continue
		}
		changed[component] = c
	}
	return changed
}
