package fileset

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/rights"
)

// A volume with a host path keeps an empty directory where other volumes have their files. Start, Stop and Delete work on that directory, so they
// cannot touch the host path. Only snapshots and restores do.

// ErrNoHostPath is wrapped by the error for a host path that is missing.
var ErrNoHostPath = errors.New("does not exist")

// startHostPath starts the volume even if its path is missing, because its containers create the path or report that themselves.
func (m *Volume) startHostPath(ctx context.Context, in activate.Instance) error {
	if there, err := m.Present(in); err != nil {
		return err
	} else if !there {
		if err := m.Make(in, false, func(dir string) error { return os.Mkdir(dir, 0o700) }); err != nil {
			return err
		}
	}
	_ = CheckDisk(ctx, in) // a snapshot reports the error
	return m.Open(in)
}

// locateHostPath implements statedir.Locator for a host path.
func (m *Volume) locateHostPath(ctx context.Context, in activate.Instance, final bool) (activate.Payload, statedir.Describe, error) {
	kind, err := CheckHostPath(ctx, in)
	if err != nil {
		return activate.Payload{}, nil, err
	}
	if isSpecialFile(kind) && !in.HadFiles { // a Compose file does not tell that a path is a socket
		empty, err := m.Source(in, final)
		return activate.Payload{Dir: empty, Live: !final}, func(s *statedir.Survey) (map[string]string, []string) {
			facts := totals(s)
			facts[hostpath.FactSpecialFile] = "yes"
			return facts, nil
		}, err
	}
	p := hostPathPayload(in)
	p.Live = !final
	return p, describe, nil
}

func hostPathPayload(in activate.Instance) activate.Payload {
	return activate.Payload{Dir: hostpath.Resolve(in.HostPath), HostPath: true, Ownership: true}
}

// CheckHostPath returns the kind of file at a host path, or why the path does not hold its volume's data at the moment.
func CheckHostPath(ctx context.Context, in activate.Instance) (kind uint32, _ error) {
	if rights.IsWithin(statedir.RealPath(in.StateDir), hostpath.Resolve(in.HostPath)) { // a snapshot would have itself, the cluster's keys and other systems' data
		return 0, fmt.Errorf("%s contains this node's data directory: mount a smaller path, or deploy with x-isonomia: {host_paths: {%[1]s: skip}}", in.HostPath)
	}
	if err := CheckDisk(ctx, in); err != nil {
		return 0, err
	}
	fd, err := hostpath.Open(in.HostPath)
	switch {
	case isAbsent(err):
		return 0, fmt.Errorf("%s %w: mount its disk, or restore the data with isonomia restore %[1]s", in.HostPath, ErrNoHostPath)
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
	return kind, hostpath.Identity(in.StateDir).CheckKind(in.HostPath, kind == unix.S_IFDIR)
}

// CheckDisk returns an error if the host path's disk seems to be unmounted. The first check on a node records the path's file systems.
func CheckDisk(ctx context.Context, in activate.Instance) error {
	const (
		ifEmpty    = "mount its disk, or restore the data with isonomia restore %[2]s; if the path is as it should be, run isonomia snapshot --new-disk %[2]s"
		ifNotEmpty = "mount its former disk; if the files that are there now are the data, run isonomia snapshot --new-disk %[2]s"
	)
	disks := hostpath.Identity(in.StateDir)
	if in.HadFiles && !disks.IsRecorded() && !hostpath.HasFiles(ctx, in.HostPath) { // the last snapshot is from another node, or from before gc
		return fmt.Errorf("%s has no files, but its last snapshot has some: "+ifEmpty, in.HostPath, in.HostPath)
	}
	switch err := disks.Check(in.HostPath); {
	case !errors.As(err, new(*hostpath.OtherFileSystemError)):
		return err
	case hostpath.HasFiles(ctx, in.HostPath):
		return fmt.Errorf("%w: "+ifNotEmpty, err, in.HostPath)
	default:
		return fmt.Errorf("%w: "+ifEmpty, err, in.HostPath)
	}
}

func isSpecialFile(mode uint32) bool {
	return mode&unix.S_IFMT != unix.S_IFDIR && mode&unix.S_IFMT != unix.S_IFREG
}

func isAbsent(err error) bool { return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) }

// Missing returns the path of the volume's files if it has neither a directory nor a regular file, or "".
func (m *Volume) Missing(in activate.Instance) (string, error) {
	if in.HostPath == "" {
		return m.Directory.Missing(in)
	}
	fd, err := hostpath.Open(in.HostPath)
	if isAbsent(err) {
		return in.HostPath, nil
	} else if err != nil {
		return "", err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || !isSpecialFile(st.Mode) {
		return "", err
	}
	return in.HostPath, nil
}

// Raw returns the files of a stopped volume. For a host path, they may be on any file system.
func (m *Volume) Raw(in activate.Instance) (activate.Payload, error) {
	if in.HostPath == "" {
		return m.Directory.Raw(in)
	}
	if missing, err := m.Missing(in); err != nil || missing != "" {
		return activate.Payload{}, errors.Join(err, os.ErrNotExist)
	}
	return hostPathPayload(in), nil
}
