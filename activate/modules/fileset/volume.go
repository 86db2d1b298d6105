package fileset

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/firststart"
	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/activate/image/listing"
	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// VolumeType is the name of the module for shared volumes in models.
const VolumeType = types.Volume

// factUninitializedVolume marks the snapshot of an empty volume on which no program has started yet.
const factUninitializedVolume = "new"

// Volume is the module for shared volumes: directories that containers and images mount. The owners and modes of the files belong to those programs,
// so only the agent may enter the parent directory.
type Volume struct{ registry.Directory }

var _ interface {
	activate.Stateful
	activate.FileState
	activate.Lister
	activate.ShellProvider
} = (*Volume)(nil)

// NewVolume makes the module. Its records are in dir.
func NewVolume(dir string) *Volume { return &Volume{New(dir).Directory} }

func volumeOf(in activate.Instance) firststart.Volume {
	return firststart.Volume{In: volumes.StateDir(in.StateDir)}
}

// Prepare does nothing, because a shared volume has no preconditions to check.
func (*Volume) Prepare(context.Context, activate.Instance) error { return nil }

// Create makes the volume, with the files of its package.
func (m *Volume) Create(_ context.Context, in activate.Instance) error {
	if there, err := m.Present(in); err != nil || there {
		return err
	}
	owner, err := statedir.OwnerOf(in.Spec)
	note := firststart.Note{Package: in.Package, Owner: owner}
	if err != nil {
		return err
	}
	if err := forgetListing(in); err != nil {
		return err
	}
	if err := volumeOf(in).Write(note); err != nil {
		return err
	}
	return m.Make(in, false, func(dir string) error { return cmp.Or(os.Mkdir(dir, 0o700), note.Fill(dir)) })
}

// Start lets programs mount the volume. If no program has become ready on it yet and its package has changed, it is filled again.
func (m *Volume) Start(ctx context.Context, in activate.Instance) error {
	if in.HostPath != "" {
		return m.startHostPath(ctx, in)
	}
	if err := m.Create(ctx, in); err != nil {
		return err
	}
	note, err := volumeOf(in).Note()
	if note != nil && filepath.Base(note.Package) != filepath.Base(in.Package) {
		note.Package = in.Package
		err = volumeOf(in).Reset(*note)
	}
	if err := cmp.Or(err, os.Chmod(in.StateDir, 0o700)); err != nil {
		return err
	}
	return m.Open(in)
}

// Dump returns the volume's directory, but never with the files of an unfinished first start.
func (m *Volume) Dump(ctx context.Context, in activate.Instance, _ string, final bool) (activate.Payload, error) {
	return statedir.Dump(ctx, m, in, final)
}

// Locate implements statedir.Locator.
func (m *Volume) Locate(ctx context.Context, in activate.Instance, final bool) (activate.Payload, statedir.Describe, error) {
	if in.HostPath != "" {
		return m.locateHostPath(ctx, in, final)
	}
	note, err := volumeOf(in).Note()
	switch {
	case note == nil || !note.HasWriters():
	case !final:
		err = fmt.Errorf("%w: the volume is still being initialized by the first start of a service; try again when that service is ready", activate.ErrBusy)
	default:
		if _, err = m.Source(in, final); err == nil {
			note.Package = "" // the package may be gone; Start fills the volume again
			err = volumeOf(in).Reset(*note)
		}
	}
	if err != nil {
		return activate.Payload{}, nil, fmt.Errorf("dump %q: %w", in.Service, err)
	}
	p, _, err := (&Module{m.Directory}).Locate(ctx, in, final)
	return p, func(s *statedir.Survey) (map[string]string, []string) {
		facts, left := describe(s)
		if note != nil && s.Files == 0 {
			facts[factUninitializedVolume] = "yes"
		}
		return facts, left
	}, err
}

// Load puts the payload's directory in the place of the volume, with its owners and modes.
func (m *Volume) Load(_ context.Context, in activate.Instance, p activate.Payload) error {
	if in.HostPath != "" {
		return fmt.Errorf("the host path %s can only be restored in place", in.HostPath)
	}
	owner, err := statedir.OwnerOf(in.Spec)
	if err != nil {
		return err
	}
	v := volumeOf(in)
	err = m.Directory.Load(in, counted(p), false, func(dir string) error {
		err := statedir.Take(p.Dir, dir)
		if err == nil && !p.Ownership {
			err = statedir.Adopt(dir, owner)
		}
		if err != nil {
			return err
		}
		if err := statedir.SetMarks(dir, p.Facts); err != nil {
			return err
		}
		if err := forgetListing(in); err != nil {
			return err
		}
		return v.Forget()
	}, count)
	if err != nil {
		return err
	}
	if entries, err := os.ReadDir(v.Dir()); err != nil || len(entries) > 0 || p.Facts[factUninitializedVolume] == "" {
		return err
	}
	return v.Write(firststart.Note{Owner: owner})
}

// Verify counts the volume's files again, and compares the result with the payload's facts.
func (m *Volume) Verify(ctx context.Context, in activate.Instance, p activate.Payload) error {
	return (&Module{m.Directory}).Verify(ctx, in, p)
}

// Delete removes the volume and its first-start marker, if the volume was marked as garbage. Of a host path it removes only the records.
func (m *Volume) Delete(ctx context.Context, in activate.Instance) error {
	if err := forgetListing(in); err != nil {
		return err
	}
	if err := hostpath.Identity(in.StateDir).Forget(); err != nil {
		return err
	}
	if err := m.Directory.Delete(ctx, in); err != nil {
		return err
	}
	return volumeOf(in).Forget()
}

// forgetListing removes the node's record of the project's files in the volume, which describes only the directory that is being replaced.
func forgetListing(in activate.Instance) error {
	return listing.Record(in.StateDir).Forget()
}

// Shell always fails, because the owners of a volume's files are meaningful only inside a service that mounts it.
func (*Volume) Shell(in activate.Instance) (runner.Command, error) {
	return runner.Command{}, fmt.Errorf("%s is a volume: run the command in a service that mounts it", in.Service)
}
