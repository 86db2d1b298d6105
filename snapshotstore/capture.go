package snapshotstore

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"sync"

	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// maxCaptureBufferBytes limits the new objects that all captures of a store buffer in memory. Further objects are written to disk at once.
const maxCaptureBufferBytes = 32 << 20

// Capture is a snapshot whose contents are fixed, but not yet written to the store.
type Capture struct {
	put   *statePut
	hold  *Hold
	files *directory.Captured
	store tree.Emit

	mu       sync.Mutex
	buffered [][]byte // buffered objects, not yet compressed or encrypted
}

// CaptureState does the part of PutState during which the directory's writers must be paused: see directory.Capture. It should follow a PutState with
// the same name, whose scan cache it reads but does not update. The caller must call Close.
func (s *Store) CaptureState(ctx context.Context, dir string, opts StateOptions) (*Capture, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, fmt.Errorf("snapshot: %w", err)
	}
	opts.Name = cmp.Or(opts.Name, dir)
	put, err := s.newStatePut(ctx, opts, opts.elsewhere())
	if err != nil {
		return nil, fmt.Errorf("snapshot %q: %w", dir, err)
	}
	if !opts.NoCache {
		cache := s.openCacheIn(opts.CacheDir, "state", opts.Name, put.key)
		defer cache.Close()
		put.scan.Known = cache.Root()
	}
	if opts.JustPut && opts.Over == nil {
		put.scan.Has = func(*tree.Entry) bool { return true }
	}
	c := &Capture{put: put, hold: s.Hold(), store: put.objects.Emit}
	put.objects.Emit = c.bufferObject
	if c.files, err = directory.Capture(ctx, dir, put.objects, put.scan); err != nil {
		c.Close()
		return nil, fmt.Errorf("snapshot %q: %w", dir, err)
	}
	put.objects.Emit = c.store
	return c, nil
}

// bufferObject keeps a new object in memory for now, because storing it is slower and may block on the disk.
func (c *Capture) bufferObject(plain []byte) (ID, error) {
	s, size := c.put.s, int64(len(plain))
	if s.waiting.Load()+size > maxCaptureBufferBytes {
		return c.store(plain)
	}
	id := c.put.key.Name(plain)
	if s.packs.touch(id) {
		return id, nil
	}
	s.waiting.Add(size)
	plain = bytes.Clone(plain)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.buffered = append(c.buffered, plain)
	return id, nil
}

// Changed returns the number of files that changed while they were being read: see StateInfo.Changed.
func (c *Capture) Changed() uint64 { return c.files.Changed() }

// Finish stores the captured snapshot, even if the directory has changed since. If it returns no error, the snapshot is on disk.
func (c *Capture) Finish(ctx context.Context) (info StateInfo, err error) {
	s, name := c.put.s, c.put.opts.Name
	o, err := s.packs.begin()
	if err == nil {
		info, err = c.finish(ctx)
		err = o.end(err)
	}
	if err != nil {
		return StateInfo{}, fmt.Errorf("snapshot %q: %w", name, err)
	}
	s.latest.set(name, info.Root)
	return info, nil
}

func (c *Capture) finish(ctx context.Context) (StateInfo, error) {
	for _, plain := range c.buffered {
		if _, err := c.store(plain); err != nil {
			return StateInfo{}, err
		}
	}
	found, err := c.files.Finish(ctx)
	if err != nil {
		return StateInfo{}, err
	}
	if !c.put.s.hasContentHereOrElsewhere(ctx, found.Top, c.put.opts.elsewhere()) {
		return StateInfo{}, cmp.Or(ctx.Err(), fmt.Errorf("the node's store lost part of the snapshot while it was being taken, so take the snapshot again: %w", ErrMissing))
	}
	return c.put.root(ctx, found)
}

// Close frees the capture's buffered objects and file clones.
func (c *Capture) Close() {
	if c.files != nil {
		c.files.Close()
	}
	for _, plain := range c.buffered {
		c.put.s.waiting.Add(-int64(len(plain)))
	}
	c.buffered = nil
	c.hold.Release()
}
