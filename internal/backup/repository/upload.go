package repository

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/paged"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// settleTries is how often Commit uploads again what has gone or was marked meanwhile.
const settleTries = 3

// Progress is how far an Upload is.
type Progress struct {
	Done, Total int64 // plain bytes of the trees added so far
	Uploaded    int64 // bytes of the packs and the record that are on the remote
}

// UploadOptions configure an Upload.
type UploadOptions struct {
	// Store is asked for objects first, and verifies what sources send, so it needs the keys. Nothing is added to it.
	Store *snapshotstore.Store
	// Writer goes into the record.
	Writer string
	// Progress is called often, by one goroutine at a time. Optional.
	Progress func(Progress)
	// Partial passes over the chunks that the sources no longer have. Such an Upload only saves a later one work.
	Partial bool
}

// Upload is a backup in the making. Only Progress may be called beside its other methods. An Upload that is
// interrupted needs no cleanup, and the next one uses its packs.
type Upload struct {
	r           *Repository
	opts        UploadOptions
	sequence    uint32
	view        *view
	trees       map[scopedRoot]*addedTree
	done, total atomic.Int64

	mu     sync.Mutex // guards what follows, and the closures, during Add
	packer *packer
	packed map[Scope]*packedObjects // those that are newer than view
}

// packedObjects are those that an Upload has put into packs. One that it forgets is only uploaded twice.
type packedObjects struct {
	objectSet // with positions in packs
	packs     []*pack
}

func (o *packedObjects) note(k key, p *pack) {
	if len(o.packs) == 0 || o.packs[len(o.packs)-1] != p {
		o.packs = append(o.packs, p)
	}
	o.Add(k.flat(), paged.Value{uint64(len(o.packs) - 1)})
}

// packOf returns nil for an object that is in no pack. o may be nil.
func (o *packedObjects) packOf(k key) *pack {
	if o == nil {
		return nil
	}
	if position, has := o.Get(k.flat()); has {
		return o.packs[position[0]]
	}
	return nil
}

// closure is a set of packs that has all objects of a tree.
type closure struct {
	packs set[*pack]
	bytes int64
}

type addedTree struct {
	closure
	upload func(context.Context) (closure, error)
}

// unusable returns a pack of the closure that a new backup must not rely on, or nil.
func (v *view) unusable(c closure) *pack {
	for p := range c.packs {
		if v.condition(p) != usable {
			return p
		}
	}
	return nil
}

// Begin starts a backup, after PublishKeys. ctx covers all of it. The caller must call Close.
func (r *Repository) Begin(ctx context.Context, opts UploadOptions) (*Upload, error) {
	v, err := r.viewForWriting(ctx)
	if err != nil {
		return nil, err
	}
	u := &Upload{r: r, opts: opts, sequence: 1, view: v, trees: map[scopedRoot]*addedTree{},
		packer: r.newPacker(ctx, v), packed: map[Scope]*packedObjects{}}
	if len(v.listed.backups) > 0 { // now, so that a writer that stalls does not overtake its successor
		u.sequence = successor(v.listed.backups[0].Sequence)
	}
	return u, nil
}

// Close ends the writes that are under way.
func (u *Upload) Close() { u.packer.close() }

// Progress returns how far the Upload is.
func (u *Upload) Progress() Progress {
	return Progress{Done: u.done.Load(), Total: u.total.Load(), Uploaded: u.packer.uploaded.Load()}
}

func (u *Upload) advance(done, total int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.total.Add(total)
	u.done.Add(done)
	if u.opts.Progress != nil {
		u.opts.Progress(u.Progress())
	}
}

// Add uploads what the remote lacks of a tree. A tree that is whole on the remote needs no source and no key. Commit
// may use the sources again. If the tree cannot be read, the Upload stays usable for others; if the remote fails, so
// does Commit.
func (u *Upload) Add(ctx context.Context, scope Scope, root snapshotstore.ID, sources []snapshotstore.Source) error {
	return u.add(ctx, scopedRoot{scope, root}, func(ctx context.Context) (closure, error) {
		return u.uploadTree(ctx, scope, root, sources)
	})
}

func (u *Upload) add(ctx context.Context, at scopedRoot, upload func(context.Context) (closure, error)) (err error) {
	if u.trees[at] != nil {
		return nil
	}
	c, known := (*u.r.committed.Load())[at]
	if known && u.view.unusable(c) == nil {
		u.advance(c.bytes, c.bytes)
	} else if c, err = upload(ctx); err != nil {
		return err
	}
	u.trees[at] = &addedTree{c, upload}
	return nil
}

// reuse reports whether an object needs no upload, and then adds its pack to c.
func (u *Upload) reuse(c closure, scope Scope, k key) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.reuseLocked(c, scope, k)
}

func (u *Upload) reuseLocked(c closure, scope Scope, k key) bool {
	p, condition := u.view.best(scope, k)
	if condition != usable {
		p = u.packed[scope].packOf(k)
	}
	if p != nil {
		c.packs[p] = true
	}
	return p != nil
}

// store packs those objects that the remote lacks, side by side, and adds the packs of all to c.
func (u *Upload) store(ctx context.Context, c closure, scope Scope, objects ...object) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.packed[scope] == nil {
		u.packed[scope] = &packedObjects{objectSet: newObjectSet()}
	}
	for _, o := range objects {
		if u.reuseLocked(c, scope, o.key) {
			continue
		}
		p, err := u.packer.add(ctx, scope, o, u.r.opts.Now())
		if err != nil {
			return err
		}
		u.packed[scope].note(o.key, p)
		c.packs[p] = true
	}
	return nil
}

// Commit writes the record, and ends the Upload. Each root must have been added. After an error the backup may exist
// nevertheless.
func (u *Upload) Commit(ctx context.Context, items []Item) (Backup, error) {
	return u.commit(ctx, items, false)
}

// CommitMinor is Commit for a backup that only adds new data to the one before. To save requests, it leaves its index to
// a later backup, and does not read its record back.
func (u *Upload) CommitMinor(ctx context.Context, items []Item) (Backup, error) {
	return u.commit(ctx, items, true)
}

func (u *Upload) commit(ctx context.Context, items []Item, minor bool) (Backup, error) {
	roots := rootsOf(items)
	for _, at := range roots {
		if u.trees[at] == nil {
			return Backup{}, fmt.Errorf("the backup is incomplete, because some of its data was not uploaded (object %s of %q)", at.root, at.scope)
		}
	}
	if err := u.settle(ctx, roots); err != nil {
		return Backup{}, err
	}
	b, err := u.putRecord(ctx, items, minor && len(u.view.unindexed) < indexEvery)
	if err != nil {
		return Backup{}, err
	}
	// Prune marks, and later reads the records. So either it sees this record, or this sees its marks.
	if err := u.settle(ctx, roots); err != nil {
		return Backup{}, err
	}
	if !slices.Contains(u.view.listed.backups, b.BackupRef) {
		return Backup{}, fmt.Errorf("%w: the listing lacks %s, which was just written", ErrListing, b.name())
	}
	committed := map[scopedRoot]closure{}
	for _, at := range roots {
		committed[at] = u.trees[at].closure
	}
	u.r.committed.Store(&committed)
	u.advance(0, 0)
	if u.r.opts.Lock == 0 {
		replaced := u.view.replaced
		_ = u.r.deleteIndexes(ctx, u.view, replaced[:min(len(replaced), 4*mergeCount)]) // else Prune does
	}
	return b, nil
}

// settle returns once a new listing has shown all objects of the trees in packs without marks.
func (u *Upload) settle(ctx context.Context, roots []scopedRoot) error {
	for try, settled := 0, false; !settled; try++ {
		written, err := u.packer.flush(ctx)
		if err != nil {
			return err
		}
		v, err := u.r.viewForWriting(ctx, written...)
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
			p := v.unusable(t.closure)
			if p == nil {
				continue
			}
			if settled = false; try == settleTries {
				return fmt.Errorf("uploaded objects keep disappearing from the backup remote: after several attempts, %s is still missing, changed or marked for deletion", p.name())
			}
			again, err := t.upload(ctx)
			if err != nil {
				return fmt.Errorf("replace %s: %w", p.name(), err)
			}
			t.closure = again
		}
	}
	return nil
}

func (u *Upload) putRecord(ctx context.Context, items []Item, minor bool) (Backup, error) {
	b := Backup{BackupRef{Sequence: u.sequence, Time: time.Unix(u.r.opts.Now().Unix(), 0).UTC()}, u.opts.Writer, items}
	sealed, err := u.r.keys.seal(backupEnvelope, nil, b.document())
	if err != nil {
		return Backup{}, err
	}
	b.ID = digestOf(sealed).String()[:idDigits]
	if minor {
		err = u.r.remote.Put(ctx, b.name(), sealed)
	} else if err = u.putIndexFor(ctx, b.BackupRef); err == nil {
		err = u.r.putVerified(ctx, b.name(), sealed)
	}
	if err != nil {
		return Backup{}, err
	}
	u.packer.uploaded.Add(int64(len(sealed)))
	return b, nil
}

// putIndexFor merges old indexes in proportion to what was uploaded.
func (u *Upload) putIndexFor(ctx context.Context, ref BackupRef) error {
	x := u.view.nextIndex(u.view.smallIndexes(int(min(max(mergeBudget, u.packer.uploaded.Load()/4), indexTarget))))
	x.backups = append(x.backups, ref)
	return u.r.putIndex(ctx, u.view, x)
}
