package repository

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/paged"
)

// maxReuploadRounds is how often Commit uploads data again whose packs were deleted or marked during the upload.
const maxReuploadRounds = 3

// Progress reports how much of an Upload is done.
type Progress struct {
	Done, Total int64 // uncompressed bytes of the trees added so far
	Uploaded    int64 // bytes of packs and the backup record that were sent to the remote
}

// UploadOptions configure an Upload.
type UploadOptions struct {
	// Store is the local snapshot store, which the upload only reads. It also verifies objects from other sources, so it needs their keys.
	Store *snapshotstore.Store
	// Writer identifies the cluster in the backup's record.
	Writer string
	// Progress is called often, by one goroutine at a time. Optional.
	Progress func(Progress)
	// Partial skips chunks that the sources no longer have. Such an Upload is only useful to speed up a later, complete one.
	Partial bool
}

// Upload is a backup in progress. Only Progress may be called concurrently with its other methods. An interrupted Upload needs no cleanup, and the
// next one reuses its packs.
type Upload struct {
	r           *Repository
	opts        UploadOptions
	sequence    uint32
	view        *remoteView
	trees       map[scopedRoot]*addedTree
	done, total atomic.Int64

	mu     sync.Mutex // during Add, guards the fields below and each tree's set of packs
	packer *packWriter
	packed map[Scope]*packedObjects // the objects that were packed since the remote was last listed
}

// packedObjects records which objects an Upload has put into which pack. Losing an entry only causes a duplicate upload.
type packedObjects struct {
	objectSet // each object's value is an index into packs
	packs     []*pack
}

func (o *packedObjects) record(k objectKey, p *pack) {
	if len(o.packs) == 0 || o.packs[len(o.packs)-1] != p {
		o.packs = append(o.packs, p)
	}
	o.Add(k.mapKey(), paged.Value{uint64(len(o.packs) - 1)})
}

// packOf returns the pack that contains an object, or nil if there is none. o may be nil.
func (o *packedObjects) packOf(k objectKey) *pack {
	if o == nil {
		return nil
	}
	if position, has := o.Get(k.mapKey()); has {
		return o.packs[position[0]]
	}
	return nil
}

// packsOfTree is a set of packs that together contain all objects of one file tree.
type packsOfTree struct {
	packs set[*pack]
	bytes int64
}

type addedTree struct {
	packsOfTree
	upload func(context.Context) (packsOfTree, error)
}

// findUnusablePack returns one of a tree's packs that a new backup must not rely on, or nil if all are usable.
func (v *remoteView) findUnusablePack(c packsOfTree) *pack {
	for p := range c.packs {
		if v.healthOfPack(p) != packUsable {
			return p
		}
	}
	return nil
}

// Begin starts a backup; call PublishKeys first. ctx applies to the whole upload. The caller must call Close.
func (r *Repository) Begin(ctx context.Context, opts UploadOptions) (*Upload, error) {
	v, err := r.refreshViewForWriting(ctx)
	if err != nil {
		return nil, err
	}
	u := &Upload{r: r, opts: opts, sequence: 1, view: v, trees: map[scopedRoot]*addedTree{},
		packer: r.newPackWriter(ctx, v), packed: map[Scope]*packedObjects{}}
	if len(v.listed.backups) > 0 { // choose the sequence number at the start, so that a stalled writer's backup cannot sort after the backup of the writer that replaced it
		u.sequence = saturatingIncrement(v.listed.backups[0].Sequence)
	}
	return u, nil
}

// Close cancels the pack uploads that are still running.
func (u *Upload) Close() { u.packer.close() }

// Progress returns how much of the Upload is done.
func (u *Upload) Progress() Progress {
	return Progress{Done: u.done.Load(), Total: u.total.Load(), Uploaded: u.packer.uploaded.Load()}
}

func (u *Upload) addProgress(done, total int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.total.Add(total)
	u.done.Add(done)
	if u.opts.Progress != nil {
		u.opts.Progress(u.Progress())
	}
}

// Add uploads the parts of a file tree that the remote lacks. A tree that is complete on the remote needs no source and no key. Commit may use the
// sources again. If the tree cannot be read, other trees can still be added; if the remote fails, Commit fails too.
func (u *Upload) Add(ctx context.Context, scope Scope, root snapshotstore.ID, sources []snapshotstore.Source) error {
	return u.addTree(ctx, scopedRoot{scope, root}, func(ctx context.Context) (packsOfTree, error) {
		return u.uploadTree(ctx, scope, root, sources)
	})
}

func (u *Upload) addTree(ctx context.Context, at scopedRoot, upload func(context.Context) (packsOfTree, error)) (err error) {
	if u.trees[at] != nil {
		return nil
	}
	c, known := (*u.r.committed.Load())[at]
	if known && u.view.findUnusablePack(c) == nil {
		u.addProgress(c.bytes, c.bytes)
	} else if c, err = upload(ctx); err != nil {
		return err
	}
	u.trees[at] = &addedTree{c, upload}
	return nil
}

// tryReuseObject reports whether an object is already in a usable pack. If so, it adds that pack to c, the packs that the tree needs.
func (u *Upload) tryReuseObject(c packsOfTree, scope Scope, k objectKey) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.tryReuseObjectLocked(c, scope, k)
}

func (u *Upload) tryReuseObjectLocked(c packsOfTree, scope Scope, k objectKey) bool {
	p, condition := u.view.packWithBestCopy(scope, k)
	if condition != packUsable {
		p = u.packed[scope].packOf(k)
	}
	if p != nil {
		c.packs[p] = true
	}
	return p != nil
}

// packMissingObjects writes the objects that the remote lacks into packs, next to each other, and records in c the pack of every object.
func (u *Upload) packMissingObjects(ctx context.Context, c packsOfTree, scope Scope, objects ...object) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.packed[scope] == nil {
		u.packed[scope] = &packedObjects{objectSet: newObjectSet()}
	}
	for _, o := range objects {
		if u.tryReuseObjectLocked(c, scope, o.objectKey) {
			continue
		}
		p, err := u.packer.addObject(ctx, scope, o, u.r.opts.Now())
		if err != nil {
			return err
		}
		u.packed[scope].record(o.objectKey, p)
		c.packs[p] = true
	}
	return nil
}

// Commit writes the backup's record, and ends the Upload. Each root must have been added. The backup may exist even if Commit returns an error.
func (u *Upload) Commit(ctx context.Context, items []Item) (Backup, error) {
	return u.commit(ctx, items, false)
}

// CommitMinor is like Commit, for a backup that only adds a little data to the previous one. To save requests, it leaves writing the index to a later
// backup, and does not read its record back.
func (u *Upload) CommitMinor(ctx context.Context, items []Item) (Backup, error) {
	return u.commit(ctx, items, true)
}

func (u *Upload) commit(ctx context.Context, items []Item, minor bool) (Backup, error) {
	roots := treeRootsOfItems(items)
	for _, at := range roots {
		if u.trees[at] == nil {
			return Backup{}, fmt.Errorf("the backup is incomplete, because some of its data was not uploaded (object %s of %q)", at.root, at.scope)
		}
	}
	if err := u.ensureTreesStored(ctx, roots); err != nil {
		return Backup{}, err
	}
	b, err := u.uploadBackupRecord(ctx, items, minor && len(u.view.unindexed) < packsPerIndex)
	if err != nil {
		return Backup{}, err
	}
	// Prune marks packs as unused before it reads the backup records. So either Prune sees the new record, or this check sees the marked packs.
	if err := u.ensureTreesStored(ctx, roots); err != nil {
		return Backup{}, err
	}
	if !slices.Contains(u.view.listed.backups, b.BackupRef) {
		return Backup{}, fmt.Errorf("%w: the listing lacks %s, which was just written", ErrListing, b.objectName())
	}
	committed := map[scopedRoot]packsOfTree{}
	for _, at := range roots {
		committed[at] = u.trees[at].packsOfTree
	}
	u.r.committed.Store(&committed)
	u.addProgress(0, 0)
	if u.r.opts.Lock == 0 {
		replaced := u.view.replaced
		_ = u.r.deleteIndexes(ctx, u.view, replaced[:min(len(replaced), 4*minFilesWorthMerging)]) // if deleting the replaced indexes fails, Prune deletes them later
	}
	return b, nil
}

// ensureTreesStored flushes the packs, and uploads data again until a fresh listing shows all objects of the trees in unmarked packs.
func (u *Upload) ensureTreesStored(ctx context.Context, roots []scopedRoot) error {
	for try, settled := 0, false; !settled; try++ {
		written, err := u.packer.flush(ctx)
		if err != nil {
			return err
		}
		v, err := u.r.refreshViewForWriting(ctx, written...)
		if err != nil {
			return err
		}
		u.view, settled = v, true
		clear(u.packed)
		seen := set[scopedRoot]{}
		for _, at := range roots {
			if !seen.add(at) {
				continue
			}
			t := u.trees[at]
			p := v.findUnusablePack(t.packsOfTree)
			if p == nil {
				continue
			}
			if settled = false; try == maxReuploadRounds {
				return fmt.Errorf("uploaded objects keep disappearing from the backup remote: after several attempts, %s is still missing, changed or marked for deletion", p.objectName())
			}
			again, err := t.upload(ctx)
			if err != nil {
				return fmt.Errorf("replace %s: %w", p.objectName(), err)
			}
			t.packsOfTree = again
		}
	}
	return nil
}

func (u *Upload) uploadBackupRecord(ctx context.Context, items []Item, minor bool) (Backup, error) {
	b := Backup{BackupRef{Sequence: u.sequence, Time: time.Unix(u.r.opts.Now().Unix(), 0).UTC()}, u.opts.Writer, items}
	sealed, err := u.r.keys.encryptObject(encryptedBackupKind, nil, b.toDocument())
	if err != nil {
		return Backup{}, err
	}
	b.ID = digestOf(sealed).String()[:backupIDDigits]
	if minor {
		err = u.r.remote.Put(ctx, b.objectName(), sealed)
	} else if err = u.uploadIndexForBackup(ctx, b.BackupRef); err == nil {
		err = u.r.uploadAndReadBack(ctx, b.objectName(), sealed)
	}
	if err != nil {
		return Backup{}, err
	}
	u.packer.uploaded.Add(int64(len(sealed)))
	return b, nil
}

// uploadIndexForBackup writes the index for a new backup. The more data was uploaded, the more old indexes it merges into the new one.
func (u *Upload) uploadIndexForBackup(ctx context.Context, ref BackupRef) error {
	x := u.view.buildNextIndex(u.view.smallIndexesToMerge(int(min(max(maxIndexBytesToMerge, u.packer.uploaded.Load()/4), maxEstimatedIndexBytes))))
	x.backups = append(x.backups, ref)
	return u.r.putIndex(ctx, u.view, x)
}
