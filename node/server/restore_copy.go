package server

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/data/recovery"
)

// Data from another system, a backup or a point in time is first turned into a snapshot of the service, which is then restored.

func (n *Server) postCopySnapshot(r *http.Request) (any, error) {
	req, err := decode[api.CopySnapshotRequest](r)
	if err != nil {
		return nil, err
	}
	req.System = systemOf(req.System)
	return n.copySnapshot(r, req)
}

// previewCopySnapshot warns that the copy includes the other system's passwords. The modules of database types reset them after a restore, but an
// image sets them only when it fills an empty volume.
func (n *Server) previewCopySnapshot(ctx context.Context, req api.CopySnapshotRequest) (api.ActionPlan, error) {
	s, err := n.cfg.Replica.Read(ctx)
	if err != nil {
		return api.ActionPlan{}, err
	}
	system := systemOf(req.System)
	source := cmp.Or(req.FromSystem, system)
	to, err := stateInstance(s, system, reconcile.PresentService(s, system, req.Service))
	if err != nil {
		return api.ActionPlan{}, err
	}
	p := newActionPlan("Copy a snapshot of %s from system %s", to.Service, source)
	if source == system || to.Container != types.Volume && !to.Spec.Launch.Image {
		return p.ActionPlan, nil
	}
	databases := []string{to.Service}
	if !to.IsImageServer() {
		databases, err = rpc.On(ctx, callLoginDatabases, n.nodes, to.Node, to.Key, n.cfg.Agent.DatabasesWithLogins)
	}
	if err != nil { // the service's node is down, so the warning cannot name the databases
		p.warnf("if %s has a database, the users and passwords of system %s are copied with the data", to.Service, source)
	}
	for _, service := range databases {
		p.warnf("the database %s gets the users and passwords of system %s along with its data. The passwords of system %s stop working "+
			"until you set them again in the database, because its image reads them only when its volume is empty", service, source, system)
	}
	return p.ActionPlan, nil
}

// copySnapshot coordinates the steps of copying a snapshot. A node to which a step is forwarded runs only that step.
func (n *Server) copySnapshot(r *http.Request, req api.CopySnapshotRequest) (out api.Snapshot, _ error) {
	s, err := n.cfg.Replica.Read(r.Context())
	elsewhere, timed := req.FromBackup != "" || req.FromSystem != "" && req.FromSystem != req.System, !req.At.IsZero()
	switch {
	case err != nil:
		return out, err
	case !elsewhere && !timed && req.FromCarrier == 0 && req.FromComponent == "":
		return out, &api.Error{Code: api.CodeUsage, Message: "the snapshot must come from another system or from a backup", Hint: "--system specifies the system that receives the data."}
	case timed && req.Generation != 0, req.FromCarrier != 0 && (timed || elsewhere):
		return out, &api.Error{Code: api.CodeUsage, Message: "give either a time or the number of a snapshot"}
	case !access.MaySee(r.Context(), s, req.FromSystem): // MaySee is enough, because a user has the same role in all their systems
		return out, &api.Error{Code: api.CodeDenied, Message: "refused: copying this snapshot needs the right to deploy system " + req.FromSystem + " too", Hint: "Ask an admin."}
	}
	to, err := stateInstance(s, req.System, reconcile.PresentService(s, req.System, req.Service))
	isVolume := to.Container == types.Volume
	mayHaveArchive := types.Of(to.Spec.Type).Archives || isVolume && (elsewhere || len(s.FormerNames(to.CustodyKey())) > 0)
	switch {
	case err != nil:
		return out, err
	case isVolume && req.FromCarrier != 0:
		return n.convertServerSnapshotToVolume(r, s, to, req)
	case to.Server() == "" && (timed && !mayHaveArchive || req.FromCarrier != 0):
		return out, &api.Error{Code: api.CodeConflict, Hint: "Restore a snapshot: see isonomia snapshots " + req.Service + ".",
			Message: req.Service + " has no WAL archive: only a service of type postgresql and its databases have one"}
	case req.FromCarrier != 0:
		return n.extractDatabaseFromServerSnapshot(r, s, to, req)
	case access.Node(r.Context()) != "":
		return n.copySnapshotLocally(r, to, req)
	}
	stuck := n.archiveNewestWAL(r, s, to, req)
	// Copy on the leader, which always has the keys of the backup remotes, and may know the snapshot keys of both systems.
	out, err = rpc.On(r.Context(), callCopySnapshot, n.nodes, cmp.Or(n.fsm.Leader(), n.id.ID), req, func(context.Context, api.CopySnapshotRequest) (api.Snapshot, error) {
		return n.copySnapshotLocally(r, to, req)
	})
	if err != nil && stuck != nil {
		e := *asError(err)
		e.Message += fmt.Sprintf("; the newest WAL could not be archived: %v", stuck)
		return out, &e
	}
	if isOfServer := out.Service != to.Service || isVolume && out.Stray; err != nil || !isOfServer {
		return out, err
	}
	return n.copySnapshot(r, api.CopySnapshotRequest{System: req.System, Service: to.Service, FromCarrier: out.Generation})
}

// archiveNewestWAL archives the source's newest WAL if the requested time needs it. It also does so before a server is restored to an earlier time, so
// that the restore can be undone.
func (n *Server) archiveNewestWAL(r *http.Request, s *state.State, to state.Instance, req api.CopySnapshotRequest) error {
	component := recovery.SourceServer(s, cmp.Or(req.FromSystem, req.System), to.InstanceSpec)
	chains := plan.Chains(s.ComponentSnapshots(component))
	if len(chains) == 0 || req.At.IsZero() || req.FromBackup != "" || req.At.After(time.Now()) {
		return nil
	}
	last := chains[len(chains)-1]
	if _, covered := plan.ChainAt(chains, req.At); !req.At.After(last.Archive.Until) && (!covered || component != to.CustodyKey()) {
		return nil
	}
	server, err := custodian(s, last.System, last.Service)
	if err == nil && s.Nodes.At(server.Node).Down {
		err = fmt.Errorf("%s is down", s.NodeName(server.Node))
	}
	if err == nil {
		_, err = n.snapshot(r, api.SnapshotRequest{System: last.System, Service: last.Service, Why: agent.WhyArchive})
	}
	return err
}

// copySnapshotLocally adds the copied snapshot to the catalogue. For a database inside a server, it may copy a snapshot of the whole server.
func (n *Server) copySnapshotLocally(r *http.Request, to state.Instance, req api.CopySnapshotRequest) (api.Snapshot, error) {
	s, err := n.cfg.Replica.Read(r.Context())
	if err != nil {
		return api.Snapshot{}, err
	}
	defer n.cfg.Store.Hold().Release()
	snap, err := n.recoverer.Copy(r.Context(), s, to.InstanceSpec, req)
	if err == nil && !req.At.IsZero() {
		snap, err = n.cfg.States.WithTarget(r.Context(), snap, req.At)
	}
	if err == nil {
		snap, _, err = n.cfg.Agent.Catalogue.Add(r.Context(), snap, true)
	}
	return n.describe(snap), err
}

// extractDatabaseFromServerSnapshot has the server's node, which has the programs, dump a database from a snapshot of the server.
func (n *Server) extractDatabaseFromServerSnapshot(r *http.Request, s *state.State, database state.Instance, req api.CopySnapshotRequest) (out api.Snapshot, _ error) {
	_, service, _ := state.SplitCustodyKey(database.Carrier)
	server, err := stateInstance(s, req.System, service)
	if err != nil {
		return out, err
	}
	return rpc.On(r.Context(), callCopySnapshot, n.nodes, server.Node, req, func(ctx context.Context, req api.CopySnapshotRequest) (api.Snapshot, error) {
		snap, err := refusalAsAPI(reconcile.KeptSnapshot(s, database.Carrier, req.FromCarrier))
		if err == nil {
			snap, err = n.cfg.Agent.Extract(ctx, s, server, database, snap)
		}
		return n.describe(snap), err
	})
}

// describeListedSnapshot returns a snapshot as lists show it. The newest snapshot of a WAL chain represents the whole chain.
func (n *Server) describeListedSnapshot(s *state.State, snap state.Snapshot) api.Snapshot {
	head := plan.LastOfChain(s, snap, func(state.Snapshot) bool { return true })
	if judged := plan.ChainVerdict(s, head); head.Generation == snap.Generation && snap.Verification.Verdict == "" {
		snap.Verification, snap.Proven = judged.Verification, judged.Proven
	}
	out := n.describe(snap)
	if head.Generation == snap.Generation {
		out.CoversFrom, out.CoversUntil = snap.Archive.From, snap.Archive.Until
	}
	out.InheritedBy = s.InheritedBy(snap)
	out.CutLacks = plan.MissingFromCut(s, snap)
	out.CutWith = slices.DeleteFunc(slices.Clone(snap.Cut.Stores), func(name string) bool { return name == snap.Service || slices.Contains(out.CutLacks, name) })
	_, out.Carrier, _ = state.SplitCustodyKey(s.Custody.At(snap.CustodyKey()).Server())
	return out
}
