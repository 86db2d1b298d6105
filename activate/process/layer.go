package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/firststart"
	"github.com/isonomia-mesh/isonomia/activate/image/rootfs"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/oci"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/image"
)

// A container's writable layer may outlast its starts, and is then full of links that the container has chosen. So the agent
// never opens a path in it. activate/oci/DESIGN.md describes the layers.

// layerLastInstanceFile is a file in LayerDir with the id of the instance that last used the writable layer.
const layerLastInstanceFile = "instance"

// layerInitializingFile is in LayerDir from the start of a program on a new volume until that program is ready or has succeeded.
const layerInitializingFile = "initializing"

// generatedFilesLayerDir returns the directory for the files that cover those of the image. It is made anew for each start. For a container
// it is a lower layer, and for a process the writable layer itself.
func generatedFilesLayerDir(in activate.Instance) string {
	if isContainer(in) {
		return filepath.Join(workOf(in), "agent")
	}
	return filepath.Join(workOf(in), "upper")
}

// awaitWritableLayerFree waits until no other instance uses the layer, because two overlays on one upper directory would damage it. The cluster normally stops
// the earlier instance first, but not a process that State has forgotten.
func (m *Module) awaitWritableLayerFree(ctx context.Context, in activate.Instance) error {
	if in.LayerDir == "" {
		return nil
	}
	last, _ := os.ReadFile(filepath.Join(in.LayerDir, layerLastInstanceFile)) // a new layer has no such file
	if len(last) == 0 || string(last) == in.ID {
		return nil
	}
	starts, err := m.attempts(ctx, activate.Instance{ID: string(last)})
	if err != nil {
		return err
	}
	ctx, cancel := withinLaunch(ctx, in)
	defer cancel()
	for _, st := range starts {
		switch st.State {
		case keeper.Exited:
		case keeper.Armed:
			err = m.end(ctx, in, []keeper.Status{st})
		default:
			_, err = m.keeper.Await(ctx, st.ID)
		}
		if err != nil {
			return fmt.Errorf("wait for the previous instance, which still uses the container's files: %w", err)
		}
	}
	return nil
}

// prepareWritableLayer adds /.dockerenv, and creates the persistent writable layer and the copies of writable files unless they exist.
func prepareWritableLayer(in activate.Instance, c image.Config, files *rootfs.FS) error {
	if in.Spec.Launch.Container.Layer == "" {
		return nil
	}
	if err := os.WriteFile(filepath.Join(generatedFilesLayerDir(in), ".dockerenv"), nil, 0o755); err != nil {
		return err
	}
	if in.LayerDir != "" {
		if err := makePersistentLayer(in); err != nil {
			return fmt.Errorf("make the container's writable layer: %w", err)
		}
	}
	return copyWritableFiles(in, c, files)
}

// makePersistentLayer creates the container's lasting writable layer, and empties it after an interrupted first start. A new volume is reset
// then, and the layer must not tell the entry point that the volume has been initialised. A container that has exited by itself keeps both.
func makePersistentLayer(in activate.Instance) error {
	hasNewVolume := false
	err := forEachUninitializedVolume(in, func(_ firststart.Volume, n firststart.Note) error {
		hasNewVolume = hasNewVolume || n.Exited[containerKey(in)] != in.Spec.Launch.Container.Layer
		return nil
	})
	if _, missing := os.Lstat(filepath.Join(in.LayerDir, layerInitializingFile)); err == nil && hasNewVolume && missing == nil {
		err = os.RemoveAll(in.LayerDir)
	}
	if err != nil {
		return err
	}
	return cmp.Or(oci.MakeLayer(in.LayerDir), os.WriteFile(filepath.Join(in.LayerDir, layerLastInstanceFile), []byte(in.ID), 0o600))
}

func markLayerInitializing(in activate.Instance) error {
	if in.LayerDir == "" || checkVolumesInitialized(in) == nil {
		return nil
	}
	return durable.WriteFile(filepath.Join(in.LayerDir, layerInitializingFile), nil, 0o600)
}

func markLayerInitialized(in activate.Instance) error {
	if in.LayerDir == "" {
		return nil
	}
	if err := os.Remove(filepath.Join(in.LayerDir, layerInitializingFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
