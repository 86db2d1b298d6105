package server

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/change"
)

// routesOfOutdatedState are all that a node answers while its State is outdated: they show what the upgrade waits for, and regain a quorum.
var routesOfOutdatedState = []string{"GET /v1/version", "GET /v1/entrance", "GET /v1/members", "GET /v1/events", "POST /v1/recover", "POST /v1/reconstruct"}

// upgradePatience is how long a request waits for the leader to upgrade an outdated State. In a new cluster that takes a moment.
const upgradePatience = 3 * time.Second

// afterUpgrade returns a handler for a route that refuses requests while State is outdated.
func (n *Server) afterUpgrade(pattern string, h http.HandlerFunc) http.HandlerFunc {
	if slices.Contains(routesOfOutdatedState, pattern) {
		return h
	}
	return func(w http.ResponseWriter, r *http.Request) {
		if err := n.awaitUpgradeOfOutdatedState(r.Context()); err != nil {
			writeError(w, err)
			return
		}
		h(w, r)
	}
}

func (n *Server) awaitUpgradeOfOutdatedState(ctx context.Context) error {
	if wait.Retry(ctx, upgradePatience, 10*time.Millisecond, func() bool { return !n.cluster.State().IsOutdated() }) {
		return nil
	}
	const message = "the cluster state is from before release cb9a0d2, and no service starts until it is upgraded"
	if n.cluster.Raft.Leader() == "" {
		return &api.Error{Code: api.CodeNoQuorum, Message: message + ", which needs a leader",
			Hint: "Start this release on more than half of the voting nodes (voters). If they are lost for good, run isonomia recover."}
	}
	return &api.Error{Code: api.CodeNoQuorum, Message: message + "; the upgrade waits for " + change.NamesOfNodesToUpgrade(n.cluster.State()),
		Hint: "Start this release on those nodes, or switch them off. See isonomia members."}
}
