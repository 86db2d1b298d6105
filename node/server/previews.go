package server

import (
	"context"
	"net/http"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/security/access"
)

// checkMayCopy refuses a request that names a source of which the caller may make no copies.
func (n *Server) checkMayCopy(ctx context.Context, source string) error {
	if source == "" || access.MayCopy(ctx, n.cluster.State(), source) {
		return nil
	}
	return &api.Error{Code: api.CodeDenied, Message: "refused: you may not make copies of the system " + source,
		Hint: "Ask an admin for a token or a login that was created with --copy-of " + source + "."}
}

// checkRightsToSystems checks the systems and the sources of copies that a new login or token names.
func (n *Server) checkRightsToSystems(role string, systems, copiesOf []string) error {
	for _, system := range systems {
		if !state.ValidSystemPattern(system) {
			return cluster.CheckSystem(system)
		}
	}
	for _, system := range copiesOf {
		if err := cluster.CheckSystem(system); err != nil {
			return err
		}
	}
	if len(copiesOf) > maxAPITokenSystems || len(copiesOf) > 0 && (role != state.RoleDeployer || len(systems) == 0) {
		return &api.Error{Code: api.CodeUsage, Message: "the right to make anonymised copies is for a deployer who is limited to the systems of those copies",
			Hint: "Add --role deployer --system 'pr-*'."}
	}
	return nil
}

func (n *Server) outlineProject(ctx context.Context, req api.ProjectRequest) (api.DeployedProject, error) {
	if err := n.checkMayCopy(ctx, req.CopyOf); err != nil {
		return api.DeployedProject{}, err
	}
	out, err := n.cfg.Deployer.ProjectOutline(ctx, req)
	if out.Source != nil {
		out.Source.MayRead = access.MaySee(ctx, n.cluster.State(), out.Source.System)
	}
	return out, err
}

func (n *Server) planCopy(ctx context.Context, req api.CopyPlanRequest) (api.CopyPlan, error) {
	if err := cluster.CheckSystem(req.CopyOf); err != nil {
		return api.CopyPlan{}, err
	}
	if err := n.checkMayCopy(ctx, req.CopyOf); err != nil {
		return api.CopyPlan{}, err
	}
	req.System = cluster.SystemOf(req.System)
	return n.cfg.Previews.PlanCopy(ctx, req, access.MaySee(ctx, n.cluster.State(), req.CopyOf))
}

func (n *Server) postFillCopy(w http.ResponseWriter, r *http.Request) {
	ctx, forwarded := r.Context(), false
	req, err := decode[api.FillRequest](r)
	if err == nil {
		err = n.checkMayCopy(ctx, req.CopyOf)
	}
	if err == nil {
		err = decodeModelFilesToUTF8(req.Files)
	}
	req.By = access.Asker(ctx, req.By)
	order := change.FillOrder{FillRequest: req, MayReadSource: access.MaySee(ctx, n.cluster.State(), req.CopyOf)}
	if err == nil {
		forwarded, err = n.cfg.Previews.Forward(w, r, order, n.authorizeUses)
	}
	if err == nil && !forwarded {
		err = n.fillCopy(ctx, w, order)
	}
	if err != nil {
		writeError(w, explain(ctx, err))
	}
}

func (n *Server) fillCopy(ctx context.Context, w http.ResponseWriter, order change.FillOrder) error {
	out := newLines(w)
	imports, err := n.cfg.Previews.Fill(ctx, order, func(ev api.FillEvent) { _ = out.send(ev) }) // a client that disconnects cancels the context
	last := api.FillEvent{Imports: imports}
	if err != nil {
		last.Error = cluster.AsError(err)
	}
	_ = out.send(last)
	return nil
}

// collectGarbage also erases a temporary system, once its last service and its last data have been removed.
func (n *Server) collectGarbage(ctx context.Context, req api.GCRequest) (api.GC, error) {
	req.Packages = req.Packages && access.IsAdmin(ctx, n.cluster.State()) // they belong to all systems
	deletesOnlyData := req.Keep == nil && !req.Strays && !req.Packages && (req.Planned == nil || len(req.Planned.States) > 0)
	if req.Undeployed && deletesOnlyData && !req.DryRun && access.Node(ctx) == "" && n.cluster.State().IsUpgraded() {
		return n.Tasks.Delete(ctx, req)
	}
	return n.collect(ctx, req)
}

// collect also ends a temporary system of which nothing is left.
func (n *Server) collect(ctx context.Context, req api.GCRequest) (api.GC, error) {
	done, err := n.cfg.Collector.Collect(ctx, req)
	system := cluster.SystemOf(req.System)
	for i := range done.States {
		done.States[i].Erased = done.States[i].Erased || n.cluster.State().Previews.At(system).IsTemporary()
	}
	if err != nil || !req.Undeployed || req.KeepsSystem || req.DryRun || access.Node(ctx) != "" {
		return done, err
	}
	if s, err := n.cluster.Read(ctx); err == nil && s.Previews.At(system).IsTemporary() && !s.HasServicesOrData(system) {
		if err := n.cfg.Previews.Remove(ctx, system, time.Time{}); err != nil {
			n.cfg.Log.Info("a temporary system is not completely removed yet", "system", system, "err", err)
		}
	}
	return done, nil
}
