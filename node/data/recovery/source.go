// Package recovery restores data from backups: whole systems into a new cluster, one snapshot into a running cluster, or one snapshot onto a machine
// without an agent. plan.Recovery makes the decisions; node/DESIGN.md has the order of the steps.
package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/backup"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

type openedBackup struct {
	reader   *backup.Reader
	all      []repository.BackupRef // all backups on the remote, newest first
	backup   backup.Backup
	state    *state.State
	key      trust.RecoveryKey // set only if the backup was opened with a recovery key
	warnings []string
}

func usageError(err error) error { return &api.Error{Code: api.CodeUsage, Message: err.Error()} }

// openWithRecoveryKey opens a backup without the cluster's keys. If from selects no backup, it prefers those whose ids are in begun.
func openWithRecoveryKey(ctx context.Context, from api.BackupSource, begun ...string) (*openedBackup, error) {
	url, err := remote.ParseURL(from.URL)
	if err != nil {
		return nil, usageError(err)
	}
	var login remote.Login
	if len(from.Login) > 0 && json.Unmarshal(from.Login, &login) != nil {
		return nil, usageError(errors.New("the credentials for the backup remote cannot be read"))
	}
	key, err := trust.ParseRecoveryKey(from.RecoveryKey)
	if err != nil {
		return nil, usageError(err)
	}
	reader, err := backup.UnlockAsOf(ctx, url, login, key, from.AllowUnsigned, from.AsOf)
	if err != nil {
		return nil, explainOpenError(url, from.AsOf, err)
	}
	src, err := selectAndReadBackup(ctx, reader, from.Backup, begun...)
	if err != nil {
		return nil, err
	}
	if src.key = key; reader.Unsigned {
		src.warnings = append(src.warnings, "the backup is not signed: anybody who can write to the remote may have made it")
	}
	return src, nil
}

func explainOpenError(url remote.URL, asOf time.Time, err error) error {
	e := &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("open %s: %v", url, err)}
	switch {
	case errors.Is(err, repository.ErrWrongKey):
		e.Hint = "Give the newest recovery key of the cluster that wrote the backups."
	case errors.Is(err, repository.ErrUnsigned):
		e.Hint = "If the key is from an earlier release and was never confirmed, and nobody else can write to the remote, add --allow-unsigned."
	case errors.Is(err, repository.ErrEmpty) && !asOf.IsZero():
		e.Code, e.Hint = api.CodeNotFound, "--as-of hides all files that are newer than "+formatTimestamp(asOf)+". If the remote was copied, its files have the time at which they were copied."
	case errors.Is(err, repository.ErrEmpty), errors.Is(err, remote.ErrMissing):
		e.Code, e.Hint = api.CodeNotFound, "Give the same URL as in isonomia backup remote add, including the whole path."
	}
	return e
}

// selectAndReadBackup opens the newest readable backup that matches the selector. An empty selector prefers the backups whose ids are in begun. The
// result owns the reader; after an error, the reader is closed.
func selectAndReadBackup(ctx context.Context, reader *backup.Reader, selector string, begun ...string) (_ *openedBackup, err error) {
	src := &openedBackup{reader: reader}
	defer func() {
		if err != nil {
			src.close()
		}
	}()
	if src.all, err = reader.Backups(ctx); err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(src.all, func(b repository.BackupRef) bool { return slices.Contains(begun, b.ID) }); i >= 0 && selector == "" {
		selector = src.all[i].ID
	}
	refs, err := selectBackups(src.all, selector)
	for _, ref := range refs {
		if src.backup, err = reader.Backup(ctx, ref); err == nil {
			src.state, err = reader.State(ctx, src.backup)
		}
		if !isBackupDamage(err) && !errors.Is(err, repository.ErrUnknownKey) {
			break
		}
		src.warnings = append(src.warnings, fmt.Sprintf("backup %s of %s is skipped: %v", ref.ID, formatTimestamp(ref.Time), err))
	}
	if err == nil && src.state.Version > state.StateVersion {
		err = fmt.Errorf("backup %s: %w", src.backup.ID, repository.ErrFormat)
	}
	return src, err
}

func (s *openedBackup) close() { _ = s.reader.Close() }

func formatTimestamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func selectBackups(all []repository.BackupRef, selector string) ([]repository.BackupRef, error) {
	if len(all) == 0 {
		return nil, &api.Error{Code: api.CodeNotFound, Message: repository.ErrEmpty.Error()}
	}
	if selector == "" || selector == api.LatestBackup {
		return all, nil
	}
	until, err := time.Parse(time.RFC3339, selector)
	isTime := err == nil
	found := slices.DeleteFunc(slices.Clone(all), func(b repository.BackupRef) bool {
		return isTime && b.Time.Truncate(time.Second).After(until) || !isTime && !strings.HasPrefix(b.ID, selector)
	})
	switch {
	case len(found) == 0:
		return nil, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("no backup matches %.80q", selector),
			Hint: fmt.Sprintf("Give an id or a time. The oldest backup is from %s; the newest is %s, from %s.", formatTimestamp(all[len(all)-1].Time), all[0].ID, formatTimestamp(all[0].Time))}
	case len(found) > 1 && !isTime:
		return nil, usageError(fmt.Errorf("the ids of %d backups begin with %s: give more characters of the id", len(found), selector))
	}
	return found, nil
}

// SelectBackup returns the id and time of the backup from which Copy would read. The id is empty for a damaged one, so that Copy suggests the next.
func SelectBackup(ctx context.Context, s *state.State, req api.CopySnapshotRequest, list func(context.Context, string) ([]api.Backup, error)) (id string, at time.Time, _ error) {
	cfg, err := remoteNamed(s, req.Remote)
	if err != nil {
		return "", at, err
	}
	all, err := list(ctx, cfg.Name)
	if err != nil {
		return "", at, err
	}
	var refs []repository.BackupRef
	for _, b := range all {
		refs = append(refs, repository.BackupRef{ID: b.ID, Time: b.At})
	}
	found, err := selectBackups(refs, req.FromBackup)
	if err != nil || all[slices.Index(refs, found[0])].Damage != "" {
		return "", at, err
	}
	return found[0].ID, found[0].Time, nil
}

// isBackupDamage reports whether the remote is reachable but the requested data is damaged or missing. Only then may older data be used instead.
func isBackupDamage(err error) bool {
	if errors.Is(err, remote.ErrUnavailable) || errors.Is(err, remote.ErrCapped) || errors.Is(err, remote.ErrMissing) {
		return false
	}
	return errors.Is(err, repository.ErrDamaged) || errors.Is(err, remote.ErrNotFound) ||
		errors.Is(err, snapshotstore.ErrMissing) && !errors.As(err, new(*snapshotstore.SourceError))
}

// pickSnapshot returns the given generation of a service's snapshots, or the best one if generation is 0. where names the source in errors.
func pickSnapshot(snaps []state.Snapshot, component string, generation uint64, where string) (state.Snapshot, error) {
	system, service, typ := state.SplitCustodyKey(component)
	if usable := snapshots.UsableSnapshots(snaps, component); generation == 0 && len(usable) > 0 && !usable[len(usable)-1].Bad() {
		return usable[len(usable)-1], nil
	}
	var have []string
	for _, x := range snaps {
		if x.CustodyKey() != component {
			continue
		}
		if x.Generation == generation {
			return x, nil
		}
		have = append(have, fmt.Sprintf("%s@%d (%s)", service, x.Generation, describeSnapshot(x).Verdict))
	}
	if len(have) == 0 {
		return state.Snapshot{}, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("%s has no snapshot of a %s called %s in system %s", where, typ, service, system)}
	}
	return state.Snapshot{}, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s has only %s", where, strings.Join(have, ", ")), Hint: "Specify a snapshot by its number."}
}

func describeSnapshot(x state.Snapshot) api.BackedUpSnapshot {
	verdict := state.VerdictUntried
	if x.Bad() {
		verdict = state.VerdictBad
	} else if !x.Proven.IsZero() {
		verdict = state.VerdictVerified
	}
	return api.BackedUpSnapshot{System: x.System, Service: x.Service, Type: x.Container, Generation: x.Generation, At: x.At, Size: x.Size, Verdict: string(verdict)}
}

func backupNameOf(b repository.BackupRef) api.BackupName { return api.BackupName{ID: b.ID, At: b.Time} }

// openStore opens a store with the backed-up cluster's store key, which is needed to find the objects of its unencrypted snapshots.
func (s *openedBackup) openStore(dir string) (*snapshotstore.Store, error) {
	var opts snapshotstore.Options
	if key := s.state.Cluster.StoreKey; len(key) == 32 {
		opts.Keys = [][32]byte{[32]byte(key)}
	}
	return snapshotstore.Open(dir, opts)
}

// fetchSnapshot copies a snapshot into a store. progress may be nil.
func (s *openedBackup) fetchSnapshot(ctx context.Context, into *snapshotstore.Store, snap state.Snapshot, progress func(done, total int64)) error {
	keys := s.reader.SnapshotKeys(s.state, snap.CustodyKey())
	if err := into.UseStateKeys(keys...); err != nil {
		return err
	}
	if err := s.reader.FetchSnapshot(ctx, into, snap, snapshotstore.FetchOptions{Progress: progress}); err != nil {
		return fmt.Errorf("snapshot %d of %s in backup %s: %w", snap.Generation, snap.Service, s.backup.ID, err)
	}
	return checkSnapshotKeys(ctx, into, snap, keys)
}

// checkSnapshotKeys refuses a snapshot that refers to another service's data, because an untrusted worker may have reported any root id.
func checkSnapshotKeys(ctx context.Context, store *snapshotstore.Store, snap state.Snapshot, keys [][32]byte) error {
	for _, root := range []string{snap.ID, snap.Facts} {
		if id, err := snapshotstore.ParseID(root); err == nil {
			if err := store.CheckKeys(ctx, id, keys...); err != nil {
				return fmt.Errorf("snapshot %d of %s: %w", snap.Generation, snap.Service, err)
			}
		}
	}
	return nil
}
