package server

import (
	"net/http"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/data/recovery"
)

func newRecoverer(cfg Config) *recovery.Recoverer {
	return recovery.New(recovery.Config{Node: cfg.Identity.ID, Scratch: filepath.Join(cfg.Dir, "stage", ".recover"), Replica: cfg.Replica, Store: cfg.Store,
		Vault: cfg.Vault, Parse: ParseModel, Emit: cfg.Emit, ManagersKeys: cfg.Upkeep.ManagersKeys, FetchSnapshot: cfg.States.Fetch, Bridge: cfg.States.Bridge})
}

// postRecoverSite recovers systems from another cluster's backup. It streams the progress, and the result at the end.
func (n *Server) postRecoverSite(w http.ResponseWriter, r *http.Request) {
	req, err := decode[api.SiteRecoveryRequest](r)
	if s := n.known.State(); err == nil && s.Cluster.ID != "" && !s.IsUpgraded() { // a backup's files are new to this cluster
		err = upgradeUnfinished(s)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	out, begun := newLines(w), false
	result, err := n.recoverer.Site(r.Context(), req, access.Asker(r.Context(), ""), func(ev api.RecoveryEvent) {
		begun = true
		_ = out.send(ev) // a write error can be ignored: a client that disconnects cancels the context
	})
	switch {
	case err == nil:
		_ = out.send(api.RecoveryEvent{Result: &result})
	case begun:
		_ = out.send(api.RecoveryEvent{Error: asError(err)})
	default:
		writeError(w, err)
	}
}
