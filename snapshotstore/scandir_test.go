package snapshotstore

import (
	"context"
	"runtime"

	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// scanDir converts a directory to the objects of a package, with the default limits.
func scanDir(ctx context.Context, dir string, emit tree.Emit) (TreeInfo, error) {
	return scanPackage(ctx, dir, directory.ScanOptions{Limits: tree.PackageLimits}, runtime.GOMAXPROCS(0), emit)
}
