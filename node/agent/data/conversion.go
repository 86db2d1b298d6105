package data

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// volumeCloseTimeout is how long the programs that use a volume may take to end, if their node was down when they were told to stop.
const volumeCloseTimeout = 30 * time.Second

// CheckConversion returns an error if Convert would fail. The source may still be in use.
func CheckConversion(ctx context.Context, from, to Target) error {
	dir, _, err := statedir.Place(from.Instance.StateDir).Find()
	if err != nil || dir == "" {
		return cmp.Or(err, fmt.Errorf("%s has none", from.Instance.StateDir))
	}
	if server, ok := to.Module.(activate.VolumeServer); ok {
		if err := server.CheckVolume(ctx, to.Instance, dir); err != nil {
			return err
		}
	}
	return disk.RoomForFiles(dir, disk.Measure(ctx, dir))
}

// Convert replaces a stopped target's data with a copy of another target's data. Each target is a volume or an activate.VolumeServer.
func (d *Store) Convert(ctx context.Context, from, to Target) error {
	defer d.stages.Lock(string(to.Stage))()
	if err := to.growMirrorFor(ctx, disk.Used(ctx, from.Instance.StateDir), 0); err != nil {
		return err
	}
	dir, err := to.Stage.empty("converted")
	if err != nil {
		return err
	}
	defer func() { _ = statedir.Remove(dir) }() // if this fails, Sweep removes the directory
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if server, ok := from.Module.(activate.VolumeServer); ok {
		err = server.FillVolume(from.Instance.StateDir, dir)
	} else {
		err = copyVolume(ctx, from, dir)
	}
	if err != nil {
		return err
	}
	return to.Module.Load(ctx, to.Instance, activate.Payload{Dir: dir})
}

func copyVolume(ctx context.Context, from Target, dir string) error {
	if err := statedir.Place(from.Instance.StateDir).Close(ctx, volumeCloseTimeout); err != nil {
		return err
	}
	p, err := from.Module.Dump(ctx, from.Instance, "", true)
	if err != nil {
		return err
	}
	none := func(string) bool { return false }
	_, err = statedir.Mirror{Never: none, Leave: none}.Copy(p.Dir, dir)
	return err
}

// AsVolume recovers the snapshot of a database server, and stores the resulting files as a snapshot of a volume. Both targets must be temporary
// instances.
func (d *Store) AsVolume(ctx context.Context, s *state.State, server, volume Target, from state.Snapshot) (out Dumped, err error) {
	err = server.Stage.Try(ctx, 0, func(ctx context.Context) error {
		p, err := d.unpackForTest(ctx, s, server, from, false)
		if err != nil {
			return err
		}
		if err := server.Module.Load(ctx, server.Instance, p); err != nil {
			return err
		}
		if err := d.Convert(ctx, server, volume); err != nil {
			return err
		}
		if err := statedir.Remove(server.Instance.StateDir); err != nil { // the snapshot store needs this disk space
			return err
		}
		out, err = d.Dump(ctx, s, volume, Ended)
		return err
	})
	return out, err
}
