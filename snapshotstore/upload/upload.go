// Package upload turns files into a package and sends it to a node's snapshot store. It is the part of snapshotstore that a client needs, and works
// on any operating system.
package upload

import (
	"context"
	"io"
	"maps"
	"runtime"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const maxIDsPerQuery = 4096 // most object ids in one call of Remote.Absent

// Remote is the snapshot store of the node to which a package is uploaded; see snapshotstore.Remote.
type Remote interface {
	Absent(ctx context.Context, ids []tree.ID) ([]tree.ID, error)
	Send(ctx context.Context, frames io.Reader) error
}

// Scanner emits the objects of a package, and returns its ID.
type Scanner func(context.Context, tree.Emit) (tree.ID, error)

// Package uploads a package and returns its ID. A first scan computes the object IDs, and a second sends the objects that the remote lacks. If the
// two scans differ, the error is ErrChanged. progress counts objects, and may be nil.
func Package(ctx context.Context, scan Scanner, remote Remote, progress func(sent, total int)) (tree.ID, error) {
	var mu sync.Mutex
	ids := map[tree.ID]struct{}{}
	root, err := scan(ctx, func(plain []byte) (tree.ID, error) {
		id := tree.PlainName(plain)
		mu.Lock()
		defer mu.Unlock()
		ids[id] = struct{}{}
		return id, nil
	})
	if err != nil {
		return root, err
	}
	lacks, err := findMissingObjects(ctx, remote, ids)
	if err != nil {
		return root, err
	}
	if progress == nil {
		progress = func(int, int) {}
	}
	progress(0, len(lacks))
	if len(lacks) == 0 {
		return root, nil
	}
	s := &missingObjectSender{lacks: lacks, total: len(lacks), progress: progress}
	if s.encoder, err = NewEncoder(runtime.GOMAXPROCS(0)); err != nil {
		return root, err
	}
	var again tree.ID
	err = Stream(ctx, func(frames io.Reader) error { return remote.Send(ctx, frames) }, func(ctx context.Context, send Send) (err error) {
		s.send = send
		again, err = scan(ctx, s.sendIfMissing)
		return err
	})
	if err == nil && again != root {
		err = tree.At(".", ErrChanged)
	}
	return root, err
}

func findMissingObjects(ctx context.Context, remote Remote, ids map[tree.ID]struct{}) (map[tree.ID]struct{}, error) {
	lacks := map[tree.ID]struct{}{}
	all := slices.SortedFunc(maps.Keys(ids), tree.ID.Compare)
	for some := range slices.Chunk(all, maxIDsPerQuery) {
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

// missingObjectSender sends the objects that the remote lacks, each once.
type missingObjectSender struct {
	encoder  Encoder
	progress func(sent, total int)
	send     Send

	mu    sync.Mutex
	lacks map[tree.ID]struct{}
	total int
}

func (s *missingObjectSender) sendIfMissing(plain []byte) (tree.ID, error) {
	id := tree.PlainName(plain)
	s.mu.Lock()
	_, lacks := s.lacks[id]
	delete(s.lacks, id)
	s.mu.Unlock()
	if !lacks {
		return id, nil
	}
	if err := s.send(id, s.encoder.Encode(nil, plain, plainNaming)); err != nil {
		return id, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress(s.total-len(s.lacks), s.total)
	return id, nil
}
