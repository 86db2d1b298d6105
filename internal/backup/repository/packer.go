package repository

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// The size of packs follows the uplink, so that an interruption loses only about packTime of work.
	minPack  = 1 << 20
	maxPack  = 8 << 20
	packTime = 15 * time.Second

	parallelPuts = 3
	// indexEvery bounds the packs whose tables must be read after an interruption.
	indexEvery = 64
)

// packer fills packs and writes them in the background. After a failed write all its methods fail. Only one goroutine
// at a time may call them.
type packer struct {
	r        *Repository
	view     *view
	ctx      context.Context
	fail     context.CancelCauseFunc
	open     map[objectKind]*openPack
	buffers  chan []byte // one for each write that may start
	puts     sync.WaitGroup
	target   atomic.Int64
	uploaded atomic.Int64
	release  func() // of boundGarbage; nil while all buffers are small

	mu      sync.Mutex
	written []*pack
}

type openPack struct {
	*pack // nil while body is empty
	body  []byte
	added []entry
}

func (r *Repository) newPacker(ctx context.Context, v *view) *packer {
	w := &packer{r: r, view: v, open: map[objectKind]*openPack{chunkKind: {}, nodeKind: {}}, buffers: make(chan []byte, parallelPuts)}
	w.ctx, w.fail = context.WithCancelCause(ctx)
	w.target.Store(minPack)
	for range parallelPuts {
		w.buffers <- nil
	}
	return w
}

// add copies an object into a pack, and returns that. Its digest is set once flush has returned.
func (w *packer) add(ctx context.Context, scope Scope, o object, created time.Time) (*pack, error) {
	p, target := w.open[o.kind], int(w.target.Load())
	if o.kind == nodeKind { // they are few, and would hold a large buffer all the time
		target = minPack
	}
	size := len(p.body) + lengthSize + len(o.refs)*referenceSize + len(o.stored)
	if p.pack != nil && (p.scope != scope || size+weightOf(len(p.added)) > target || len(p.added) == maxPackEntries) {
		if err := w.send(ctx, p); err != nil {
			return nil, err
		}
	} else if room := sealedSize(padded(target)); size > minPack/2 && cap(p.body) < room {
		p.body = append(make([]byte, 0, room), p.body...) // in one step: growing leaves much garbage
		if w.release == nil {
			w.release = boundGarbage()
		}
	}
	if p.pack == nil {
		p.pack = &pack{scope: scope, kind: o.kind, created: created}
	}
	p.created = time.Unix(min(p.created.Unix(), created.Unix()), 0)
	if o.kind == nodeKind {
		p.body = appendNode(p.body, o.refs, o.stored)
	} else {
		p.body = append(p.body, o.stored...)
	}
	p.added = append(p.added, entry{o.id, uint32(len(p.body))})
	return p.pack, context.Cause(w.ctx)
}

// send starts to write a pack, and empties p.
func (w *packer) send(ctx context.Context, p *openPack) error {
	full := *p
	select {
	case buffer := <-w.buffers:
		if full.kind == nodeKind { // it keeps its small buffer
			full.body, buffer = append(buffer, full.body...), full.body[:0]
		}
		*p = openPack{body: buffer}
	case <-ctx.Done():
		return ctx.Err()
	}
	w.puts.Go(func() {
		if err := w.put(full); err != nil {
			w.fail(err)
		}
		w.buffers <- full.body[:0]
	})
	return nil
}

func (w *packer) put(p openPack) error {
	sealed, err := w.r.keys.seal(packEnvelope, p.body, p.tableOf(p.added))
	if err != nil {
		return err
	}
	p.digest, p.header, p.size = digestOf(sealed), bytes.Clone(sealed[:headerSize]), len(sealed)
	w.view.tables.store(p.pack, p.added)
	began := time.Now()
	if err := w.r.remote.Put(w.ctx, p.name(), sealed); err != nil {
		return err
	}
	if p.size > minPack/2 { // a small one measures only latency
		w.target.Store(packTarget(p.size, time.Since(began)))
	}
	w.uploaded.Add(int64(p.size))
	w.mu.Lock()
	w.written = append(w.written, p.pack)
	written := w.written
	w.mu.Unlock()
	if len(written)%indexEvery == 0 {
		return w.r.putIndex(w.ctx, w.view, &index{packs: written[len(written)-indexEvery:]})
	}
	return nil
}

// packTarget returns the size for packs after one took so long. It is a power of two, which needs no padding.
func packTarget(size int, took time.Duration) int64 {
	target := int64(maxPack)
	for target > minPack && float64(target)*took.Seconds() > float64(size)*packTime.Seconds() {
		target /= 2
	}
	return target
}

// flush waits until all that was added is on the remote, and returns every pack written so far.
func (w *packer) flush(ctx context.Context) ([]*pack, error) {
	defer context.AfterFunc(ctx, func() { w.fail(ctx.Err()) })()
	for _, p := range w.open {
		if p.pack != nil {
			if err := w.send(ctx, p); err != nil {
				return nil, err
			}
		}
		p.body = nil
	}
	w.puts.Wait()
	for range parallelPuts { // reading back needs the memory
		<-w.buffers
		w.buffers <- nil
	}
	return w.written, context.Cause(w.ctx)
}

func (w *packer) close() {
	w.fail(nil)
	w.puts.Wait()
	if w.release != nil {
		w.release()
	}
}
