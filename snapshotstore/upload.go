package snapshotstore

import (
	"context"
	"fmt"
	"io"
	"runtime"

	"github.com/isonomia-mesh/isonomia/internal/upload"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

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
	var info TreeInfo
	_, err := upload.Package(ctx, func(ctx context.Context, emit tree.Emit) (_ ID, err error) {
		info, err = scanPackage(ctx, dir, directory.ScanOptions{Limits: tree.PackageLimits}, runtime.GOMAXPROCS(0), emit)
		return info.Root, err
	}, remote, progress)
	if err != nil {
		return TreeInfo{}, fmt.Errorf("upload %q: %w", dir, err)
	}
	return info, nil
}
