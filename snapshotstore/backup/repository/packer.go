package repository

import (
	"bytes"
	"context"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// The pack size adapts to the upload speed, so that an interruption loses only about targetPackUploadTime of work.
	minPackBytes         = 1 << 20
	maxPackBytes         = 8 << 20
	targetPackUploadTime = 15 * time.Second

	parallelPuts = 3
	// packsPerIndex is how often an upload writes an index. It limits how many pack tables must be read one by one after an interruption.
	packsPerIndex = 64
)

// packWriter collects objects into packs and uploads them in the background. It is not safe for concurrent use. A failed upload fails all later calls.
type packWriter struct {
	r        *Repository
	view     *remoteView
	ctx      context.Context
	fail     context.CancelCauseFunc
	open     map[objectKind]*unfinishedPack
	buffers  chan []byte // one free buffer for each upload that may start
	puts     sync.WaitGroup
	target   atomic.Int64
	uploaded atomic.Int64
	release  func() // undoes lowerGCPercent; nil while all buffers are small

	mu      sync.Mutex
	written []*pack
}

type unfinishedPack struct {
	*pack // the pack being filled; nil while body is empty
	body  []byte
	added []packEntry
}

func (r *Repository) newPackWriter(ctx context.Context, v *remoteView) *packWriter {
	w := &packWriter{r: r, view: v, open: map[objectKind]*unfinishedPack{chunkKind: {}, nodeKind: {}}, buffers: make(chan []byte, parallelPuts)}
	w.ctx, w.fail = context.WithCancelCause(ctx)
	w.target.Store(minPackBytes)
	for range parallelPuts {
		w.buffers <- nil
	}
	return w
}

// addObject copies an object into an open pack, and returns that pack. The pack's digest is set once flush has returned.
func (w *packWriter) addObject(ctx context.Context, scope Scope, o object, created time.Time) (*pack, error) {
	p, target := w.open[o.kind], int(w.target.Load())
	if o.kind == nodeKind { // keep packs of tree nodes small: nodes are few, and would tie up a large buffer for the whole upload
		target = minPackBytes
	}
	size := len(p.body) + lengthFieldSize + len(o.refs)*referenceSize + len(o.stored)
	if p.pack != nil && (p.scope != scope || size+estimatedPackTableBytes(len(p.added)) > target || len(p.added) == maxPackEntries) {
		if err := w.startUpload(ctx, p); err != nil {
			return nil, err
		}
	} else if room := encryptedSize(paddedLength(target)); size > minPackBytes/2 && cap(p.body) < room {
		p.body = append(make([]byte, 0, room), p.body...) // allocate the full size at once, because gradual growth leaves much garbage
		if w.release == nil {
			w.release = lowerGCPercent()
		}
	}
	if p.pack == nil {
		p.pack = &pack{scope: scope, kind: o.kind, created: created}
	}
	p.created = time.Unix(min(p.created.Unix(), created.Unix()), 0)
	if o.kind == nodeKind {
		p.body = appendTreeNode(p.body, o.refs, o.stored)
	} else {
		p.body = append(p.body, o.stored...)
	}
	p.added = append(p.added, packEntry{o.id, uint32(len(p.body))})
	return p.pack, context.Cause(w.ctx)
}

// startUpload starts uploading a full pack in the background, and resets p for the next pack.
func (w *packWriter) startUpload(ctx context.Context, p *unfinishedPack) error {
	full := *p
	select {
	case buffer := <-w.buffers:
		if full.kind == nodeKind { // copy the data, so that the pack of nodes keeps its small buffer
			full.body, buffer = append(buffer, full.body...), full.body[:0]
		}
		*p = unfinishedPack{body: buffer}
	case <-ctx.Done():
		return ctx.Err()
	}
	w.puts.Go(func() {
		if err := w.encryptAndUploadPack(full); err != nil {
			w.fail(err)
		}
		w.buffers <- full.body[:0]
	})
	return nil
}

func (w *packWriter) encryptAndUploadPack(p unfinishedPack) error {
	sealed, err := w.r.keys.encryptObject(encryptedPackKind, p.body, p.tableOfContentsWithEntries(p.added))
	if err != nil {
		return err
	}
	p.digest, p.header, p.size = digestOf(sealed), bytes.Clone(sealed[:headerSize]), len(sealed)
	w.view.tables.storeEntries(p.pack, p.added)
	began := time.Now()
	if err := w.r.remote.Put(w.ctx, p.objectName(), sealed); err != nil {
		return err
	}
	if p.size > minPackBytes/2 { // adapt the pack size only after a large pack, because a small one's upload time shows latency, not speed
		w.target.Store(nextPackSize(p.size, time.Since(began)))
	}
	w.uploaded.Add(int64(p.size))
	w.mu.Lock()
	w.written = append(w.written, p.pack)
	written := w.written
	w.mu.Unlock()
	if len(written)%packsPerIndex == 0 {
		return w.r.putIndex(w.ctx, w.view, &packIndex{packs: written[len(written)-packsPerIndex:]})
	}
	return nil
}

// nextPackSize chooses the size of future packs from the upload time of one pack. The size is a power of two, which needs no padding.
func nextPackSize(size int, took time.Duration) int64 {
	target := int64(maxPackBytes)
	for target > minPackBytes && float64(target)*took.Seconds() > float64(size)*targetPackUploadTime.Seconds() {
		target /= 2
	}
	return target
}

// flush waits until all added objects are on the remote, and returns every pack written so far.
func (w *packWriter) flush(ctx context.Context) ([]*pack, error) {
	defer context.AfterFunc(ctx, func() { w.fail(ctx.Err()) })()
	for _, p := range w.open {
		if p.pack != nil {
			if err := w.startUpload(ctx, p); err != nil {
				return nil, err
			}
		}
		p.body = nil
	}
	w.puts.Wait()
	for range parallelPuts { // free the buffers, because reading the packs back needs the memory
		<-w.buffers
		w.buffers <- nil
	}
	return w.written, context.Cause(w.ctx)
}

func (w *packWriter) close() {
	w.fail(nil)
	w.puts.Wait()
	if w.release != nil {
		w.release()
	}
}

// gcPercentWhileWritingPacks is the GOGC value while packs are written. The heap then consists mostly of pack buffers, which are free to scan, and Go's default
// would let it grow to twice their size.
const gcPercentWhileWritingPacks = 20

var gcPercentOverride struct {
	sync.Mutex
	packers      int
	usualPercent int
}

func lowerGCPercent() (release func()) {
	gcPercentOverride.Lock()
	defer gcPercentOverride.Unlock()
	if gcPercentOverride.packers++; gcPercentOverride.packers == 1 {
		gcPercentOverride.usualPercent = debug.SetGCPercent(gcPercentWhileWritingPacks)
	}
	return sync.OnceFunc(func() {
		gcPercentOverride.Lock()
		defer gcPercentOverride.Unlock()
		if gcPercentOverride.packers--; gcPercentOverride.packers == 0 {
			debug.SetGCPercent(gcPercentOverride.usualPercent)
		}
	})
}
