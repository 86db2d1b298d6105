package snapshotstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const (
	wantsMagic = "ISOW\x01"
	maxWants   = 4096    // objects in one request
	maxBases   = 16      // of one object
	maxDict    = 1 << 20 // bytes of the bases that are used, together
	dictID     = 1
)

// ErrWants means that a request for objects is malformed.
var ErrWants = errors.New("bad request for objects")

// Want is a request for an object. The answer may be a delta against the concatenated plain bytes of Bases, up to 1
// MiB.
type Want struct {
	ID    ID
	Bases []ID // at most 16 objects that the receiver has and the object may resemble
}

// DeltaSource is a Source that can send deltas.
type DeltaSource interface {
	Source
	// Deltas is like Objects, but may send an object that has bases as a delta.
	Deltas(ctx context.Context, wants []Want) (io.ReadCloser, error)
}

// AppendWants encodes a request for ParseWants.
func AppendWants(dst []byte, wants []Want) []byte {
	dst = append(dst, wantsMagic...)
	for _, w := range wants {
		dst = append(append(dst, w.ID[:]...), byte(min(len(w.Bases), maxBases)))
		for _, b := range w.Bases[:min(len(w.Bases), maxBases)] {
			dst = append(dst, b[:]...)
		}
	}
	return dst
}

// ParseWants reads a request of at most 4,096 objects. The error is ErrWants.
func ParseWants(raw []byte) ([]Want, error) {
	if len(raw) < len(wantsMagic) || string(raw[:len(wantsMagic)]) != wantsMagic {
		return nil, fmt.Errorf("%w: begins with %.10q", ErrWants, raw)
	}
	d := tree.NewDecoder(raw[len(wantsMagic):], tree.Package)
	var wants []Want
	for d.More() && len(wants) < maxWants {
		w := Want{ID: d.ID()}
		n := d.Byte()
		for range min(n, maxBases) {
			w.Bases = append(w.Bases, d.ID())
		}
		if d.Failed() || n > maxBases {
			return nil, fmt.Errorf("%w: object %d", ErrWants, len(wants))
		}
		wants = append(wants, w)
	}
	if d.More() {
		return nil, fmt.Errorf("%w: more than %d objects", ErrWants, maxWants)
	}
	return wants, nil
}

// deltaCodec makes and reads deltas, one at a time. Its dictionary is the bases.
type deltaCodec struct {
	enc  *zstd.Encoder
	dec  *zstd.Decoder
	dict []byte
}

// deltaCodecs avoids allocating a new codec's tables for each object.
var deltaCodecs = sync.Pool{New: func() any { return &deltaCodec{} }}

// encode returns the delta of an object, in stored form. whole is the object's stored length. encode returns nil if the
// delta saves less than an eighth of that.
func (c *deltaCodec) encode(plain []byte, naming Naming, whole int) ([]byte, error) {
	opts := []zstd.EOption{zstd.WithEncoderDictRaw(dictID, c.dict)}
	var err error
	if c.enc == nil {
		opts = append(opts, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithWindowSize(2*maxDict), zstd.WithLowerEncoderMem(true), zstd.WithEncoderCRC(false))
		c.enc, err = zstd.NewWriter(nil, opts...)
	} else {
		err = c.enc.ResetWithOptions(nil, opts...)
	}
	if err != nil {
		return nil, fmt.Errorf("make zstd encoder: %w", err)
	}
	dst := appendStoredHeader(nil, naming, codecDelta, len(plain))
	dst = c.enc.EncodeAll(plain, dst)
	if len(dst) >= whole-whole/8 || len(dst)-storedHeader >= len(plain) {
		return nil, nil
	}
	return dst, nil
}

// decode returns the plain bytes of a delta: at most MaxObject, whatever it contains.
func (c *deltaCodec) decode(stored []byte) ([]byte, storedInfo, error) {
	info, payload, err := parseStored(stored, codecDelta)
	if err != nil {
		return nil, info, err
	}
	opts := []zstd.DOption{zstd.WithDecoderDictRaw(dictID, c.dict)}
	if c.dec == nil {
		opts = append(opts, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(tree.MaxObject),
			zstd.WithDecodeAllCapLimit(true))
		c.dec, err = zstd.NewReader(nil, opts...)
	} else {
		err = c.dec.ResetWithOptions(nil, opts...)
	}
	if err != nil {
		return nil, info, fmt.Errorf("make zstd decoder: %w", err)
	}
	plain, err := c.dec.DecodeAll(payload, make([]byte, 0, info.plain))
	if err == nil && len(plain) != info.plain {
		err = fmt.Errorf("the object has %d bytes, but its header announces %d", len(plain), info.plain)
	}
	return plain, info, err
}

// isDelta reports whether stored can be read only with the object's bases.
func isDelta(stored []byte) bool { return len(stored) > 0 && stored[0]&15 == codecDelta }

// fill builds the dictionary from the bases.
func (c *deltaCodec) fill(s *Store, bases []ID) error {
	c.dict = c.dict[:0]
	for _, id := range bases {
		plain, err := s.Get(id)
		if err != nil {
			return err
		}
		if c.dict = append(c.dict, plain...); len(c.dict) >= maxDict {
			c.dict = c.dict[:maxDict]
			return nil
		}
	}
	return nil
}

// SendDeltas is like SendObjects, but sends an object as a delta if the store has all its bases. Several workers
// prepare the next frames while one is written.
func (s *Store) SendDeltas(ctx context.Context, w io.Writer, wants []Want) error {
	ctx, cancel := context.WithCancel(ctx)
	ahead := make(chan chan answer, s.opts.workers-1)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		defer close(ahead)
		for _, want := range wants {
			one := make(chan answer, 1)
			select {
			case ahead <- one:
				wg.Go(func() { one <- s.answer(ctx, want) })
			case <-ctx.Done():
				return
			}
		}
	})
	return WriteFrames(w, func(yield func(Frame, error) bool) {
		for one := range ahead {
			a := <-one
			if !yield(a.Frame, a.err) || a.err != nil {
				return
			}
		}
		if err := ctx.Err(); err != nil {
			yield(Frame{}, err)
		}
	})
}

// answer is a frame to be sent, or the error instead of it.
type answer struct {
	Frame
	err error
}

func (s *Store) answer(ctx context.Context, want Want) answer {
	f, err := s.frame(ctx, want.ID)
	if err == nil && f.Stored != nil && len(want.Bases) > 0 {
		if d, derr := s.delta(want, f.Stored); derr != nil {
			s.log.Debug("object sent whole", "object", want.ID.String(), "error", derr)
		} else if d != nil {
			f.Stored = d
		}
	}
	return answer{f, err}
}

// delta returns the delta of an object, or nil if the stored object is as good.
func (s *Store) delta(want Want, whole []byte) ([]byte, error) {
	c := deltaCodecs.Get().(*deltaCodec)
	defer deltaCodecs.Put(c)
	if err := c.fill(s, want.Bases[:min(len(want.Bases), maxBases)]); err != nil {
		return nil, err
	}
	open, by, err := s.keys.unseal(whole, nil)
	if err != nil {
		return nil, err
	}
	plain, info, err := s.packs.codec.decode(open, nil)
	if err != nil {
		return nil, err
	}
	d, err := c.encode(plain, info.naming, len(open))
	if d != nil && by != nil { // the asking node may have no right to read it
		d = by.seal(nil, d)
	}
	return d, err
}

// errBase means that the bases of a delta are no longer in the store.
var errBase = errors.New("cannot read the object that a delta is based on")

// putDelta decodes a delta and stores the object. It returns a *CorruptError if the result does not match id, and
// errBase if a base is unreadable here.
func (s *Store) putDelta(id ID, stored []byte, bases []ID) error {
	c := deltaCodecs.Get().(*deltaCodec)
	defer deltaCodecs.Put(c)
	if err := c.fill(s, bases); err != nil {
		return fmt.Errorf("%w: %w", errBase, err)
	}
	var plain []byte
	var info storedInfo
	open, by, err := s.keys.unseal(stored, nil)
	if err == nil {
		plain, info, err = c.decode(open)
	}
	if err == nil {
		err = s.keys.verifySealed(by, id, plain, info.naming)
	}
	if errors.Is(err, ErrNoKey) {
		return fmt.Errorf("put object %s: %w", id, err)
	} else if err != nil {
		return &CorruptError{ID: id, Reason: err.Error()}
	}
	_, err = s.packs.putSealed(id, plain, info.naming, by)
	return err
}

// here returns up to maxBases of the ids that the store has, and protects them from Collect.
func (s *Store) here(ids []ID) []ID {
	var out []ID
	for _, id := range ids {
		if len(out) < maxBases && !slices.Contains(out, id) && s.packs.touch(id) {
			out = append(out, id)
		}
	}
	return out
}
