package backup

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
	"github.com/isonomia-mesh/isonomia/node/security/secrets"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

// remoteRetryDuration is how long a call to a remote is retried. After that the task fails, is shown as a problem, and is repeated later.
const remoteRetryDuration = 15 * time.Second

// Reader reads the backups on a remote. The caller must close it.
type Reader struct {
	// ManagersKeys decrypt the secrets and the snapshot keys in the cluster State that a backup contains.
	ManagersKeys keyring.Keys
	// Unsigned means that the backups have no signature that proves who wrote them.
	Unsigned bool

	url   remote.URL
	creds credentials
	store remote.Store
	repo  *repository.Repository
}

// Open opens one of the cluster's backup remotes. managers is the result of trust.Upkeep.ManagersKeys.
func Open(ctx context.Context, cfg state.RemoteConfig, managers keyring.Keys) (*Reader, error) {
	r, err := dialRemote(ctx, cfg, managers, remote.Options{})
	if err != nil {
		return nil, err
	}
	if r.repo, err = repository.Open(ctx, r.store, r.creds.Ring, repositoryOptions(cfg)); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

func repositoryOptions(cfg state.RemoteConfig) repository.Options {
	return repository.Options{ReadOnly: !cfg.Writable(), Lock: cfg.Lock}
}

// dialRemote connects to a remote, and returns a Reader whose repository is not opened yet.
func dialRemote(ctx context.Context, cfg state.RemoteConfig, managers keyring.Keys, opts remote.Options) (r *Reader, err error) {
	r = &Reader{}
	if r.creds, err = decryptCredentials(cfg, managers); err != nil {
		return nil, err
	}
	if r.url, err = remote.ParseURL(cfg.URL); err != nil {
		return nil, err
	}
	r.ManagersKeys = mergeKeyLists(managers, r.creds.Inherited)
	opts.ReadOnly, opts.Lock, opts.UploadRate, opts.RetryFor = !cfg.Writable(), repository.PutLock(cfg.Lock), cfg.Rate, remoteRetryDuration
	r.store, err = remote.Open(ctx, r.url, r.creds.Login, opts)
	return r, err
}

// Unlock opens any backup remote read-only, with a recovery key instead of the cluster's keys.
func Unlock(ctx context.Context, url remote.URL, login remote.Login, key trust.RecoveryKey, allowUnsigned bool) (*Reader, error) {
	return UnlockAsOf(ctx, url, login, key, allowUnsigned, time.Time{})
}

// UnlockAsOf is like Unlock, but ignores objects that reached the remote after asOf, unless asOf is zero.
func UnlockAsOf(ctx context.Context, url remote.URL, login remote.Login, key trust.RecoveryKey, allowUnsigned bool, asOf time.Time) (*Reader, error) {
	store, err := remote.Open(ctx, url, login, remote.Options{ReadOnly: true, RetryFor: remoteRetryDuration})
	if err != nil {
		return nil, err
	}
	seen, err := repository.LastSequence(ctx, store)
	if err != nil {
		return nil, errors.Join(err, store.Close())
	}
	if !asOf.IsZero() {
		store = repository.AsOf(store, asOf)
	}
	found, err := repository.Unlock(ctx, store, key.Identity, key.Signer.Public().(ed25519.PublicKey), allowUnsigned)
	if err != nil {
		return nil, errors.Join(err, store.Close())
	}
	r := &Reader{url: url, store: store, Unsigned: !found.Signed}
	for _, secret := range found.Secrets {
		r.ManagersKeys = mergeKeyLists(r.ManagersKeys, slices.Collect(slices.Chunk(secret, managersKeySize)))
	}
	r.creds = credentials{Login: login, Ring: found.Ring, Inherited: r.ManagersKeys, Seen: seen}
	if r.repo, err = repository.Open(ctx, store, found.Ring, repository.Options{ReadOnly: true}); err != nil {
		return nil, errors.Join(err, store.Close())
	}
	return r, nil
}

// Close releases the connections.
func (r *Reader) Close() error { return r.store.Close() }

// Backups lists the backups, the newest first, without reading them.
func (r *Reader) Backups(ctx context.Context) ([]repository.BackupRef, error) {
	return r.repo.Backups(ctx)
}

// Backup reads the table of contents of one backup.
func (r *Reader) Backup(ctx context.Context, ref repository.BackupRef) (Backup, error) {
	record, err := r.repo.Backup(ctx, ref)
	if err != nil {
		return Backup{}, err
	}
	return parseBackup(record)
}

// Newest returns the newest readable backup, and why each newer one was skipped.
func (r *Reader) Newest(ctx context.Context) (b Backup, skipped []error, err error) {
	record, skipped, err := r.repo.Newest(ctx)
	if err == nil {
		b, err = parseBackup(record)
	}
	return b, skipped, err
}

// State returns the cluster's State at the time of a backup.
func (r *Reader) State(ctx context.Context, b Backup) (*state.State, error) {
	checkpoint, err := r.repo.Bytes(ctx, StateScope, b.checkpoint)
	if err != nil {
		return nil, fmt.Errorf("read the cluster state in backup %s: %w", b.ID, err)
	}
	return codec.ReadState(bytes.NewReader(checkpoint))
}

// Source returns a source of the backup objects in one scope: the State, the packages, or one service's data.
func (r *Reader) Source(scope repository.Scope) snapshotstore.Source { return r.repo.Source(scope) }

// SnapshotKeys returns the keys that decrypt a service's snapshots in a backup's State, for snapshotstore.Store.UseStateKeys.
func (r *Reader) SnapshotKeys(s *state.State, component string) [][32]byte {
	return secrets.SnapshotKeys(s, r.ManagersKeys, component)
}

// FetchSnapshot copies a snapshot and its metadata tree (Facts) into a store, which must already have the snapshot's keys.
func (r *Reader) FetchSnapshot(ctx context.Context, into *snapshotstore.Store, snap state.Snapshot, opts snapshotstore.FetchOptions) error {
	scope := ScopeOf(snap.CustodyKey())
	if err := r.Fetch(ctx, into, scope, snap.ID, opts); err != nil || snap.Facts == "" {
		return err
	}
	return r.Fetch(ctx, into, scope, snap.Facts, snapshotstore.FetchOptions{})
}

// Fetch copies one file tree from the remote into a store.
func (r *Reader) Fetch(ctx context.Context, into *snapshotstore.Store, scope repository.Scope, tree string, opts snapshotstore.FetchOptions) error {
	root, err := snapshotstore.ParseID(tree)
	if err != nil {
		return err
	}
	return r.repo.Fetch(ctx, into, scope, root, opts)
}

// NameIn returns the name that the remote read by r has in s, or "" if s has no such remote.
func (r *Reader) NameIn(s *state.State) string {
	for name, cfg := range s.Remotes.Refs("") {
		if cfg.URL == r.url.String() {
			return name
		}
	}
	return ""
}

// Recovered returns the remotes of a backup's State, read-only and re-encrypted with the managers' keys of a cluster being recovered from it. The
// remote that r reads gets r's address, login and keys, which may be newer than those in the backup.
func (r *Reader) Recovered(s *state.State, managers keyring.Keyring, now time.Time) (all []state.RemoteConfig, err error) {
	for name, old := range s.Remotes.All() {
		cfg := old.RemoteConfig
		creds, err := decryptCredentials(cfg, r.ManagersKeys)
		if err != nil {
			continue // the original cluster could not use this remote either
		}
		creds.Seen = 0 // clear the backup sequence number that an earlier recovery recorded
		if creds.Ring.Repository == r.creds.Ring.Repository {
			cfg.URL, creds = r.url.String(), r.creds
		}
		creds.Recovered = true
		creds.Inherited = mergeKeyLists(creds.Inherited, r.ManagersKeys)
		if cfg.Secret, err = creds.encrypt(name, managers); err != nil {
			return nil, err
		}
		if cfg.Writable() {
			cfg.ReadOnly = state.ReadOnlyRecovered
		}
		cfg.Since, cfg.Owner, cfg.LoginCA = now, "", ""
		all = append(all, cfg)
	}
	return all, nil
}
