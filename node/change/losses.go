package change

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/data/gc"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// Salvage lists the writes that take-overs (failovers to a snapshot) have lost, recovers files from them, or dismisses the problem.
func (n *Restorer) Salvage(ctx context.Context, req api.SalvageRequest) (api.Salvage, error) {
	req.System = cluster.SystemOf(req.System)
	out := api.Salvage{Losses: []string{}, Files: []api.SalvagedFile{}, Generation: req.Generation}
	if req.Dismiss && len(req.Paths) > 0 {
		return out, &api.Error{Code: api.CodeUsage, Message: "one request cannot both recover files and dismiss their loss", Hint: "Send two separate requests."}
	}
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return out, err
	}
	var losses []state.Loss
	for _, loss := range s.Losses.Prefix(req.System + "/" + req.Service + "/") {
		if req.Generation == 0 || loss.Stray == req.Generation {
			losses = append(losses, loss)
			out.Losses = append(out.Losses, health.DescribeLoss(s, loss))
			out.Generation = cmp.Or(loss.Stray, out.Generation)
		}
	}
	if err := gc.CheckServicesKnown(s, api.GCRequest{System: req.System, Services: []string{req.Service}}, api.GC{}); err != nil && len(losses) == 0 {
		return out, err
	}
	switch {
	case req.Dismiss:
		return out, n.dismissLostWrites(ctx, req, losses)
	case out.Generation == 0 && len(req.Paths) > 0:
		return out, &api.Error{Code: api.CodeNotFound, Message: "no take-over (failover to a snapshot) has left a saved copy of the old data of " + req.Service,
			Hint: "To recover files from another snapshot, give its number: see isonomia snapshots " + req.Service + "."}
	case out.Generation == 0:
		return out, nil
	}
	req.Generation = out.Generation
	found, err := n.salvageFiles(ctx, s, req)
	out.Whole = found.Whole
	out.More = found.More || len(found.Files) > view.MaxPaths
	out.Files = append(out.Files, found.Files[:min(len(found.Files), view.MaxPaths)]...)
	return out, err
}

func (n *Restorer) dismissLostWrites(ctx context.Context, req api.SalvageRequest, losses []state.Loss) error {
	for _, loss := range losses {
		if err := n.Cluster.Propose(ctx, state.DismissLoss{Key: loss.Key()}); err != nil {
			return err
		}
		n.Emit(api.Event{Kind: "take-over", System: req.System, Service: req.Service, By: access.Asker(ctx, ""),
			Message: "dismissed: " + health.DescribeLoss(n.Cluster.Raft.State(), loss)})
	}
	return nil
}

func (n *Restorer) salvageFiles(ctx context.Context, s *state.State, req api.SalvageRequest) (api.Salvage, error) {
	r, err := view.Custodian(s, req.System, req.Service)
	if api.CodeOf(err) == api.CodeNotFound && len(req.Paths) == 0 { // the service is undeployed or renamed
		return api.Salvage{Whole: true}, nil
	}
	if err != nil {
		return api.Salvage{}, err
	}
	stray, err := view.RefusalAsAPI(reconcile.KeptSnapshot(s, r.CustodyKey(), req.Generation))
	if err != nil {
		return api.Salvage{}, err
	}
	for i, chosen := range req.Paths {
		req.Paths[i] = path.Join(".", chosen)
	}
	return rpc.On(ctx, callSalvage, n.Cluster.All, r.Node, req, func(ctx context.Context, req api.SalvageRequest) (api.Salvage, error) {
		out, err := n.Agent.Salvage(ctx, r, takeOverBaseSnapshot(s, stray), stray, req.Paths)
		if out.Whole && len(req.Paths) > 0 {
			err = &api.Error{Code: api.CodeConflict, Message: "recovering individual files would damage the data of " + r.Service,
				Hint: fmt.Sprintf("Export the whole snapshot, and load it elsewhere: isonomia snapshots export %s@%d", r.Service, stray.Generation)}
		}
		return out, err
	})
}

// takeOverBaseSnapshot returns the snapshot to which a service failed over when it left the data in stray behind, or else its newest snapshot.
func takeOverBaseSnapshot(s *state.State, stray state.Snapshot) state.Snapshot {
	copies := s.Copies(stray.CustodyKey())
	for _, loss := range s.LossesOf(stray.CustodyKey()) {
		if loss.Stray == stray.Generation && copies.Reaches(loss.Base) {
			base, _ := s.SnapshotByID(stray.CustodyKey(), loss.Base)
			return base
		}
	}
	best, _ := copies.Best(func(x state.Copy) bool { return x.Kind == state.CopySnapshot && x.InReach })
	return *best.Snapshot
}

// StartEmpty starts a service with empty data after its data was lost.
func (n *Restorer) StartEmpty(ctx context.Context, req api.StartEmptyRequest) (api.ActionPlan, error) {
	req.System = cluster.SystemOf(req.System)
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return api.ActionPlan{}, err
	}
	for component := range s.Custody.Refs(req.System + "/" + req.Service + "/") {
		if !s.CanStartEmpty(component) {
			continue
		}
		p := startEmptyPlan(s, component)
		if req.DryRun {
			return p, nil
		}
		if err := n.Collector.StartWithEmptyData(ctx, s, component); err != nil {
			return api.ActionPlan{}, err
		}
		n.Emit(api.Event{Kind: "restored", System: req.System, Service: req.Service, By: access.Asker(ctx, ""), Message: "no data was restored: the service starts with empty data, at a user's request"})
		return p, nil
	}
	return api.ActionPlan{}, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("system %s has no service %q whose data is lost", req.System, req.Service),
		Hint: "Data is treated as lost only when its node has been removed and no snapshot is being restored. See isonomia status."}
}

func startEmptyPlan(s *state.State, component string) api.ActionPlan {
	_, service, _ := state.SplitCustodyKey(component)
	p := newActionPlan("Start %s without data", service)
	p.stepf("The service's old data on other nodes is saved as stray snapshots, which are never restored automatically.")
	p.stepf("%s starts as if it were new. New snapshots and backups contain the new data, and older ones expire as usual.", service)
	for _, x := range s.Copies(component) {
		if x.Snapshot.ID != "" {
			p.warnf("some of the service's data may be recoverable: %s still has its snapshot %d, taken at %s", cmp.Or(s.NodeName(x.Node), "remote "+x.Remote), x.Snapshot.Generation, x.At.UTC().Format(time.RFC3339))
		}
	}
	return p.ActionPlan
}
