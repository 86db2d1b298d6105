package data

import (
	"context"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// RoomForDrill estimates the bytes that a snapshot takes in a scratch store and a scratch instance together.
func (d *Store) RoomForDrill(ctx context.Context, snap state.Snapshot) int64 {
	room := d.Room(ctx, snap)
	return room + scratchRoom(room, types.Of(snap.Type).HasLogin())
}

// Facts returns the facts of a stored snapshot.
func (d *Store) Facts(ctx context.Context, stage Stage, snap state.Snapshot) (map[string]string, error) {
	return d.readFacts(ctx, stage, snap.Facts)
}
