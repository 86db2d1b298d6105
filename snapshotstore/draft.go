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

// Draft makes a snapshot of streams, which can be read only once. Its steps run one at a time, and the caller must Close it.
type Draft struct {
	s       *Store
	by      *sealer
	key     *tree.Key
	objects *tree.Writer
	hold    *Hold
	stored  atomic.Uint64
	files   map[string]*tree.Entry // of AddFile
	base    ID                     // what AddTar adds to
	root    ID                     // of the last step
	parcel  *parcel                // nil: all chunks are stored
}

// NewDraft begins a snapshot. key is as in StateOptions.
func (s *Store) NewDraft(key *[32]byte) (_ *Draft, err error) {
	d := &Draft{s: s, files: map[string]*tree.Entry{}}
	if d.by, err = s.keys.sealer(key); err != nil {
		return nil, err
	}
	if d.key, err = s.keys.naming(d.by); err != nil {
		return nil, err
	}
	d.objects, d.hold = s.snapshotWriter(d.key, d.by, &d.stored), s.Hold()
	return d, nil
}

// Close ends the Draft. The snapshot of its last step stays until Settle.
func (d *Draft) Close() {
	d.s.lenders.Delete(d.parcel)
	d.hold.Release()
}

// AddFile takes the content of a file for Finish, in place of any earlier one. If only write fails, the result is its error as it is.
func (d *Draft) AddFile(name string, write func(io.Writer) error) error {
	o, err := d.s.packs.begin()
	if err != nil {
		return err
	}
	d.files[name] = new(tree.Entry)
	return o.end(piped(write, func(r io.Reader) error {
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

// piped passes what write produces to read. It returns the error of the one that failed first.
func piped(write func(io.Writer) error, read func(io.Reader) error) (first error) {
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
	if err == nil { // the writer may go on after an archive's end
		_, err = io.Copy(io.Discard, r)
	}
	r.CloseWithError(err)
	writing.Wait()
	return first
}

// Finish returns the snapshot of a directory that has an empty file for each AddFile. known is as in StateOptions.
func (d *Draft) Finish(ctx context.Context, dir string, known []ID) (StateInfo, error) {
	return d.step(ctx, known, func(info *StateInfo) (*tree.SnapshotRoot, error) {
		found, err := directory.Scan(ctx, dir, d.objects, directory.ScanOptions{Limits: d.s.opts.StateLimits, Now: d.s.opts.Now(), Log: d.s.log, Streamed: d.files})
		if err != nil {
			return nil, err
		}
		info.Changed, info.Skipped, info.Left = found.Changed, found.Skipped, found.Left
		return d.objects.Root(found.Top, found.Content), nil
	})
}

// Import returns the snapshot of one tar archive.
func (d *Draft) Import(ctx context.Context, r io.Reader, opts archive.Options) (StateInfo, error) {
	return d.importTar(ctx, r, opts, nil)
}

func (d *Draft) importTar(ctx context.Context, r io.Reader, opts archive.Options, seed entryWalk) (StateInfo, error) {
	return d.step(ctx, nil, func(info *StateInfo) (*tree.SnapshotRoot, error) {
		got, err := archive.ImportOver(ctx, seed, r, d.objects, opts)
		info.Read, info.Skipped = got.Read, got.Skipped
		return got.Root, err
	})
}

// step stores the snapshot that build makes, in place of that of the step before. StateInfo.Stored covers all steps.
func (d *Draft) step(ctx context.Context, known []ID, build func(*StateInfo) (*tree.SnapshotRoot, error)) (info StateInfo, _ error) {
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

// Discard says that nobody wants the snapshot of the last step, so that Reclaim may free it after Close.
func (d *Draft) Discard() {
	d.s.Settle(d.root)
	d.root = ID{}
}
