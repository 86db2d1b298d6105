package node

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/permissions"
)

// allowedNow returns what the node allows. It does not log that the file is damaged, because the agent's own rights.Source does that once.
func (c Config) allowedNow() rights.Allowed {
	return permissions.Open(c.Dir, c.Allowed, slog.New(slog.DiscardHandler)).Now()
}

// announcePermissions returns what this node allows, once State has that too or a few seconds have passed.
func (n *Node) announcePermissions(ctx context.Context) api.Permissions {
	allowed := n.allowed.Now()
	isAnnounced := func() bool {
		return slices.Equal(rights.Announced(n.fsm.State().Nodes.At(n.id.ID).Attributes).Permissions(), allowed.Permissions())
	}
	if !isAnnounced() {
		wait.Wake(n.looks.wanted)
	}
	return api.Permissions{Node: n.cfg.Name, Allowed: permissions.List(allowed, n.cfg.Allowed), Announced: wait.Retry(ctx, announceTry, 20*time.Millisecond, isAnnounced)}
}
