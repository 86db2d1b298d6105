package hostpath

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/rights"
)

// ErrMissing is wrapped by the error for a host path that is missing.
var ErrMissing = errors.New("does not exist")

// IsAbsent reports whether an error of Open means that the path does not exist.
func IsAbsent(err error) bool { return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) }

// CheckData returns the kind of file at a host path, or why the path does not hold its volume's data at the moment.
func CheckData(ctx context.Context, in activate.Instance) (kind uint32, _ error) {
	if rights.IsWithin(statedir.RealPath(in.StateDir), Resolve(in.HostPath)) { // a snapshot would have itself, the cluster's keys and other systems' data
		return 0, fmt.Errorf("%s contains this node's data directory: mount a smaller path, or deploy with x-isonomia: {host_paths: {%[1]s: skip}}", in.HostPath)
	}
	if err := CheckDisk(ctx, in); err != nil {
		return 0, err
	}
	fd, err := Open(in.HostPath)
	switch {
	case IsAbsent(err):
		return 0, fmt.Errorf("%s %w: mount its disk, or restore the data with isonomia restore %[1]s", in.HostPath, ErrMissing)
	case errors.Is(err, unix.ELOOP):
		return 0, fmt.Errorf("%s contains a symbolic link, which no snapshot follows: mount the path that realpath prints", in.HostPath)
	case err != nil:
		return 0, &os.PathError{Op: "open", Path: in.HostPath, Err: err}
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return 0, err
	}
	kind = st.Mode & unix.S_IFMT
	return kind, Identity(in.StateDir).CheckKind(in.HostPath, kind == unix.S_IFDIR)
}

// CheckDisk returns an error if the host path's disk seems to be unmounted. The first check on a node records the path's file systems.
func CheckDisk(ctx context.Context, in activate.Instance) error {
	const (
		ifEmpty    = "mount its disk, or restore the data with isonomia restore %[2]s; if the path is as it should be, run isonomia snapshot --new-disk %[2]s"
		ifNotEmpty = "mount its former disk; if the files that are there now are the data, run isonomia snapshot --new-disk %[2]s"
	)
	disks := Identity(in.StateDir)
	if in.HadFiles && !disks.IsRecorded() && !HasFiles(ctx, in.HostPath) { // the last snapshot is from another node, or from before gc
		return fmt.Errorf("%s has no files, but its last snapshot has some: "+ifEmpty, in.HostPath, in.HostPath)
	}
	switch err := disks.Check(in.HostPath); {
	case !errors.As(err, new(*OtherFileSystemError)):
		return err
	case HasFiles(ctx, in.HostPath):
		return fmt.Errorf("%w: "+ifNotEmpty, err, in.HostPath)
	default:
		return fmt.Errorf("%w: "+ifEmpty, err, in.HostPath)
	}
}
