package snapshotstore

import (
	"context"
	"errors"
	"io"
	"math"
	"sync"
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/snapshotstore/archive"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Draft builds a snapshot from streams that can be read only once. Its methods must be called one at a time, and the caller must Close it.
type Draft struct {
	s       *Store
	sealer  *sealer
	key     *tree.Key
	objects *tree.Writer
	hold    *Hold
	stored  atomic.Uint64
	files   map[string]*tree.Entry // the files added with AddFile
	base    ID                     // the snapshot that AddTar extends
	root    ID                     // the snapshot that the last step produced
	spill   *spillBatch            // sends away the chunks that do not fit into the store; nil unless SpillTo was called
}

// NewDraft begins a snapshot. key is the encryption key, as in StateOptions.
func (s *Store) NewDraft(key *[32]byte) (_ *Draft, err error) {
	d := &Draft{s: s, files: map[string]*tree.Entry{}}
	if d.sealer, err = s.keys.sealer(key); err != nil {
		return nil, err
	}
	if d.key, err = s.keys.naming(d.sealer); err != nil {
		return nil, err
	}
	d.objects, d.hold = s.snapshotWriter(d.key, d.sealer, &d.stored), s.Hold()
	return d, nil
}

// Close releases the Draft. The last snapshot that it produced stays protected from Reclaim until Settle is called.
func (d *Draft) Close() {
	d.s.lenders.Delete(d.spill)
	d.hold.Release()
}

// AddFile stores what write produces as the content of the named file for Finish, replacing any earlier content. If only write fails, its error is
// returned unwrapped.
func (d *Draft) AddFile(name string, write func(io.Writer) error) error {
	o, err := d.s.packs.begin()
	if err != nil {
		return err
	}
	d.files[name] = new(tree.Entry)
	return o.end(runPiped(write, func(r io.Reader) error {
		out := d.objects.File()
		defer out.Close()
		for {
			if _, err := out.Add(r, math.MaxUint64); errors.Is(err, io.EOF) {
				return out.Finish(d.files[name])
			} else if err != nil {
				return err
			}
		}
	}))
}

// runPiped runs write and read concurrently, connected by a pipe. It returns the error of whichever failed first.
func runPiped(write func(io.Writer) error, read func(io.Reader) error) (first error) {
	r, w := io.Pipe()
	var once sync.Once
	note := func(err error) error {
		if err != nil {
			once.Do(func() { first = err })
		}
		return err
	}
	var writing sync.WaitGroup
	writing.Go(func() { w.CloseWithError(note(write(w))) })
	err := note(read(r))
	if err == nil { // drain the pipe, because the writer may continue after the end of an archive
		_, err = io.Copy(io.Discard, r)
	}
	r.CloseWithError(err)
	writing.Wait()
	return first
}

// Finish snapshots dir, in which each file given to AddFile must exist as an empty placeholder. known is as in StateOptions.
func (d *Draft) Finish(ctx context.Context, dir string, known []ID) (StateInfo, error) {
	return d.replaceSnapshot(ctx, known, func(info *StateInfo) (*tree.SnapshotRoot, error) {
		found, err := directory.Scan(ctx, dir, d.objects, directory.ScanOptions{Limits: d.s.opts.StateLimits, Now: d.s.opts.Now(), Log: d.s.log, Streamed: d.files})
		if err != nil {
			return nil, err
		}
		info.Changed, info.Skipped, info.Left = found.Changed, found.Skipped, found.Left
		return d.objects.Root(found.Top, found.Content), nil
	})
}

// Import creates a snapshot from one tar archive.
func (d *Draft) Import(ctx context.Context, r io.Reader, opts archive.Options) (StateInfo, error) {
	return d.importTar(ctx, r, opts, nil)
}

func (d *Draft) importTar(ctx context.Context, r io.Reader, opts archive.Options, seed entryWalker) (StateInfo, error) {
	return d.replaceSnapshot(ctx, nil, func(info *StateInfo) (*tree.SnapshotRoot, error) {
		got, err := archive.ImportOver(ctx, seed, r, d.objects, opts)
		info.Read, info.Skipped = got.Read, got.Skipped
		return got.Root, err
	})
}

// replaceSnapshot stores the snapshot that build makes, and discards the Draft's previous one. StateInfo.Stored counts the bytes of all steps so far.
func (d *Draft) replaceSnapshot(ctx context.Context, known []ID, build func(*StateInfo) (*tree.SnapshotRoot, error)) (info StateInfo, _ error) {
	o, err := d.s.packs.begin()
	if err != nil {
		return info, err
	}
	root, err := build(&info)
	if err == nil {
		info.Totals = root.Dir.Totals
		err = d.s.putRoot(ctx, d.objects, root, known, &info)
	}
	d.Discard()
	d.root, info.Stored = info.Root, d.stored.Load()
	return info, o.end(err)
}

// Discard marks the Draft's last snapshot as unwanted, so that Reclaim may free it after Close.
func (d *Draft) Discard() {
	d.s.Settle(d.root)
	d.root = ID{}
}
