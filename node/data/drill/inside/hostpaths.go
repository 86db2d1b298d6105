package inside

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
)

// mountHostPath covers a host path in the sandbox with its restored volume, so that containers get the backup's files and not this machine's.
func (c *sandboxDrill) mountHostPath(ctx context.Context, m drill.Member) error {
	if m.Spec.Spec.HostPath == "" {
		return nil
	}
	r, in := c.instanceOf(m)
	t, err := c.agent.Target(r.InstanceSpec, in)
	if err != nil {
		return err
	}
	facts, err := c.node.States.Facts(ctx, t.Stage, m.Snapshot)
	if err != nil || facts[hostpath.FactSpecialFile] != "" {
		return err
	}
	from, at := statedir.Place(in.StateDir).Live(), hostpath.Resolve(r.Spec.HostPath)
	if isFile := facts["file"] != ""; isFile {
		from = filepath.Join(from, filepath.Base(facts["file"]))
		if err = os.MkdirAll(filepath.Dir(at), 0o755); err == nil {
			_ = unix.Mknod(at, unix.S_IFREG, 0) // the file may be there already, and the mount reports any other cause
		}
	} else {
		err = os.MkdirAll(at, 0o755)
	}
	if err == nil {
		err = unix.Mount(from, at, "", unix.MS_BIND, "")
	}
	if err == nil && m.Snapshot.ID == "" {
		err = c.createMountedDirs(r.Service, from)
	}
	if err != nil {
		return fmt.Errorf("show the restored files at %s: %w", at, err)
	}
	return nil
}

// createMountedDirs creates the directories that containers mount from a host path that starts empty, because the backup has no snapshot of it.
func (c *sandboxDrill) createMountedDirs(volume, dir string) error {
	for _, r := range c.state.Instances.Refs("") {
		for _, b := range query.HostPathMounts(c.state, r.InstanceSpec) {
			if b.Shared != volume {
				continue
			}
			if err := os.MkdirAll(filepath.Join(dir, b.Subpath), 0o777); err != nil {
				return err
			}
			if err := os.Chmod(filepath.Join(dir, b.Subpath), 0o777); err != nil {
				return err
			}
		}
	}
	return nil
}
