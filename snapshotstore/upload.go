package snapshotstore

import (
	"context"
	"fmt"
	"io"
	"maps"
	"runtime"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const askAtOnce = 4096 // ids in one call of Remote.Absent

// Remote is a store on another machine that accepts a package: see Upload.
type Remote interface {
	// Absent returns those of at most 4,096 ids that the remote lacks.
	Absent(ctx context.Context, ids []ID) ([]ID, error)
	// Send carries a stream of frames to ReceiveObjects of the remote. It reads the stream to its end, or fails.
	Send(ctx context.Context, frames io.Reader) error
}

// Upload sends a directory to a remote store as a package. It needs no local store: a first scan computes the IDs, and
// a second sends the objects that the remote lacks. If the directory changes in between, the error is
// directory.ErrChanged.
//
// progress is called with the number of objects sent so far and the total to send. It may be nil.
func Upload(ctx context.Context, dir string, remote Remote, progress func(sent, total int)) (TreeInfo, error) {
	return UploadExcept(ctx, dir, nil, remote, progress)
}

// UploadExcept is Upload without the entries for which skip is true: see directory.ScanOptions.Skip.
func UploadExcept(ctx context.Context, dir string, skip func(rel string, isDir bool) bool, remote Remote, progress func(sent, total int)) (TreeInfo, error) {
	scan := func(ctx context.Context, emit tree.Emit) (TreeInfo, error) {
		return scanPackage(ctx, dir, directory.ScanOptions{Limits: tree.PackageLimits, Skip: skip}, runtime.GOMAXPROCS(0), emit)
	}
	var mu sync.Mutex
	ids := map[ID]struct{}{}
	info, err := scan(ctx, func(plain []byte) (ID, error) {
		id := tree.PlainName(plain)
		mu.Lock()
		defer mu.Unlock()
		ids[id] = struct{}{}
		return id, nil
	})
	if err != nil {
		return TreeInfo{}, err
	}
	lacks, err := askAbsent(ctx, remote, ids)
	if err != nil {
		return TreeInfo{}, fmt.Errorf("upload %q: %w", dir, err)
	}
	if progress == nil {
		progress = func(int, int) {}
	}
	progress(0, len(lacks))
	if len(lacks) == 0 {
		return info, nil
	}
	again, err := sendTree(ctx, scan, remote, lacks, progress)
	if err == nil && again.Root != info.Root {
		err = &EntryError{Path: ".", Err: directory.ErrChanged}
	}
	if err != nil {
		return TreeInfo{}, fmt.Errorf("upload %q: %w", dir, err)
	}
	return info, nil
}

func askAbsent(ctx context.Context, remote Remote, ids map[ID]struct{}) (map[ID]struct{}, error) {
	lacks := map[ID]struct{}{}
	all := slices.SortedFunc(maps.Keys(ids), ID.Compare)
	for some := range slices.Chunk(all, askAtOnce) {
		absent, err := remote.Absent(ctx, some)
		if err != nil {
			return nil, err
		}
		for _, id := range absent {
			lacks[id] = struct{}{}
		}
	}
	return lacks, nil
}

// sendTree scans the directory again and streams the objects that the remote lacks.
func sendTree(
	ctx context.Context, scan func(context.Context, tree.Emit) (TreeInfo, error), remote Remote, lacks map[ID]struct{}, progress func(int, int),
) (info TreeInfo, err error) {
	codec, err := newCodec(runtime.GOMAXPROCS(0))
	if err != nil {
		return TreeInfo{}, err
	}
	u := &upload{codec: codec, lacks: lacks, total: len(lacks), progress: progress}
	err = streamFrames(ctx, func(frames io.Reader) error { return remote.Send(ctx, frames) }, func(ctx context.Context, send func(Frame) error) (err error) {
		u.send = send
		info, err = scan(ctx, u.emit)
		return err
	})
	return info, err
}

// streamFrames runs scan, encodes the frames that it sends from any goroutine, and passes the stream to carry.
func streamFrames(ctx context.Context, carry func(frames io.Reader) error, scan func(ctx context.Context, send func(Frame) error) error) error {
	scanCtx, cancel := context.WithCancel(ctx) // carry must outlive the scan
	defer cancel()
	frames := make(chan Frame)
	r, w := io.Pipe()
	var scanErr error
	var wg sync.WaitGroup
	wg.Go(func() { // reads files
		scanErr = scan(scanCtx, func(f Frame) error {
			select {
			case frames <- f:
				return nil
			case <-scanCtx.Done():
				return scanCtx.Err()
			}
		})
		close(frames)
	})
	wg.Go(func() { // makes the stream
		err := WriteFrames(w, func(yield func(Frame, error) bool) {
			for f := range frames {
				if !yield(f, nil) {
					return
				}
			}
			if scanErr != nil {
				yield(Frame{}, scanErr)
			}
		})
		w.CloseWithError(err)
		cancel()
		for range frames { // lets the scan end
		}
	})
	err := carry(r)
	r.CloseWithError(io.ErrClosedPipe)
	wg.Wait()
	if scanErr != nil && err != nil {
		return fmt.Errorf("%w (scan: %w)", err, scanErr)
	}
	return err
}

// upload turns the objects that the remote lacks into frames, each once.
type upload struct {
	codec    *codec
	progress func(sent, total int)
	send     func(Frame) error

	mu    sync.Mutex
	lacks map[ID]struct{}
	total int
}

func (u *upload) emit(plain []byte) (ID, error) {
	id := tree.PlainName(plain)
	u.mu.Lock()
	_, lacks := u.lacks[id]
	delete(u.lacks, id)
	u.mu.Unlock()
	if !lacks {
		return id, nil
	}
	if err := u.send(Frame{id, u.codec.encode(nil, plain, PlainNaming)}); err != nil {
		return id, err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.progress(u.total-len(u.lacks), u.total)
	return id, nil
}
