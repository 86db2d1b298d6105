package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

type remoteChangeImpact struct {
	api.RemotePlan
	released []state.Snapshot             // snapshots that the remote will no longer hold
	copies   map[string]state.OffsiteCopy // changed entries of State.Offsite, which records each service's newest snapshot on the remote
}

func (m *Manager) planRemoteChange(ctx context.Context, req api.RemoteRequest) (api.RemotePlan, error) {
	c, err := m.newRemoteChange(req)
	if err != nil {
		return api.RemotePlan{}, err
	}
	if err := c.parseRequest(); err != nil {
		return api.RemotePlan{}, err
	}
	if err := c.unlockWithRecoveryKey(ctx); err != nil {
		return api.RemotePlan{}, c.toAPIError(err)
	}
	if err := c.forgetSystems(ctx); err != nil {
		return api.RemotePlan{}, err
	}
	found, err := c.assessImpact(ctx, c.s)
	if err != nil {
		return api.RemotePlan{}, c.toAPIError(err)
	}
	c.addExpiringBackupsToPlan(ctx, &found.RemotePlan)
	found.Forgotten = req.ForgetSystems
	return found.RemotePlan, nil
}

func (c *remoteChange) currentRemote() state.Remote { return c.s.Remotes.At(c.Name) }
func (c *remoteChange) changesURL() bool            { return c.URL != c.currentRemote().URL }

// openNewLocation opens the remote read-only, with the changed URL and login.
func (c *remoteChange) openNewLocation(ctx context.Context) (r *Reader, err error) {
	r = &Reader{url: c.url, creds: c.creds}
	if r.store, err = remote.Open(ctx, c.url, c.creds.Login, remote.Options{ReadOnly: true, RetryFor: remoteRetryDuration}); err != nil {
		return nil, err
	}
	if r.repo, err = repository.Open(ctx, r.store, c.creds.Ring, repository.Options{ReadOnly: true}); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// assessImpact compares what the remote's new location contains with what s says the remote has.
func (c *remoteChange) assessImpact(ctx context.Context, s *state.State) (remoteChangeImpact, error) {
	found := remoteChangeImpact{Remote: c.Name}
	if isNew := c.Revision == 0; isNew || !c.changesURL() && !c.requestsWriteAccess() {
		return found, nil
	}
	r, err := c.openNewLocation(ctx)
	if errors.Is(err, remote.ErrMissing) && c.Writable() { // the remote's new location does not exist yet; probeRemote will create it
		return impactOfMissingSnapshots(s, c.Name, nil), nil
	} else if err != nil {
		return found, err
	}
	defer r.Close()
	refs, err := r.Backups(ctx)
	if err != nil {
		return found, err
	}
	if wasEmptied := len(refs) == 0; wasEmptied || c.changesURL() {
		present, err := r.repo.Find(ctx, toRepositoryDeposits(slices.Concat(s.OnRemote(c.Name), s.OnlyOnRemote(c.Name), newestBackedUpSnapshots(s, c.Name))))
		if err != nil {
			return found, err
		}
		found = impactOfMissingSnapshots(s, c.Name, present)
	}
	last, err := lastWriterMarker(ctx, r.store)
	found.Writer = c.displacedWriter(last, refs)
	return found, err
}

func impactOfMissingSnapshots(s *state.State, name string, present map[string]repository.Presence) remoteChangeImpact {
	isWhole := func(snap state.Snapshot) bool { return present[snap.Key()] == repository.Whole }
	last := toAPISnapshots(slices.DeleteFunc(s.OnlyOnRemote(name), isWhole))
	found := remoteChangeImpact{Remote: name, Snapshots: last, copies: map[string]state.OffsiteCopy{}}
	found.released = slices.DeleteFunc(s.OnRemote(name), func(snap state.Snapshot) bool {
		hasLastFiles := present[snap.Key()] == repository.Partial && containsAllSnapshots(last, toAPISnapshot(snap))
		return isWhole(snap) || hasLastFiles
	})
	for _, snap := range slices.DeleteFunc(newestBackedUpSnapshots(s, name), isWhole) {
		found.LeftBehind = append(found.LeftBehind, toAPISnapshot(snap))
		found.copies[snap.CustodyKey()] = snapshots.NoCopy(s, snap.CustodyKey())
	}
	return found
}

// displacedWriter returns the other cluster whose backups the change would stop, if any. last and refs are the remote's marker and backups.
func (c *remoteChange) displacedWriter(last string, refs []repository.BackupRef) *api.DisplacedWriter {
	before := c.currentRemote()
	isForeign := last != "" && (!strings.Contains(last, writerMarkerClusterTag(c.s.Cluster)) || before.ReadOnly == state.ReadOnlyTakenOver)
	outranks := c.requestsWriteAccess() || c.Writable() && last < writerMarkerName(c.Owner, c.s.Cluster.Epoch)
	if !isForeign || !outranks {
		return nil
	}
	if len(refs) == 0 {
		return &api.DisplacedWriter{}
	}
	newest := refs[0]
	isNewer := newest.Sequence > c.creds.Seen
	if c.creds.Seen == 0 { // the cluster's recovery did not read this remote, so compare the backup's time instead of its sequence number
		isNewer = newest.Time.After(before.Since)
	}
	recovered := c.creds.Recovered || before.ReadOnly == state.ReadOnlyRecovered
	return &api.DisplacedWriter{LastBackup: &newest.Time, SinceRecovery: recovered && isNewer}
}

// addExpiringBackupsToPlan adds to the plan the backups that the new settings would expire. It never fails, so --keep can be set while a remote is unreachable.
func (c *remoteChange) addExpiringBackupsToPlan(ctx context.Context, p *api.RemotePlan) {
	before := c.currentRemote()
	willPrune := c.Writable() || c.ReadOnly == state.ReadOnlyRecovered
	keepsLess := c.Keep < before.Keep || len(c.req.ForgetSystems) > 0 || c.Writable() && !before.Writable()
	if !willPrune || !keepsLess {
		return
	}
	all, err := c.storedBackups(ctx)
	if err != nil {
		p.Unread = sanitizeMessage(err.Error())
		return
	}
	p.Backups, p.History = describeDroppedBackups(all, snapshots.ExpiringBackups(c.s, before, c.Remote, all))
}

func (c *remoteChange) storedBackups(ctx context.Context) ([]snapshots.StoredBackup, error) {
	r, err := c.openNewLocation(ctx)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	refs, err := r.Backups(ctx)
	if err != nil {
		return nil, err
	}
	all := make([]snapshots.StoredBackup, len(refs))
	if err := r.forEachBackup(ctx, refs, func(i int, b Backup, damage error) { all[i] = summarizeForRetention(b, damage) }); err != nil {
		return nil, err
	}
	return all, r.readFormerSystems(ctx, c.s, refs, all)
}

// forgetSystems lets the backups of the unrecovered systems that the request names expire.
func (c *remoteChange) forgetSystems(ctx context.Context) error {
	if len(c.req.ForgetSystems) == 0 {
		return nil
	}
	if !c.s.IsUpgraded() {
		return &api.Error{Code: api.CodeConflict, Message: "--forget-system works only after all nodes are upgraded", Hint: "See isonomia members."}
	}
	all, err := c.storedBackups(ctx)
	if err != nil {
		return c.toAPIError(err)
	}
	for _, system := range slices.Compact(slices.Sorted(slices.Values(c.req.ForgetSystems))) {
		var wasKept bool
		if c.RemoteConfig, wasKept = snapshots.ForgetSystem(c.s, c.RemoteConfig, all, system); !wasKept {
			return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("remote %s keeps no backup for an unrecovered system %.80q", c.Name, system), Hint: "See isonomia backup list."}
		}
	}
	return nil
}

// unrecoveredWarnings names the systems that only a former writer's backups have.
func (c *remoteChange) unrecoveredWarnings(ctx context.Context) (warnings []string) {
	all, _ := c.storedBackups(ctx) // the backups are kept with or without a warning
	kept := snapshots.Unrecovered(c.s, c.RemoteConfig, all)
	for _, id := range state.SortedKeys(kept) {
		warnings = append(warnings, fmt.Sprintf("not recovered: %s. Backup %s is kept until you run isonomia recover --from URL --backup %[2]s --system NAME, "+
			"or isonomia backup remote set %s --forget-system NAME", joinTruncated(kept[id], maxNamesShown, ", "), id, c.Name))
	}
	return warnings
}

// checkLossesAccepted returns an error unless the request has accepted everything that the change would discard.
func (c *remoteChange) checkLossesAccepted(ctx context.Context, found remoteChangeImpact) error {
	for _, snap := range found.released {
		if c.s.Custody.At(snap.CustodyKey()).Restores(snap) && containsAllSnapshots(found.Snapshots, toAPISnapshot(snap)) {
			return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s does not contain snapshot %d, which %s needs", c.URL, snap.Generation, snap.Service),
				Hint: "Wait until the restore has finished, or restore a different snapshot."}
		}
	}
	switch {
	case c.req.Plan != nil:
		c.addExpiringBackupsToPlan(ctx, &found.RemotePlan)
		if exceedsAgreedPlan(found.RemotePlan, *c.req.Plan) {
			return stalePlanError(c.Name)
		}
	case len(found.Snapshots) > 0 && !c.req.DropSnapshots:
		return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s is missing snapshots that only remote %s has: %s", c.URL, c.Name, formatSnapshotsWithAge(found.Snapshots)),
			Hint: "Copy or mount the remote's files at the new location first, or add that location as another remote. Or discard the snapshots with --drop-snapshots."}
	case found.Writer != nil && found.Writer.SinceRecovery && !c.req.DisplaceWriter:
		return &api.Error{Code: api.CodeConflict,
			Message: fmt.Sprintf("another cluster has backed up to remote %s since this cluster was recovered, most recently %s ago", c.Name, formatAge(*found.Writer.LastBackup)),
			Hint:    "If you are only testing a recovery, leave the remote read-only. To stop the other cluster's backups anyway, add --displace-writer."}
	}
	return nil
}

// commitRemoteChange stores a changed remote in State. If the leader dies midway, State lists either too few copies, which the next backup records
// again, or too many snapshots, which the next check reports.
func (m *Manager) commitRemoteChange(ctx context.Context, c *remoteChange, found remoteChangeImpact) (index uint64, err error) {
	if err := m.clearOffsiteCopies(ctx, c.currentRemote(), found.copies); err != nil {
		return 0, err
	}
	if index, err = m.propose(ctx, state.SetRemote{Config: c.RemoteConfig, Revision: c.Revision}); err != nil {
		return 0, err
	}
	if len(found.released) == 0 {
		return index, nil
	}
	return m.recordSnapshotsLostOnRemote(ctx, c.Name, found.released)
}

// clearOffsiteCopies updates State.Offsite under a new claim on the remote, so that a backup still running to the old location cannot undo it.
func (m *Manager) clearOffsiteCopies(ctx context.Context, r state.Remote, copies map[string]state.OffsiteCopy) error {
	if len(copies) == 0 {
		return nil
	}
	claim, err := m.propose(ctx, state.ClaimRemote{Name: r.Name, Revision: r.Revision})
	if err != nil {
		return err
	}
	rest, err := m.recordOffsiteCopies(ctx, state.RecordTask{Name: r.Name, Claim: claim}, copies)
	if err != nil {
		return err
	}
	_, err = m.propose(ctx, rest)
	return err
}
