package snapshotstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const (
	fetchBatch    = 128              // objects in one request
	fetchBytes    = 8 << 20          // plain bytes in one request, about
	fetchWidth    = 4                // sources that are asked from the start
	hedgeStretch  = 8                // the longest pause between hedges, in units of hedgeAfter
	fetchFailures = 3                // failed requests in a row before a source is dropped
	frameTimeout  = 30 * time.Second // without a byte before a source is dropped
	hedgeAfter    = 2 * time.Second  // before other sources are asked for the same objects
)

// ErrStalled means that a source sent nothing for 30 seconds.
var ErrStalled = errors.New("sends nothing")

// errLying means that a source sent objects that do not match their IDs or the request.
var errLying = errors.New("the source sends wrong objects, or objects that were not requested")

// Source provides objects. It is usually another node.
type Source interface {
	// String names the source in errors.
	String() string
	// Objects requests objects and returns a stream of frames, in any order. Each frame holds an object or marks it as
	// missing. Reading must fail when ctx ends.
	Objects(ctx context.Context, ids []ID) (io.ReadCloser, error)
}

// FetchOptions configure Fetch.
type FetchOptions struct {
	// Name identifies the state that the snapshot belongs to, as in StateOptions. The last snapshot stored or fetched
	// under that name since Open is preferred to Older as the base for deltas.
	Name string
	// Older lists roots of similar trees, the best first. The first one in this store is the base against which a
	// DeltaSource sends deltas.
	Older []ID
	// Progress is called now and then with the plain bytes of the tree's files that are here, and their total. That is 0
	// until it is known. Optional.
	Progress func(done, total int64)
	// Patient is for sources that have timeouts of their own and share one line. A silent one is not dropped, and no
	// other is asked for the same objects meanwhile.
	Patient bool
	// Authenticated is for sources that prove their objects unchanged since they were verified. Their chunks are
	// verified only when they are read, as all objects are.
	Authenticated bool
	// Outline fetches only the lists and directories, for Streaming.
	Outline bool
}

// Fetch copies a whole tree into the store. It asks the first few sources in parallel, and further ones only if those
// are slow or lack something. It verifies every object. If Fetch returns nil, the tree is complete and on disk.
//
// Fetch drops a source that sends wrong data, is silent for 30 seconds, or fails three times in a row. After two
// seconds without an answer, it asks other sources for the same objects. Received objects are kept, so that another
// Fetch can resume.
//
// The error joins a *SourceError for each source that was dropped and, if no source has them, a *MissingError for one
// of the objects. A source is dropped with ErrNoKey if this store has no key for its objects.
func (s *Store) Fetch(ctx context.Context, root ID, sources []Source, opts FetchOptions) error {
	o, err := s.packs.begin()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	f := &fetch{s: s, root: root, progress: opts.Progress, authenticated: opts.Authenticated,
		walk: s.walk(tree.AnyRoot(root)), wanted: map[ID]*wanted{},
		results: make(chan fetchResult, len(sources)), width: min(fetchWidth, len(sources))}
	f.hedges = wait.Backoff{First: s.opts.hedgeAfter, Most: hedgeStretch * s.opts.hedgeAfter}
	if opts.Outline {
		f.walk.elsewhere = acceptEveryChunk
	}
	f.walk.near = newNearby(s, root, append(s.latest.of(opts.Name), opts.Older...))
	var wg sync.WaitGroup
	for i, src := range sources {
		p := &peer{src: src, bit: i, patient: opts.Patient, batches: make(chan []Want, 1)}
		p.deltas, _ = src.(DeltaSource)
		f.peers = append(f.peers, p)
		wg.Go(func() {
			for wants := range p.batches {
				f.results <- p.request(ctx, s, wants)
			}
		})
	}
	err = f.run(ctx)
	cancel()
	for _, p := range f.peers {
		close(p.batches)
	}
	wg.Wait()
	if err = o.end(err); err != nil {
		return fmt.Errorf("fetch tree %s: %w", root, err)
	}
	s.latest.set(opts.Name, root)
	return nil
}

// fetch is the state of one Fetch, owned by the goroutine in run.
type fetch struct {
	s       *Store
	walk    *walker
	peers   []*peer
	width   int            // only so many of them are asked
	queue   []ID           // to be asked for
	wanted  map[ID]*wanted // not in the store yet
	busy    int            // peers with a request
	results chan fetchResult
	dropped []error

	hedges    wait.Backoff // between two hedges
	nextHedge time.Time

	authenticated bool
	root          ID
	total         uint64
	progress      func(done, total int64)
}

// wanted is an object that is not in the store yet.
type wanted struct {
	refs  []tree.Child // all references to it that were met so far
	tried map[int]bool // peers that do not have it
}

// peer is a source and its request. The goroutine of the source uses only batches, deltas, patient and trusted.
type peer struct {
	src      Source
	deltas   DeltaSource // nil if the source can not send deltas
	bit      int
	patient  bool
	trusted  map[ID]bool // the objects of the request that need no verifying
	batches  chan []Want
	asked    []ID // nil if it is idle
	since    time.Time
	hedged   bool // its requested objects were queued again for other peers
	gone     bool
	failures int
}

// fetchResult is the outcome of one request.
type fetchResult struct {
	peer       *peer
	open       map[ID][]ID // not answered yet, with the bases of each
	got        []ID
	missing    []ID
	unanswered []ID
	spoiled    []ID  // deltas whose bases are not here any more
	err        error // of the source
	local      error // of this store: it ends the Fetch
}

func (f *fetch) run(ctx context.Context) error {
	tick := time.NewTicker(f.s.opts.hedgeAfter / 2)
	defer tick.Stop()
	for {
		if err := f.fill(ctx); err != nil {
			return err
		}
		f.assign()
		f.report()
		for f.busy == 0 && len(f.wanted) > 0 && f.width < len(f.peers) {
			f.width++
			f.assign()
		}
		if f.busy == 0 || len(f.wanted) == 0 {
			return f.verdict()
		}
		select {
		case r := <-f.results:
			if err := f.take(r); err != nil {
				return err
			}
		case <-tick.C:
			f.sweep()
			f.hedge()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (f *fetch) report() {
	if f.progress == nil {
		return
	}
	if f.total == 0 {
		info, _ := f.s.Info(f.root) // the root may not be here yet
		f.total = info.Bytes
	}
	f.progress(int64(min(f.walk.found, f.total)), int64(f.total))
}

// sweep takes note of what the requests under way have brought so far. On a slow line they last long.
func (f *fetch) sweep() {
	for _, p := range f.peers {
		for _, id := range p.asked {
			if f.s.packs.touch(id) {
				f.arrived(id)
			}
		}
	}
}

// arrived lets the walk continue below an object that was stored.
func (f *fetch) arrived(id ID) {
	w := f.wanted[id]
	if w == nil {
		return
	}
	delete(f.wanted, id)
	for _, ref := range w.refs {
		if ref.Kind == tree.Chunk { // it counts at once; the walk may rest for long
			if here, _ := f.walk.visit(ref); here {
				continue
			}
		}
		f.walk.stack = append(f.walk.stack, ref)
	}
}

// hedge queues the objects that slow peers have not sent yet, so that other peers are asked too. It backs off: if
// many peers are slow, more requests make them slower.
func (f *fetch) hedge() {
	if time.Now().Before(f.nextHedge) {
		return
	}
	for _, p := range f.peers {
		if p.asked == nil || p.hedged || p.patient || time.Since(p.since) < f.s.opts.hedgeAfter {
			continue
		}
		p.hedged = true
		late := f.s.Absent(p.asked)
		slices.Reverse(late) // the two sources meet in the middle, and little comes twice
		f.queue = append(f.queue, late...)
	}
	slow := slices.ContainsFunc(f.peers, func(p *peer) bool { return p.asked != nil && p.hedged })
	if slow {
		f.width = min(f.width+1, len(f.peers))
		f.nextHedge = time.Now().Add(f.hedges.Next())
	}
}

// fill continues the walk until the queue is long enough for all peers.
func (f *fetch) fill(ctx context.Context) error {
	for len(f.queue) < 2*fetchBatch*len(f.peers)+1 {
		wants, err := f.walk.next(ctx, fetchBatch)
		if err != nil || len(wants) == 0 {
			return err
		}
		for _, x := range wants {
			w := f.wanted[x.ID]
			if w == nil {
				w = &wanted{tried: map[int]bool{}}
				f.wanted[x.ID] = w
				f.queue = append(f.queue, x.ID)
			}
			w.refs = append(w.refs, x)
		}
	}
	return nil
}

// assign gives work to the idle peers.
func (f *fetch) assign() {
	for _, p := range f.peers[:f.width] {
		if p.asked != nil || p.gone {
			continue
		}
		if wants := f.batch(p); len(wants) > 0 {
			p.asked, p.since, p.hedged = idsOf(wants), time.Now(), false
			f.busy++
			p.batches <- wants
		}
	}
}

// batch takes objects from the queue that p may have.
func (f *fetch) batch(p *peer) []Want {
	var wants []Want
	var size uint64
	p.trusted = map[ID]bool{}
	f.queue = slices.DeleteFunc(f.queue, func(id ID) bool {
		w := f.wanted[id]
		if w == nil { // another peer has sent it
			return true
		}
		if len(wants) == fetchBatch || size >= fetchBytes || w.tried[p.bit] {
			return false
		}
		wants = append(wants, Want{id, f.s.here(f.walk.near.bases[id])})
		if c := w.refs[0]; c.Kind == tree.Chunk {
			size += c.Bytes
			p.trusted[id] = f.authenticated
		} else {
			size += tree.AvgChunk
		}
		return true
	})
	return wants
}

func idsOf(wants []Want) []ID {
	ids := make([]ID, len(wants))
	for i, w := range wants {
		ids[i] = w.ID
	}
	return ids
}

func (f *fetch) take(r fetchResult) error {
	hedged := r.peer.hedged
	r.peer.asked = nil
	f.busy--
	for _, id := range r.got {
		f.arrived(id)
	}
	for _, id := range r.missing {
		if w := f.wanted[id]; w != nil {
			w.tried[r.peer.bit] = true
		}
	}
	for _, id := range r.spoiled {
		delete(f.walk.near.bases, id)
	}
	f.queue = append(f.queue, r.spoiled...)
	if !hedged {
		f.queue = append(f.queue, r.missing...)
		f.queue = append(f.queue, r.unanswered...)
	}
	if r.local != nil {
		return r.local
	}
	f.judge(r)
	return nil
}

// judge drops the source of a result, or lets it continue.
func (f *fetch) judge(r fetchResult) {
	if len(r.got) > 0 || r.err == nil {
		r.peer.failures = 0
	}
	if r.err == nil {
		return
	}
	r.peer.failures++
	if errors.Is(r.err, errLying) || errors.Is(r.err, ErrStalled) || errors.Is(r.err, ErrNoKey) ||
		r.peer.failures >= fetchFailures {
		r.peer.gone = true
		f.dropped = append(f.dropped, &SourceError{r.peer.src.String(), r.err})
		f.s.log.Warn("fetching data from a source failed, so this transfer no longer uses that source", "source", r.peer.src.String(), "error", r.err)
	}
}

// verdict returns an error if objects are still wanted. It is called when no source is left to ask.
func (f *fetch) verdict() error {
	for id := range f.wanted {
		none := fmt.Errorf("no remaining source can supply %d objects: %w", len(f.wanted), &MissingError{id})
		return errors.Join(append(f.dropped, none)...)
	}
	return nil
}

// request asks the source for some objects and stores what comes.
func (p *peer) request(ctx context.Context, s *Store, wants []Want) fetchResult {
	res := fetchResult{peer: p, open: make(map[ID][]ID, len(wants))}
	for _, w := range wants {
		res.open[w.ID] = w.Bases
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(s.opts.frameTimeout, func() {
		if !p.patient {
			cancel(ErrStalled)
		}
	})
	defer stall.Stop()
	res.err = p.readFrames(ctx, s, wants, &res, func() { stall.Reset(s.opts.frameTimeout) })
	if cause := context.Cause(ctx); res.err != nil && cause != nil {
		res.err = cause
	}
	for _, w := range wants {
		if _, ok := res.open[w.ID]; ok {
			res.unanswered = append(res.unanswered, w.ID)
		}
	}
	if res.err == nil && len(res.unanswered) > 0 {
		res.err = fmt.Errorf("%w: no answer for %d objects", errLying, len(res.unanswered))
	}
	return res
}

// ask sends a request. It asks for deltas if there are bases and the source can send deltas.
func (p *peer) ask(ctx context.Context, wants []Want) (io.ReadCloser, error) {
	based := slices.ContainsFunc(wants, func(w Want) bool { return len(w.Bases) > 0 })
	if p.deltas != nil && based {
		return p.deltas.Deltas(ctx, wants)
	}
	return p.src.Objects(ctx, idsOf(wants))
}

// readFrames reads the answer to a request into res. It calls alive whenever bytes arrive.
func (p *peer) readFrames(ctx context.Context, s *Store, wants []Want, res *fetchResult, alive func()) error {
	r, err := p.ask(ctx, wants)
	if err != nil {
		return err
	}
	defer r.Close()
	stop := context.AfterFunc(ctx, func() { r.Close() }) // some streams do not end with ctx
	defer stop()
	for fr, err := range ReadFrames(io.TeeReader(r, onWrite(alive))) {
		if err != nil {
			return err
		}
		bases, asked := res.open[fr.ID]
		if !asked {
			return fmt.Errorf("%w: object %s", errLying, fr.ID)
		}
		if err := res.take(s, fr, bases); err != nil {
			return err
		}
		delete(res.open, fr.ID)
	}
	return nil
}

// onWrite is a writer that only reports that it was written to.
type onWrite func()

func (f onWrite) Write(b []byte) (int, error) {
	f()
	return len(b), nil
}

// take stores the object of a frame and records the outcome.
func (res *fetchResult) take(s *Store, fr Frame, bases []ID) (err error) {
	switch {
	case fr.Stored == nil:
		res.missing = append(res.missing, fr.ID)
		return nil
	case isDelta(fr.Stored):
		err = s.putDelta(fr.ID, fr.Stored, bases)
	case res.peer.trusted[fr.ID]:
		_, err = s.packs.append(fr.ID, fr.Stored)
	default:
		err = s.PutRaw(fr.ID, fr.Stored)
	}
	var corrupt *CorruptError
	switch {
	case err == nil:
		res.got = append(res.got, fr.ID)
		return nil
	case errors.Is(err, errBase):
		res.spoiled = append(res.spoiled, fr.ID)
		return nil
	case errors.As(err, &corrupt):
		return fmt.Errorf("%w: %w", errLying, err)
	case !errors.Is(err, ErrNoKey): // a source with other keys must not end the Fetch of a package
		res.local = err
	}
	return err
}
