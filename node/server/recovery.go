package server

import (
	"net/http"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/recovery"
)

func newRecoverer(cfg Config) *recovery.Recoverer {
	return recovery.New(recovery.Config{Node: cfg.Identity.ID, Scratch: filepath.Join(cfg.Dir, "stage", ".recover"), Replica: cfg.Replica, Store: cfg.Store,
		Vault: cfg.Vault, Parse: ParseModel, Emit: cfg.Emit, ManagersKeys: cfg.Upkeep.ManagersKeys, FetchSnapshot: cfg.States.Fetch})
}

// postRecoverSite streams the progress of a recovery, and its result at the end.
func (n *Server) postRecoverSite(w http.ResponseWriter, r *http.Request) {
	req, err := decode[api.SiteRecoveryRequest](r)
	if err != nil {
		writeError(w, err)
		return
	}
	out, begun := newLines(w), false
	result, err := n.recoverer.Site(r.Context(), req, access.Asker(r.Context(), ""), func(ev api.RecoveryEvent) {
		begun = true
		_ = out.send(ev) // a client that has gone ends the context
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

// postCopySnapshot has the leader make the copy: it surely has the keys of remotes, and may know those of both systems.
func (n *Server) postCopySnapshot(r *http.Request) (any, error) {
	req, err := decode[api.CopySnapshotRequest](r)
	if err != nil {
		return nil, err
	}
	req.System = systemOf(req.System)
	s, err := n.cfg.Replica.Read(r.Context())
	switch {
	case err != nil:
		return nil, err
	case req.FromBackup == "" && (req.FromSystem == "" || req.FromSystem == req.System):
		return nil, &api.Error{Code: api.CodeUsage, Message: "the snapshot must come from another system or from a backup", Hint: "--system names the system that gets the data."}
	case !access.MaySee(r.Context(), s, req.FromSystem): // a person has one role in all their systems
		return nil, &api.Error{Code: api.CodeDenied, Message: "refused: that needs the right to deploy system " + req.FromSystem + " too", Hint: "Ask an admin."}
	}
	to, err := stateInstance(s, req.System, req.Service)
	if err != nil {
		return nil, err
	}
	if leader := n.fsm.Leader(); leader != "" && access.Node(r.Context()) == "" {
		if out, passed, err := passOn[api.Snapshot](n, r, leader, r.URL.Path, req); passed {
			return out, err
		}
	}
	defer n.cfg.Store.Hold().Release()
	snap, err := n.recoverer.Copy(r.Context(), s, to.InstanceSpec, req)
	if err == nil {
		snap, _, err = n.cfg.Agent.Catalogue.Add(r.Context(), snap, true)
	}
	return n.describe(snap), err
}
