package snapshotstore

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/snapshotstore/archive"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/paged"
	"github.com/isonomia-mesh/isonomia/snapshotstore/scancache"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
	"github.com/isonomia-mesh/isonomia/snapshotstore/upload"
)

// StateOptions configure how a snapshot is taken.
type StateOptions struct {
	// Known are roots of earlier snapshots of the same state, newest first. If one of them has the same content, it is
	// the result.
	Known []ID
	// Name of the scan cache; default the absolute path of the directory.
	Name string
	// CacheDir has the scan cache in place of the store. It must be on the file system of the files, and so stays valid when
	// that is mounted from another device or on another machine.
	CacheDir string
	// RoomToClone is that of directory.ScanOptions.
	RoomToClone uint64
	// HostPath and Unprivileged are those of directory.ScanOptions.
	HostPath, Unprivileged bool
	// NoCache reads every file and leaves the scan cache as it is.
	NoCache bool
	// Quiet means that no running program can write to the directory. It saves a syncfs.
	Quiet bool
	// Key encrypts the snapshot and names its objects. If it is nil, the snapshot is not encrypted, and the store's
	// first key names the objects. Only snapshots with the same key share objects.
	Key *[32]byte
	// Salvage has PutState go on past I/O errors: see directory.ScanOptions.
	Salvage bool
	// Over is an earlier outline of the directory, whose chunks are stored elsewhere. PutState stores only the others, and
	// those that it could not lend.
	Over *Outline
	// JustPut tells CaptureState that PutState has just seen the chunks of unchanged files in the store. Only Finish then
	// looks them up, and fails if one is gone.
	JustPut bool
	// Visit is that of directory.ScanOptions. SendState does not call it.
	Visit func(directory.Visited) error
}

// elsewhere tells the chunks that need not be stored. It is nil if there are none.
func (o StateOptions) elsewhere() func(ID) bool {
	if o.Over == nil {
		return nil
	}
	return o.Over.canServeChunk
}

// StateInfo describes a snapshot.
type StateInfo struct {
	Root ID
	// Content is a hash of everything in the snapshot except the times. Two snapshots with the same Content have the same data.
	Content ID
	Totals
	Same      bool   // Root is one of StateOptions.Known
	Stored    uint64 // bytes added to packs
	Read      uint64 // bytes read from files
	Unchanged uint64 // files that were not read
	// Changed counts entries that changed while they were read. The snapshot is consistent only if it is 0; otherwise
	// it is usable only for a warm copy.
	Changed  uint64
	AtRest   bool     // as in directory.Scanned
	Skipped  uint64   // sockets and devices, which are left out
	Left     []string // the first skipped entries, each with its kind
	File     string   // as in directory.Scanned
	Withheld []string // likewise
	Mounts   []string // likewise
}

// PutState takes a snapshot of a directory: see directory.Scan. If PutState returns no error, the snapshot is on disk.
// It returns ErrNoKey if neither opts nor the store has a key.
//
// Files that are unchanged according to the scan cache are not read. A file that changed less than two seconds before
// the scan is not cached.
func (s *Store) PutState(ctx context.Context, dir string, opts StateOptions) (StateInfo, error) {
	return s.putStateWithout(ctx, dir, opts, opts.elsewhere())
}

// putStateWithout does not store the chunks that are elsewhere, which may be nil.
func (s *Store) putStateWithout(ctx context.Context, dir string, opts StateOptions, elsewhere func(ID) bool) (StateInfo, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return StateInfo{}, fmt.Errorf("snapshot: %w", err)
	}
	if opts.Name == "" {
		opts.Name = dir
	}
	info, err := s.putState(ctx, dir, opts, elsewhere)
	if err != nil {
		return StateInfo{}, fmt.Errorf("snapshot %q: %w", dir, err)
	}
	s.latest.set(opts.Name, info.Root)
	return info, nil
}

// statePut is a snapshot of a directory on its way into the store.
type statePut struct {
	s       *Store
	opts    StateOptions
	key     *tree.Key
	objects *tree.Writer
	scan    directory.ScanOptions // without a cache
	stored  atomic.Uint64
}

func (s *Store) newStatePut(ctx context.Context, opts StateOptions, elsewhere func(ID) bool) (*statePut, error) {
	by, err := s.keys.sealer(opts.Key)
	if err != nil {
		return nil, err
	}
	key, err := s.keys.naming(by)
	if err != nil {
		return nil, err
	}
	p := &statePut{s: s, opts: opts, key: key}
	p.objects = s.snapshotWriter(key, by, &p.stored)
	p.scan = directory.ScanOptions{Limits: s.opts.StateLimits, Now: s.opts.Now(), Quiet: opts.Quiet, Salvage: opts.Salvage, HostPath: opts.HostPath, Unprivileged: opts.Unprivileged, Log: s.log,
		AnyDevice: opts.CacheDir != "", RoomToClone: opts.RoomToClone, Visit: opts.Visit, TempDir: s.dir, Trees: s.trees, HasChunk: s.packs.touch, Has: func(e *tree.Entry) bool { return s.hasContent(ctx, e) }}
	if elsewhere != nil {
		p.scan.Has = func(e *tree.Entry) bool { return s.hasContentHereOrElsewhere(ctx, e, elsewhere) }
		p.scan.HasChunk = func(id ID) bool { return elsewhere(id) || s.packs.touch(id) }
		p.objects.EmitChunk = func(plain []byte) (ID, error) {
			if id := key.Name(plain); elsewhere(id) {
				return id, nil
			}
			return p.objects.Emit(plain)
		}
	}
	return p, nil
}

// root completes the snapshot of what a scan has found.
func (p *statePut) root(ctx context.Context, found directory.Scanned) (StateInfo, error) {
	info := StateInfo{Totals: found.Top.Dir.Totals, Read: found.Read, Unchanged: found.Unchanged, Changed: found.Changed,
		AtRest: found.AtRest, Skipped: found.Skipped, Left: found.Left, Withheld: found.Withheld, File: found.File, Mounts: found.Mounts}
	err := p.s.putRoot(ctx, p.objects, p.objects.Root(found.Top, found.Content), p.opts.Known, &info)
	info.Stored = p.stored.Load()
	return info, err
}

func (s *Store) putState(ctx context.Context, dir string, opts StateOptions, elsewhere func(ID) bool) (info StateInfo, err error) {
	put, err := s.newStatePut(ctx, opts, elsewhere)
	if err != nil {
		return info, err
	}
	o, err := s.packs.begin()
	if err != nil {
		return info, err
	}
	scan := put.scan
	if !opts.NoCache {
		cache := s.openCacheIn(opts.CacheDir, "state", opts.Name, put.key)
		defer cache.Close()
		scan.Known, scan.Next = cache.Root(), cache.Replace(scan.Now.UnixNano())
		defer scan.Next.Drop()
	}
	found, err := directory.Scan(ctx, dir, put.objects, scan)
	if err == nil {
		info, err = put.root(ctx, found)
	}
	if err = o.end(err); err == nil && scan.Next != nil {
		if err := scan.Next.Commit(found.Cached); err != nil {
			s.log.Warn("cannot write the scan cache, so the next snapshot may take longer", "dir", dir, "error", err)
		}
	}
	return info, err
}

// SendState takes a snapshot of a directory directly into a remote store, and writes nothing locally. carry must
// deliver the stream to that store's ReceiveObjects, which needs the key. No program may write to the directory
// meanwhile. Every object is sent, and StateInfo.Stored is their total length.
func (s *Store) SendState(ctx context.Context, dir string, opts StateOptions, carry func(frames io.Reader) error) (info StateInfo, err error) {
	by, err := s.keys.sealer(opts.Key)
	if err != nil {
		return info, err
	}
	key, err := s.keys.naming(by)
	if err != nil {
		return info, err
	}
	err = upload.Stream(ctx, carry, func(ctx context.Context, send upload.Send) error {
		var stored atomic.Uint64
		sent := paged.NewMap(s.dir)
		objects := tree.NewSnapshot(s.opts.workers, key, func(plain []byte) (ID, error) {
			id := key.Name(plain)
			if !sent.Add(id, paged.Value{}) {
				return id, nil
			}
			f := Frame{id, s.packs.codec.encode(nil, plain, KeyedNaming)}
			if by != nil {
				f.Stored = by.seal(nil, f.Stored)
			}
			stored.Add(uint64(len(f.Stored)))
			return id, send(id, f.Stored)
		})
		found, err := directory.Scan(ctx, dir, objects, directory.ScanOptions{Limits: s.opts.StateLimits, Now: s.opts.Now(), Quiet: true, HostPath: opts.HostPath, Unprivileged: opts.Unprivileged, Log: s.log})
		if err != nil {
			return err
		}
		root := objects.Root(found.Top, found.Content)
		info = StateInfo{Totals: found.Top.Dir.Totals, Content: root.Content, Read: found.Read, Changed: found.Changed, Skipped: found.Skipped, Left: found.Left}
		info.Root, err = objects.Emit(root.Append(nil))
		info.Stored = stored.Load()
		return err
	})
	if err != nil {
		return StateInfo{}, fmt.Errorf("send a snapshot of %q: %w", dir, err)
	}
	return info, nil
}

// snapshotWriter stores the objects of a snapshot, and counts the bytes that this adds to packs.
func (s *Store) snapshotWriter(key *tree.Key, by *sealer, stored *atomic.Uint64) *tree.Writer {
	return tree.NewSnapshot(s.opts.workers, key, func(plain []byte) (ID, error) {
		id := key.Name(plain)
		n, err := s.packs.putSealed(id, plain, KeyedNaming, by)
		stored.Add(uint64(n))
		return id, err
	})
}

// putRoot completes a snapshot. It reuses a known snapshot that has the same content, or else stores the new root object.
func (s *Store) putRoot(ctx context.Context, objects *tree.Writer, root *tree.SnapshotRoot, known []ID, info *StateInfo) (err error) {
	info.Content = root.Content
	defer func() { s.unsettled.add(info.Root, s.opts.Now(), s.opts.Grace) }()
	for _, id := range known {
		o, err := s.trees.Unbounded(tree.StateRoot(id))
		if err != nil || o.Root.Content != root.Content {
			continue // one that is missing or damaged is of no help
		}
		has, err := s.HasTree(ctx, id)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if has {
			info.Root, info.Same = id, true
			return nil
		}
		if err != nil {
			s.log.Warn("cannot check that an earlier snapshot is complete, so it is not reused", "root", id.String(), "error", err)
		}
	}
	info.Root, err = objects.Emit(root.Append(nil))
	return err
}

// hasContent reports whether the store has all content of a file, and keeps it from Collect for now.
func (s *Store) hasContent(ctx context.Context, e *tree.Entry) bool {
	if e.Level > 0 {
		missing, err := s.walk(e.Children(tree.Snapshot)...).next(ctx, 1)
		return err == nil && len(missing) == 0
	}
	for _, r := range e.Refs {
		if !r.ID.IsZero() && !s.packs.touch(r.ID) {
			return false
		}
	}
	return true
}

// openCache opens the scan cache with the given kind and name. A damaged cache is treated as empty.
func (s *Store) openCache(kind, name string, key *tree.Key) *scancache.Cache {
	return s.openCacheIn("", kind, name, key)
}

// openCacheIn is openCache in a directory; "" is the store's.
func (s *Store) openCacheIn(dir, kind, name string, key *tree.Key) *scancache.Cache {
	id := key.Name([]byte(kind + "\x00" + name))
	path := filepath.Join(cmp.Or(dir, filepath.Join(s.dir, "scans")), fmt.Sprintf("%s-%x", kind, id[:16]))
	c, err := scancache.Open(s.disk, path, key)
	if err != nil {
		s.log.Warn("cannot use the scan cache, so this snapshot may take longer", "path", path, "error", err)
	}
	return c
}

// RestoreState makes dest identical to the snapshot: see directory.Writer.Restore.
func (s *Store) RestoreState(ctx context.Context, root ID, dest string, opts RestoreOptions) (RestoreInfo, error) {
	return s.dirs.Restore(ctx, root, dest, opts)
}

// CompareState tells what a restore into a host path would change: see directory.Writer.Compare.
func (s *Store) CompareState(ctx context.Context, root ID, path string, opts directory.InPlace) (directory.Changes, error) {
	return s.dirs.Compare(ctx, root, path, opts)
}

// StateSpace returns the bytes and inodes that a snapshot's files take on a file system with blocks of the given size. Directories count only as inodes.
func (s *Store) StateSpace(ctx context.Context, root ID, block uint64) (bytes, inodes uint64, err error) {
	top, err := s.trees.Root(root, tree.Snapshot)
	if err != nil {
		return 0, 0, err
	}
	err = s.trees.Walk(ctx, ".", top, func(_ string, e *tree.Entry) error {
		if e.Kind != tree.HardLink {
			inodes++
		}
		if e.Kind != tree.File {
			return nil
		}
		for l, err := range s.trees.Leaves(ctx, e, tree.Snapshot) {
			if err != nil {
				return err
			} else if !l.ID.IsZero() {
				bytes += l.Bytes
			}
		}
		bytes = (bytes + block - 1) / block * block
		return nil
	})
	return bytes, inodes, err
}

// eachChunk goes through the chunks of a snapshot in the order in which a restore needs them. It does not read them.
func (s *Store) eachChunk(ctx context.Context, root ID, each func(path string, l tree.Leaf) error) error {
	top, err := s.trees.Root(root, tree.Snapshot)
	if err != nil {
		return err
	}
	return s.eachChunkOf(ctx, top, each)
}

func (s *Store) eachChunkOf(ctx context.Context, top *tree.Entry, each func(path string, l tree.Leaf) error) error {
	return s.trees.Walk(ctx, ".", top, func(path string, e *tree.Entry) error {
		if e.Kind != tree.File {
			return nil
		}
		for l, err := range s.trees.Leaves(ctx, e, tree.Snapshot) {
			if err == nil && !l.ID.IsZero() {
				err = each(path, l)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// ReadThrough verifies every chunk of a snapshot, and writes nothing. progress gets the plain bytes so far, and may be nil.
func (s *Store) ReadThrough(ctx context.Context, root ID, progress func(done int64)) error {
	var done int64
	return s.eachChunk(ctx, root, func(path string, l tree.Leaf) error {
		if err := s.trees.Chunk(l, func([]byte) error { return ctx.Err() }); err != nil {
			return tree.At(path, err)
		}
		if done += int64(l.Bytes); progress != nil {
			progress(done)
		}
		return nil
	})
}

// VerifyState returns the differences between a directory and a snapshot: see directory.Writer.Verify.
func (s *Store) VerifyState(ctx context.Context, root ID, dir string, opts VerifyOptions) ([]Difference, error) {
	return s.dirs.Verify(ctx, root, dir, opts)
}

// DiffState calls each for all paths in which snapshot b differs from a: see tree.Reader.Diff.
func (s *Store) DiffState(ctx context.Context, a, b ID, each func(Change) error) error {
	trees := *s.trees
	first, _ := s.keyOf(a) // Diff meets these errors too
	second, _ := s.keyOf(b)
	trees.OneKey = first == second
	if err := trees.Diff(ctx, a, b, each); err != nil {
		return fmt.Errorf("compare snapshots %s and %s: %w", a, b, err)
	}
	return nil
}

// ExportTar writes a snapshot as a tar archive: see archive.Export.
func (s *Store) ExportTar(ctx context.Context, root ID, w io.Writer) error {
	if err := archive.Export(ctx, s.trees, root, w); err != nil {
		return fmt.Errorf("export snapshot %s: %w", root, err)
	}
	return nil
}

// ExportPart is ExportTar for one file or directory: see archive.ExportPart.
func (s *Store) ExportPart(ctx context.Context, root ID, path string, w io.Writer) error {
	return archive.ExportPart(ctx, s.trees, root, path, w)
}

// ImportOptions configure ImportTar.
type ImportOptions struct {
	Limits Limits // default archive.Limits
	// Foreign marks an archive from another system, whose user ids mean nothing here. See archive.Options.
	Foreign bool
	Key     *[32]byte        // as in StateOptions
	File    string           // as in archive.Options
	Owners  archive.OwnerMap // likewise
}

// ImportTar makes a snapshot of a tar archive: see archive.Import. After an error, the next Collect removes what was
// stored.
func (s *Store) ImportTar(ctx context.Context, r io.Reader, opts ImportOptions) (StateInfo, error) {
	d, err := s.NewDraft(opts.Key)
	if err != nil {
		return StateInfo{}, fmt.Errorf("import archive: %w", err)
	}
	defer d.Close()
	info, err := d.Import(ctx, r, archive.Options{Limits: opts.Limits, Foreign: opts.Foreign, File: opts.File, Owners: opts.Owners})
	if err != nil {
		return StateInfo{}, fmt.Errorf("import archive: %w", err)
	}
	return info, nil
}
