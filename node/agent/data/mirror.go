package data

import (
	"context"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/node/disk"
)

// fileOverhead is the room that a file takes beyond its size, on average: an inode, and half a block.
const fileOverhead = 3 << 10

// Mirror is what sets a state apart that lies on a mirrored disk.
type Mirror struct {
	// Dumps is a stage on the store's disk, for what need not cross the network.
	Dumps Stage
	// MakeRoom grows the disk until so many more bytes fit.
	MakeRoom func(ctx context.Context, bytes int64) error
}

// dumps returns the stage for the way into the store.
func (t Target) dumps() Stage {
	if t.Mirror != nil {
		return t.Mirror.Dumps
	}
	return t.Stage
}

// growFor makes room on a target's mirror, if it has one, for files of so many bytes in its stage.
func (t Target) growFor(ctx context.Context, bytes, files int64) error {
	if t.Mirror == nil {
		return nil
	}
	space, err := disk.SpaceAt(filepath.Dir(t.Instance.StateDir))
	if err != nil {
		return err
	}
	return t.Mirror.MakeRoom(ctx, bytes+files*fileOverhead+budget.NodeReserve(space.Size+bytes)-disk.Used(ctx, string(t.Stage)))
}
