// Package repository is the format of backups on a remote.
package repository

import (
	"context"
	"crypto/ed25519"
	"errors"
	"time"

	"filippo.io/age"

	"github.com/isonomia-mesh/isonomia/internal/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

var (
	ErrEmpty      = errors.New("the remote has no backups")
	ErrForeign    = errors.New("the remote holds the backups of another cluster")
	ErrFormat     = errors.New("a newer release wrote it; upgrade isonomia")
	ErrWrongKey   = errors.New("the recovery key does not open this remote")
	ErrUnsigned   = errors.New("the keys on the remote are not signed by this recovery key")
	ErrUnknownKey = errors.New("it is encrypted with an unknown key; a newer recovery key may open it")
	ErrDamaged    = errors.New("damaged")
	ErrReadOnly   = errors.New("the remote is read-only")
)

// KeyRing is secret. It encodes as JSON or CBOR.
type KeyRing struct {
	Repository string   `json:"repository"`
	Keys       [][]byte `json:"keys"` // the last one encrypts
}

func NewKeyRing() KeyRing { return KeyRing{} }

// Rotated returns the ring with a new key. It costs no new upload.
func (k KeyRing) Rotated() KeyRing { return k }

// Recipient converts from trust.RecoveryRecipient.
type Recipient struct {
	Recipient string
	Signer    ed25519.PrivateKey
}

// Unlocked is what a recovery key finds.
type Unlocked struct {
	Ring    KeyRing
	Secrets [][]byte // every published secret, newest first: use them all
	Signed  bool
}

// Unlock finds the key ring. verifier is the public half of the recovery key's Signer.
func Unlock(ctx context.Context, rem remote.Store, identity age.Identity, verifier ed25519.PublicKey, allowUnsigned bool) (Unlocked, error) {
	return Unlocked{}, errors.ErrUnsupported
}

// PutLock returns remote.Options.Lock for a period.
func PutLock(period time.Duration) time.Duration { return period + period/4 }

// AsOf hides what was written after a time.
func AsOf(store remote.Store, t time.Time) remote.Store { return store }

type Options struct {
	Lock     time.Duration
	ReadOnly bool          // otherwise a read that finds a damaged pack marks it on the remote, which is safe from any node
	Grace    time.Duration // between marking and deleting; default a day
	Now      func() time.Time
}

// Repository is safe for concurrent use. Keep it between runs: it caches the index. It needs no Close.
type Repository struct{}

// Open writes nothing, and accepts an empty remote. It returns ErrForeign if the remote belongs to another ring.
func Open(ctx context.Context, rem remote.Store, ring KeyRing, opts Options) (*Repository, error) {
	return nil, errors.ErrUnsupported
}

// PublishKeys claims an empty remote, and stores the ring and the secret for the recipients unless they are there.
// Call it before each Begin. An unchanged secret must have the same bytes.
func (r *Repository) PublishKeys(ctx context.Context, to []Recipient, secret []byte) error {
	return errors.ErrUnsupported
}

// Scope names the trees that share packs. Any text.
type Scope string

// BackupRef is what the name of a backup's record tells.
type BackupRef struct {
	ID       string // 16 hexadecimal digits
	Sequence uint32
	Time     time.Time
}

type Backup struct {
	BackupRef
	Writer string
	Items  []Item
}

type Item struct {
	Scope Scope
	Roots []snapshotstore.ID
	Meta  []byte
}

// Backups lists the backups, newest first, without reading them.
func (r *Repository) Backups(ctx context.Context) ([]BackupRef, error) {
	return nil, errors.ErrUnsupported
}

// Backup reads one record.
func (r *Repository) Backup(ctx context.Context, ref BackupRef) (Backup, error) {
	return Backup{}, errors.ErrUnsupported
}

// Newest returns the newest readable backup, and why each newer one was skipped: show that.
func (r *Repository) Newest(ctx context.Context) (b Backup, skipped []error, err error) {
	return b, nil, errors.ErrUnsupported
}

// Source provides the objects of a scope.
func (r *Repository) Source(scope Scope) snapshotstore.Source { return nil }

// Fetch copies a tree into a store that has its keys. It is faster than Store.Fetch with one Source.
func (r *Repository) Fetch(ctx context.Context, store *snapshotstore.Store, scope Scope, root snapshotstore.ID, opts snapshotstore.FetchOptions) error {
	return errors.ErrUnsupported
}

// Bytes returns what AddBytes stored.
func (r *Repository) Bytes(ctx context.Context, scope Scope, root snapshotstore.ID) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

type Progress struct {
	Done, Total int64 // plain bytes of the trees added so far
	Uploaded    int64 // bytes written to the remote
}

type UploadOptions struct {
	Store    *snapshotstore.Store // is read first, and verifies what sources send, so it needs the keys; nothing is written to it
	Writer   string
	Progress func(Progress)
}

// Upload is one backup in the making, for one goroutine.
type Upload struct{}

// Begin starts a backup. ctx covers all of it. Call Close.
func (r *Repository) Begin(ctx context.Context, opts UploadOptions) (*Upload, error) {
	return nil, errors.ErrUnsupported
}

// Add uploads what the remote lacks of a tree. A tree that is whole on the remote needs no source and no key. If a
// tree cannot be read, the Upload stays usable for others; if the remote fails, so does Commit.
func (u *Upload) Add(ctx context.Context, scope Scope, root snapshotstore.ID, sources []snapshotstore.Source) error {
	return errors.ErrUnsupported
}

// AddBytes uploads a value, such as the checkpoint of State, in small deduplicated chunks. Pass it uncompressed and
// in a deterministic encoding.
func (u *Upload) AddBytes(ctx context.Context, scope Scope, data []byte) (snapshotstore.ID, error) {
	return snapshotstore.ID{}, errors.ErrUnsupported
}

// Commit writes the record. Each root must have been added.
func (u *Upload) Commit(ctx context.Context, items []Item) (Backup, error) {
	return Backup{}, errors.ErrUnsupported
}

func (u *Upload) Progress() Progress { return Progress{} }
func (u *Upload) Close()             {}

type PruneResult struct {
	Dropped, Marked, Deleted int         // backups; packs; packs
	Copied, Freed, Stored    int64       // bytes
	Broken                   []BackupRef // kept backups that lack objects
}

// Prune deletes the backups in drop, and keeps all others. It reads every kept record and tree: run it about daily.
func (r *Repository) Prune(ctx context.Context, drop []BackupRef) (PruneResult, error) {
	return PruneResult{}, errors.ErrUnsupported
}

type CheckOptions struct {
	ReadBytes int64 // of randomly chosen packs to download and verify; negative for all
}

type CheckResult struct {
	Backups, Packs int
	Read           int64
	Problems       []error // each names an object on the remote
	Broken         []BackupRef
}

// Check verifies that all backups are whole, and marks damaged packs.
func (r *Repository) Check(ctx context.Context, opts CheckOptions) (CheckResult, error) {
	return CheckResult{}, errors.ErrUnsupported
}

// ExtendLocks keeps all that is in use locked for the period. Call it after each backup: it costs one request unless it is due.
func (r *Repository) ExtendLocks(ctx context.Context, drop []BackupRef) (extended int, err error) {
	return 0, errors.ErrUnsupported
}
