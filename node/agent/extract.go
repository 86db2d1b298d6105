package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Extract adds to the catalogue a dump of a carried database, as it is in a snapshot of its server.
func (a *Agent) Extract(ctx context.Context, s *state.State, server, database state.Instance, from state.Snapshot) (state.Snapshot, error) {
	var d data.Dumped
	err := context.Canceled
	a.withScratch(ctx, func() {
		outer, noServer := a.instances.scratchTarget(ctx, s, server)
		inner, noDatabase := a.instances.scratchTarget(ctx, s, database)
		if err = cmp.Or(noServer, noDatabase); err == nil {
			d, err = a.cfg.States.Extract(ctx, s, outer, inner, from)
		}
	})
	if errors.As(err, new(*activate.LostError)) {
		return from, &api.Error{Code: api.CodeNotFound, Where: database.Service, Message: fmt.Sprintf("the database of service %s is not in the snapshot of database server %s (%s)", database.Service, server.Service, from.Why)}
	}
	if err != nil {
		return from, fmt.Errorf("cannot extract the database of service %s from the snapshot of database server %s (%s): %w", database.Service, server.Service, from.Why, err)
	}
	// As a stray it does not pass for the newest data, and a worker may add it. The target lets it expire.
	d.Snapshot.Why, d.Snapshot.Stray, d.Snapshot.Archive.Target = from.Why, true, cmp.Or(from.Archive.Target, from.At)
	snap, _, err := a.Catalogue.Add(ctx, d.Snapshot, true)
	return snap, err
}
