package fileset

import (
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

// startHostPath starts the volume even if its path is missing, because its containers create the path or report that themselves.
func (m *Volume) startHostPath(in activate.Instance) error {
	if there, err := m.Present(in); err != nil {
		return err
	} else if !there {
		if err := m.Make(in, false, func(dir string) error { return os.Mkdir(dir, 0o700) }); err != nil {
			return err
		}
	}
	_ = hostpath.Identity(in.StateDir).Check(in.HostPath) // the first check records the file systems, and a snapshot reports any error
	return m.Open(in)
}

// locateHostPath implements statedir.Locator for a host path.
func locateHostPath(in activate.Instance, final bool) (activate.Payload, statedir.Describe, error) {
	if err := CheckHostPath(in); err != nil {
		return activate.Payload{}, nil, err
	}
	p := hostPathPayload(in)
	p.Live = !final
	return p, describe, nil
}

func hostPathPayload(in activate.Instance) activate.Payload {
	return activate.Payload{Dir: hostpath.Resolve(in.HostPath), HostPath: true, Ownership: true}
}

// CheckHostPath returns why a host path does not hold its volume's data at the moment.
func CheckHostPath(in activate.Instance) error {
	if rights.IsWithin(statedir.RealPath(in.StateDir), hostpath.Resolve(in.HostPath)) { // a snapshot would have itself, the cluster's keys and other systems' data
		return fmt.Errorf("%s contains this node's data directory: mount a smaller path, or deploy with x-isonomia: {host_paths: {%[1]s: skip}}", in.HostPath)
	}
	var moved *hostpath.OtherFileSystemError
	if err := hostpath.Identity(in.StateDir).Check(in.HostPath); errors.As(err, &moved) {
		return fmt.Errorf("%w: mount its disk again, or restore the data with isonomia restore %[2]s; if you have moved the data to this disk, run isonomia snapshot --new-disk %[2]s", err, in.Service)
	} else if err != nil {
		return err
	}
	fd, err := hostpath.Open(in.HostPath)
	switch {
	case isAbsent(err):
		return fmt.Errorf("%s does not exist: mount its disk, or restore the data with isonomia restore %s", in.HostPath, in.Service)
	case errors.Is(err, unix.ELOOP):
		return fmt.Errorf("%s contains a symbolic link, which no snapshot follows: mount the path that realpath prints", in.HostPath)
	case err != nil:
		return &os.PathError{Op: "open", Path: in.HostPath, Err: err}
	}
	return unix.Close(fd)
}

func isAbsent(err error) bool { return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) }

// Missing returns the path of the volume's files if it does not exist, or "".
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
	return "", unix.Close(fd)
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
