package repository

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/zeebo/blake3"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const day = 24 * time.Hour

var check = testkit.Check

func wantError(t testing.TB, err, cause error, text string) {
	t.Helper()
	if err == nil || cause != nil && !errors.Is(err, cause) || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v; want %v with %q", err, cause, text)
	}
}

func noise(seed, n int) []byte {
	b := make([]byte, n)
	mathrand.NewChaCha8(blake3.Sum256(fmt.Append(nil, seed))).Read(b)
	return b
}

// bucket is a remote in memory, with a clock and object lock.
type bucket struct {
	mu       sync.Mutex
	objects  map[string]bucketObject
	lock     time.Duration
	elapsed  atomic.Int64
	requests atomic.Int64
	uploaded atomic.Int64
}

type bucketObject struct {
	data            []byte
	written, locked time.Time
}

func (b *bucket) now() time.Time       { return time.Unix(1_800_000_000, b.elapsed.Load()) }
func (b *bucket) pass(d time.Duration) { b.elapsed.Add(int64(d)) }
func (b *bucket) Close() error         { return nil }

func (b *bucket) request() (end func()) {
	b.requests.Add(1)
	b.mu.Lock()
	return b.mu.Unlock
}

func (b *bucket) Put(_ context.Context, name string, data []byte) error {
	defer b.request()()
	b.uploaded.Add(int64(len(data)))
	b.objects[name] = bucketObject{bytes.Clone(data), b.now(), b.now().Add(b.lock)}
	return nil
}

func (b *bucket) Get(_ context.Context, name string, offset, length int64) ([]byte, error) {
	defer b.request()()
	o, ok := b.objects[name]
	if !ok {
		return nil, remote.ErrNotFound
	}
	size := int64(len(o.data))
	return bytes.Clone(o.data[min(offset, size):min(offset+length, size)]), nil
}

func (b *bucket) List(_ context.Context, prefix string) (found []remote.Object, _ error) {
	defer b.request()()
	for name, o := range b.objects {
		if strings.HasPrefix(name, prefix) {
			found = append(found, remote.Object{Name: name, Size: int64(len(o.data)), Modified: o.written})
		}
	}
	slices.SortFunc(found, func(a, b remote.Object) int { return strings.Compare(a.Name, b.Name) })
	b.requests.Add(int64(len(found) / 1000)) // pages
	return found, nil
}

func (b *bucket) Delete(_ context.Context, name string) error {
	defer b.request()()
	if b.objects[name].locked.After(b.now()) {
		return remote.ErrLocked
	}
	delete(b.objects, name)
	return nil
}

func (b *bucket) ExtendLock(_ context.Context, name string, until time.Time) error {
	defer b.request()()
	if o, ok := b.objects[name]; ok && until.After(o.locked) {
		o.locked = until
		b.objects[name] = o
	}
	return nil
}

func (b *bucket) names(prefix string) (names []string) {
	for _, o := range must(b.List(context.Background(), prefix)) {
		names = append(names, o.Name)
	}
	return names
}

func (b *bucket) size(prefix string) int64 {
	return must(listRemote(context.Background(), b, prefix)).bytes
}

func (b *bucket) flip(name string, offset int) {
	o := b.objects[name]
	o.data = bytes.Clone(o.data)
	o.data[(offset+len(o.data))%len(o.data)] ^= 1
	b.objects[name] = o
}

// cost returns the requests and the uploaded bytes of f.
func (b *bucket) cost(f func()) (requests, uploaded int64) {
	requests, uploaded = b.requests.Load(), b.uploaded.Load()
	f()
	return b.requests.Load() - requests, b.uploaded.Load() - uploaded
}

// hooked calls before ahead of each request, which fails if that does.
type hooked struct {
	remote.Store
	before func(verb, name string) error
}

func (h hooked) Put(ctx context.Context, name string, data []byte) error {
	if err := h.before("put", name); err != nil {
		return err
	}
	return h.Store.Put(ctx, name, data)
}

func (h hooked) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if err := h.before("get", name); err != nil {
		return nil, err
	}
	return h.Store.Get(ctx, name, offset, length)
}

func (h hooked) List(ctx context.Context, prefix string) ([]remote.Object, error) {
	if err := h.before("list", prefix); err != nil {
		return nil, err
	}
	return h.Store.List(ctx, prefix)
}

func (h hooked) Delete(ctx context.Context, name string) error {
	if err := h.before("delete", name); err != nil {
		return err
	}
	return h.Store.Delete(ctx, name)
}

type recoveryKey struct {
	identity *age.X25519Identity
	signer   ed25519.PrivateKey
}

func newRecoveryKey() recoveryKey {
	return recoveryKey{must(age.GenerateX25519Identity()), ed25519.NewKeyFromSeed(randomBytes(ed25519.SeedSize))}
}

func (k recoveryKey) recipients() []Recipient {
	return []Recipient{{k.identity.Recipient().String(), k.signer}}
}

func (k recoveryKey) unlock(rem remote.Store, allowUnsigned bool) (Unlocked, error) {
	return Unlock(context.Background(), rem, k.identity, k.signer.Public().(ed25519.PublicKey), allowUnsigned)
}

// site is a repository in a bucket, with its writer r.
type site struct {
	*bucket
	t    *testing.T
	ring KeyRing
	key  recoveryKey
	opts Options
	r    *Repository
}

func newSite(t *testing.T) *site { return newLockedSite(t, 0) }

func newLockedSite(t *testing.T, lock time.Duration) *site {
	s := &site{bucket: &bucket{objects: map[string]bucketObject{}, lock: PutLock(lock)}, t: t, ring: NewKeyRing(), key: newRecoveryKey()}
	s.opts = Options{Now: s.now, Lock: lock}
	s.r = s.open(s)
	check(t, s.r.PublishKeys(t.Context(), s.key.recipients(), []byte("canary secret")))
	return s
}

func (s *site) open(rem remote.Store) *Repository {
	return must(Open(s.t.Context(), rem, s.ring, s.opts))
}

func (s *site) reader() *Repository {
	return must(Open(s.t.Context(), s, s.ring, Options{ReadOnly: true}))
}

const testScope Scope = "canary/db"

// saveValues makes a backup whose items have the hashes of their values as metadata.
func saveValues(ctx context.Context, r *Repository, values ...[]byte) (Backup, error) {
	return saveValuesAs(ctx, r, false, values...)
}

func saveValuesAs(ctx context.Context, r *Repository, minor bool, values ...[]byte) (Backup, error) {
	u, err := r.Begin(ctx, UploadOptions{Writer: "canary"})
	if err != nil {
		return Backup{}, err
	}
	defer u.Close()
	var items []Item
	for _, value := range values {
		root, err := u.AddBytes(ctx, testScope, value)
		if err != nil {
			return Backup{}, err
		}
		items = append(items, Item{testScope, []tree.ID{root}, []byte(digestOf(value).String())})
	}
	return u.commit(ctx, items, minor)
}

func verifyValues(ctx context.Context, r *Repository, ref BackupRef) error {
	b, err := r.Backup(ctx, ref)
	for _, item := range b.Items {
		value, err := r.Bytes(ctx, item.Scope, item.Roots[0])
		if err != nil {
			return err
		}
		if digestOf(value).String() != string(item.Meta) {
			return errors.New("another value came back")
		}
	}
	return err
}

func (s *site) save(values ...[]byte) BackupRef {
	s.t.Helper()
	b, err := saveValues(s.t.Context(), s.r, values...)
	check(s.t, err)
	return b.BackupRef
}

func (s *site) verify(refs ...BackupRef) {
	s.t.Helper()
	r := s.reader()
	for _, ref := range refs {
		check(s.t, verifyValues(s.t.Context(), r, ref))
	}
}

// pruneDaily lets a day pass before each Prune, and returns the last result.
func (s *site) pruneDaily(days int, drop ...BackupRef) (result PruneResult) {
	s.t.Helper()
	for range days {
		s.pass(day)
		var err error
		result, err = s.r.Prune(s.t.Context(), drop)
		check(s.t, err)
	}
	return result
}

// packsOf returns the names of the usable packs of a kind, oldest first.
func (s *site) packsOf(kind objectKind) (names []string) {
	v := must(s.reader().refreshRemoteView(s.t.Context()))
	for _, p := range v.catalogs[testScope].packs {
		if p.kind == kind && v.healthOfPack(p) == packUsable {
			names = append(names, p.objectName())
		}
	}
	return names
}

var stateKey = [32]byte{1}

func newStore(t testing.TB) *snapshotstore.Store {
	store := must(snapshotstore.Open(t.TempDir(), snapshotstore.Options{}))
	t.Cleanup(func() { store.Close() })
	check(t, store.UseStateKeys(stateKey))
	return store
}

func writeFiles(t testing.TB, files map[string][]byte) string {
	dir := t.TempDir()
	for name, data := range files {
		check(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		check(t, os.WriteFile(filepath.Join(dir, name), data, 0o644))
	}
	return dir
}

func putState(t testing.TB, store *snapshotstore.Store, files map[string][]byte) tree.ID {
	return must(store.PutState(t.Context(), writeFiles(t, files), snapshotstore.StateOptions{Key: &stateKey, Quiet: true, NoCache: true})).Root
}

func saveTree(ctx context.Context, r *Repository, opts UploadOptions, root tree.ID, sources ...snapshotstore.Source) (Backup, error) {
	u, err := r.Begin(ctx, opts)
	if err != nil {
		return Backup{}, err
	}
	defer u.Close()
	if err := u.Add(ctx, testScope, root, sources); err != nil {
		return Backup{}, err
	}
	return u.Commit(ctx, []Item{{Scope: testScope, Roots: []tree.ID{root}}})
}

func (s *site) saveTree(store *snapshotstore.Store, root tree.ID, sources ...snapshotstore.Source) BackupRef {
	s.t.Helper()
	b, err := saveTree(s.t.Context(), s.r, UploadOptions{Store: store}, root, sources...)
	check(s.t, err)
	return b.BackupRef
}

// fetch copies a tree into an empty store, and verifies every object.
func fetch(t testing.TB, r *Repository, root tree.ID) error {
	store := newStore(t)
	if err := r.Fetch(t.Context(), store, testScope, root, snapshotstore.FetchOptions{}); err != nil {
		return err
	}
	ids, _, err := store.Reach(t.Context(), root)
	for id := range ids {
		must(store.Get(id))
	}
	return err
}

// holder is another node.
type holder struct {
	store *snapshotstore.Store
	spoil func(stream []byte) []byte
	sent  atomic.Int64
}

func (*holder) String() string { return "holder" }

func (h *holder) Objects(ctx context.Context, ids []tree.ID) (io.ReadCloser, error) {
	var stream bytes.Buffer
	err := h.store.SendObjects(ctx, &stream, ids)
	h.sent.Add(int64(stream.Len()))
	if h.spoil != nil {
		return io.NopCloser(bytes.NewReader(h.spoil(stream.Bytes()))), err
	}
	return io.NopCloser(&stream), err
}
