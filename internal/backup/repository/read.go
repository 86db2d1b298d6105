package repository

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const (
	maxSpan       = 4 << 20   // bytes of one ranged read
	maxGap        = 256 << 10 // unwanted bytes that cost less than another request
	parallelSpans = 4
	readTries     = 2 // damage may have happened on the way
)

// readRange reads the segments of a pack that hold the plain bytes between two offsets.
func (r *Repository) readRange(ctx context.Context, p *pack, from, to int) (plain plainRange, _ error) {
	e, err := r.keys.envelope(packEnvelope, p.header, p.size)
	if err != nil {
		return plain, err
	}
	first, end := from/segmentSize, segmentsOf(to)
	for range readTries {
		sealed, err := r.remote.Get(ctx, p.name(), int64(e.offset(first)), int64(e.offset(end)-e.offset(first)))
		if err != nil {
			return plain, err
		}
		if plain = e.decrypt(sealed, first, end); len(plain.bad) == 0 {
			break
		}
	}
	return plain, nil
}

// spansOf sorts locations, and groups those that one request can read.
func spansOf(all []location) (spans [][]location) {
	slices.SortFunc(all, func(a, b location) int { return cmp.Or(oldestFirst(a.pack, b.pack), a.entry-b.entry) })
	for len(all) > 0 {
		n := 1
		for n < len(all) && all[n].pack == all[0].pack && all[n].from()-all[n-1].to() <= maxGap && all[n].to()-all[0].from() <= maxSpan {
			n++
		}
		spans, all = append(spans, all[:n]), all[n:]
	}
	return spans
}

func (p plainRange) object(at location) (o object, err error) {
	o.key = at.key()
	if o.stored, err = p.slice(at.from(), at.to()); err == nil && o.kind == nodeKind {
		o.refs, o.stored, err = parseNode(o.stored)
	}
	return o, err
}

// read calls use for the objects, one at a time and in any order. It returns those of which no copy is readable, each
// with an error that names its pack, or with a *snapshotstore.MissingError if no pack is known to have it.
func (r *Repository) read(ctx context.Context, v *view, scope Scope, keys []key, use func(object) error) (lost map[key]error, err error) {
	lost = make(map[key]error, len(keys))
	for _, k := range keys {
		lost[k] = &snapshotstore.MissingError{ID: k.id}
	}
	for nth := 0; ; nth++ {
		var next []location
		for k := range lost {
			if copies := v.copies(scope, k); nth < len(copies) {
				next = append(next, copies[nth])
			}
		}
		if len(next) == 0 {
			return lost, v.lostTables()
		}
		err := r.readCopies(ctx, next, func(o object, fault error) error {
			if fault == nil {
				delete(lost, o.key)
				return use(o)
			}
			if nth == 0 {
				lost[o.key] = fault
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
}

// readCopies calls each for the locations, one at a time. A pack with a fault becomes a suspect.
func (r *Repository) readCopies(ctx context.Context, locations []location, each func(o object, fault error) error) error {
	var mu sync.Mutex
	return inParallel(ctx, parallelSpans, spansOf(locations), func(ctx context.Context, _ int, span []location) error {
		p := span[0].pack
		plain, err := r.readRange(ctx, p, span[0].from(), span[len(span)-1].to())
		if err != nil && !isUnreadable(err) {
			return naming(p.name(), err)
		}
		mu.Lock()
		defer mu.Unlock()
		for _, at := range span {
			o, fault := object{key: at.key()}, err
			if err == nil {
				o, fault = plain.object(at)
			}
			if err := p.entries.in.err(); err != nil { // the fault is not the pack's
				return err
			}
			if isLost(fault) {
				r.suspects.Store(p.digest, true)
			}
			if err := each(o, naming(p.name(), fault)); err != nil {
				return err
			}
		}
		return nil
	})
}

// readByID reads objects of either kind, and returns the IDs that no pack has. The cached view may be older than a
// backup or a Prune, so it looks again after a failure, until the view brings nothing new.
func (r *Repository) readByID(ctx context.Context, scope Scope, ids []tree.ID, use func(object) error) (absent []tree.ID, err error) {
	v := cmp.Or(r.view.Load(), &view{})
	for again := true; ; {
		lost, err := r.read(ctx, v, scope, v.keysOf(scope, ids), use)
		if err != nil {
			return nil, err
		}
		if len(lost) == 0 {
			if r.hasNewSuspects(v) {
				_, _ = r.refresh(ctx) // to mark them; the read has succeeded with other copies
			}
			return nil, nil
		}
		var fault error
		ids = nil
		for k, err := range lost {
			if ids = append(ids, k.id); !errors.Is(err, snapshotstore.ErrMissing) {
				fault = err
			}
		}
		if !again {
			return ids, cmp.Or(fault, v.unknownPack())
		}
		old := v
		if v, err = r.refresh(ctx); err != nil { // this also marks what was found damaged
			return nil, errors.Join(fault, err)
		}
		again = slices.ContainsFunc(v.keysOf(scope, ids), func(k key) bool {
			was, _ := old.best(scope, k)
			now, condition := v.best(scope, k)
			return now != was && condition < damaged
		})
	}
}

// keysOf chooses for each ID the kind that has the better copy.
func (v *view) keysOf(scope Scope, ids []tree.ID) []key {
	keys := make([]key, len(ids))
	for i, id := range ids {
		keys[i] = key{chunkKind, id}
		if node, asNode := v.best(scope, key{nodeKind, id}); node != nil {
			if _, asChunk := v.best(scope, keys[i]); asNode <= asChunk {
				keys[i].kind = nodeKind
			}
		}
	}
	return keys
}
