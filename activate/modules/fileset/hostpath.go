package fileset

import (
	"context"
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
)

// A volume with a host path keeps an empty directory where other volumes have their files. Start, Stop and Delete work on that directory, so they
// cannot touch the host path. Only snapshots and restores do.

// startHostPath starts the volume even if its path is missing, because its containers create the path or report that themselves.
func (m *Volume) startHostPath(ctx context.Context, in activate.Instance) error {
	if there, err := m.Present(in); err != nil {
		return err
	} else if !there {
		if err := m.Make(in, false, func(dir string) error { return os.Mkdir(dir, 0o700) }); err != nil {
			return err
		}
	}
	_ = hostpath.CheckDisk(ctx, in) // a snapshot reports the error
	return m.Open(in)
}

// locateHostPath implements statedir.Locator for a host path.
func (m *Volume) locateHostPath(ctx context.Context, in activate.Instance, final bool) (activate.Payload, statedir.Describe, error) {
	kind, err := hostpath.CheckData(ctx, in)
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

func isSpecialFile(mode uint32) bool {
	return mode&unix.S_IFMT != unix.S_IFDIR && mode&unix.S_IFMT != unix.S_IFREG
}

// Missing returns the path of the volume's files if it has neither a directory nor a regular file, or "".
func (m *Volume) Missing(in activate.Instance) (string, error) {
	if in.HostPath == "" {
		return m.Directory.Missing(in)
	}
	fd, err := hostpath.Open(in.HostPath)
	if hostpath.IsAbsent(err) {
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
