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

// ErrNoDeltas is a source that can not send deltas, because its program is older.
var ErrNoDeltas = errors.New("can not send deltas")

// ErrWants is a request that can not be read.
var ErrWants = errors.New("bad request for objects")

// Want asks for an object. The answer may be a delta: the difference from the first 1 MiB of the plain bytes of all
// Bases.
type Want struct {
	ID    ID
	Bases []ID // at most 16 objects that the receiver has and the object may resemble
}

// DeltaSource is a Source that can send deltas.
type DeltaSource interface {
	Source
	// Deltas is Objects, but may send a delta of an object that has bases. After ErrNoDeltas, Objects is used.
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

// deltaCodecs spare the tables of a new codec for each object.
var deltaCodecs = sync.Pool{New: func() any { return &deltaCodec{} }}

// encode returns the delta of an object as a stored object. It returns nil if that saves less than an eighth of whole,
// the length of the object as it is stored.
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
		err = fmt.Errorf("%d bytes where %d were announced", len(plain), info.plain)
	}
	return plain, info, err
}

// isDelta reports whether stored can be read only with the object's bases.
func isDelta(stored []byte) bool { return len(stored) > 0 && stored[0]&15 == codecDelta }

// fill makes the dictionary.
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

// SendDeltas writes a stream as SendObjects does, but with deltas of objects whose bases are all here. Several workers
// make the next frames while one is written.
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

// errBase is a delta whose bases are not here any more.
var errBase = errors.New("base of a delta")

// putDelta stores the object of a delta. If the object is not what id names, the error is a *CorruptError, or errBase
// if the sender is not to blame.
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

// here returns those of ids that the store has, at most maxBases, and makes Collect spare them.
func (s *Store) here(ids []ID) []ID {
	var out []ID
	for _, id := range ids {
		if len(out) < maxBases && !slices.Contains(out, id) && s.packs.touch(id) {
			out = append(out, id)
		}
	}
	return out
}
