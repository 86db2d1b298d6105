package change

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/data/recovery"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// Data from another system, a backup or a point in time is first turned into a snapshot of the service, which is then restored.

// PreviewCopySnapshot says what else the copy would bring along.
func (n *Restorer) PreviewCopySnapshot(ctx context.Context, req api.CopySnapshotRequest) (api.ActionPlan, error) {
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return api.ActionPlan{}, err
	}
	system := cluster.SystemOf(req.System)
	to, err := view.StateInstance(s, system, reconcile.PresentService(s, system, req.Service))
	if err != nil {
		return api.ActionPlan{}, err
	}
	p := newActionPlan("Copy a snapshot of %s from system %s", to.Service, cmp.Or(req.FromSystem, system))
	p.Warnings, err = n.describeForeignLogins(ctx, req, []string{to.Service})
	return p.ActionPlan, err
}

// describeForeignLogins returns a warning for each database whose logins cannot be kept, because it is not recognised.
func (n *Restorer) describeForeignLogins(ctx context.Context, req api.CopySnapshotRequest, services []string) (warnings []string, _ error) {
	_, unrecognised, err := n.restoredServers(ctx, req, services)
	for _, part := range unrecognised {
		warnings = append(warnings, fmt.Sprintf("%s has a database (%s) whose logins Isonomia cannot keep, so it gets the users and passwords of system %s",
			part.Holder.Service, part.Database.FilesOf, req.FromSystem))
	}
	return warnings, err
}

// CopySnapshot copies one snapshot. The copy of another system's database gets the logins of this one.
func (n *Restorer) CopySnapshot(ctx context.Context, req api.CopySnapshotRequest) (api.Snapshot, error) {
	if req.Verbatim || access.Node(ctx) != "" {
		return n.copySnapshot(ctx, req)
	}
	servers, _, err := n.restoredServers(ctx, req, []string{req.Service})
	if err != nil {
		return api.Snapshot{}, err
	}
	req.Verbatim = awaitsLogins(n.Cluster.State(), req, servers)
	copies := make([]api.Snapshot, 1)
	if copies[0], err = n.copySnapshot(ctx, req); err == nil {
		err = n.keepLogins(ctx, req, servers, copies)
	}
	return copies[0], err
}

// copySnapshot coordinates the steps of copying a snapshot. A node to which a step is forwarded runs only that step.
func (n *Restorer) copySnapshot(ctx context.Context, req api.CopySnapshotRequest) (out api.Snapshot, _ error) {
	s, err := n.Cluster.Read(ctx)
	if err == nil {
		err = n.checkRestoreIntoCopy(ctx, s, req.System, req.FromSystem, req.Service)
	}
	elsewhere, timed := req.FromBackup != "" || req.FromSystem != "" && req.FromSystem != req.System, !req.At.IsZero()
	switch {
	case err != nil:
		return out, err
	case !elsewhere && !timed && req.FromCarrier == 0 && req.FromComponent == "":
		return out, &api.Error{Code: api.CodeUsage, Message: "the snapshot must come from another system or from a backup", Hint: "--system specifies the system that receives the data."}
	case timed && req.Generation != 0, req.FromCarrier != 0 && (timed || elsewhere):
		return out, &api.Error{Code: api.CodeUsage, Message: "give either a time or the number of a snapshot"}
	}
	to, err := view.StateInstance(s, req.System, reconcile.PresentService(s, req.System, req.Service))
	isVolume := to.Container == types.Volume
	mayHaveArchive := types.Of(to.Spec.Type).Archives || isVolume && (elsewhere || len(s.FormerNames(to.CustodyKey())) > 0)
	switch {
	case err != nil:
		return out, err
	case isVolume && req.FromCarrier != 0:
		return n.convertServerSnapshotToVolume(ctx, s, to, req)
	case to.Server() == "" && (timed && !mayHaveArchive || req.FromCarrier != 0):
		return out, &api.Error{Code: api.CodeConflict, Hint: "Restore a snapshot: see isonomia snapshots " + req.Service + ".",
			Message: req.Service + " has no WAL archive: only a service of type postgresql and its databases have one"}
	case req.FromCarrier != 0:
		return n.extractDatabaseFromServerSnapshot(ctx, s, to, req)
	case access.Node(ctx) != "":
		return n.copySnapshotLocally(ctx, to, req)
	}
	stuck := n.archiveNewestWAL(ctx, s, to, req)
	// Copy on the leader, which always has the keys of the backup remotes, and may know the snapshot keys of both systems.
	out, err = rpc.On(ctx, callCopySnapshot, n.Cluster.All, cmp.Or(n.Cluster.Raft.Leader(), n.Cluster.Self), req, func(context.Context, api.CopySnapshotRequest) (api.Snapshot, error) {
		return n.copySnapshotLocally(ctx, to, req)
	})
	if err != nil && stuck != nil {
		e := *cluster.AsError(err)
		e.Message += fmt.Sprintf("; the newest WAL could not be archived: %v", stuck)
		return out, &e
	}
	if isOfServer := out.Service != to.Service || isVolume && out.Stray; err != nil || !isOfServer {
		return out, err
	}
	return n.copySnapshot(ctx, api.CopySnapshotRequest{System: req.System, Service: to.Service, FromCarrier: out.Generation})
}

// archiveNewestWAL archives the source's newest WAL if the requested time needs it. It also does so before a server is restored to an earlier time, so
// that the restore can be undone.
func (n *Restorer) archiveNewestWAL(ctx context.Context, s *state.State, to state.Instance, req api.CopySnapshotRequest) error {
	component := recovery.SourceServer(s, cmp.Or(req.FromSystem, req.System), to.InstanceSpec)
	chains := snapshots.Chains(s.ComponentSnapshots(component))
	if len(chains) == 0 || req.At.IsZero() || req.FromBackup != "" || req.At.After(time.Now()) {
		return nil
	}
	last := chains[len(chains)-1]
	if _, covered := snapshots.ChainAt(chains, req.At); !req.At.After(last.Archive.Until) && (!covered || component != to.CustodyKey()) {
		return nil
	}
	server, err := view.Custodian(s, last.System, last.Service)
	if err == nil && s.Nodes.At(server.Node).Down {
		err = fmt.Errorf("%s is down", s.NodeName(server.Node))
	}
	if err == nil {
		_, err = n.Snapshots.TakeNow(ctx, api.SnapshotRequest{System: last.System, Service: last.Service, Why: agent.WhyArchive})
	}
	return err
}

// copySnapshotLocally adds the copied snapshot to the catalogue. For a database inside a server, it may copy a snapshot of the whole server.
func (n *Restorer) copySnapshotLocally(ctx context.Context, to state.Instance, req api.CopySnapshotRequest) (api.Snapshot, error) {
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return api.Snapshot{}, err
	}
	defer n.Store.Hold().Release()
	snap, err := n.Recoverer.Copy(ctx, s, to.InstanceSpec, req)
	if err == nil && !req.At.IsZero() {
		snap, err = n.States.WithTarget(ctx, snap, req.At)
	}
	if req.Verbatim && !snap.Stray {
		snap.Stray, snap.Archive.Target = true, snap.At // the time lets it expire
	}
	if err == nil {
		snap, _, err = n.Agent.Catalogue.Add(ctx, snap, true)
	}
	return view.Snapshot(n.Cluster.State(), snap), err
}

// extractDatabaseFromServerSnapshot has the server's node, which has the programs, dump a database from a snapshot of the server.
func (n *Restorer) extractDatabaseFromServerSnapshot(ctx context.Context, s *state.State, database state.Instance, req api.CopySnapshotRequest) (out api.Snapshot, _ error) {
	_, service, _ := state.SplitCustodyKey(database.Carrier)
	server, err := view.StateInstance(s, req.System, service)
	if err != nil {
		return out, err
	}
	return rpc.On(ctx, callCopySnapshot, n.Cluster.All, server.Node, req, func(ctx context.Context, req api.CopySnapshotRequest) (api.Snapshot, error) {
		snap, err := view.RefusalAsAPI(reconcile.KeptSnapshot(s, database.Carrier, req.FromCarrier))
		if err == nil {
			snap, err = n.Agent.Extract(ctx, s, server, database, snap)
		}
		return view.Snapshot(n.Cluster.State(), snap), err
	})
}

// CopyForRestore selects the services and the backup of a restore, and copies their snapshots. backups lists the backups on a remote, newest first.
func (n *Restorer) CopyForRestore(ctx context.Context, s *state.State, req api.WholeCopyRequest, backups func(context.Context, string) ([]api.Backup, error)) (out api.WholeCopy, err error) {
	status := view.Status(s, req.System, nil)
	if out.Services = []string{req.Service}; req.Service == "" {
		out.Services = new(status.ManagedStores()).Services()
	}
	switch {
	case req.Service == "" && (req.Generation != 0 || !req.At.IsZero() || req.FromCarrier != 0 || req.FromComponent != ""):
		return out, &api.Error{Code: api.CodeUsage, Message: "a time, a snapshot number or a former name is for one service, and none was named"}
	case len(out.Services) == 0:
		return out, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("no service of system %s has managed state (data that Isonomia snapshots and restores)", req.System), Hint: "Deploy the system first."}
	case req.Services != nil && !slices.Equal(req.Services, out.Services):
		return out, outdatedPlan("the restore would be of " + strings.Join(out.Services, ", "))
	case req.FromBackup != "" && req.At.IsZero() && (req.DryRun || len(out.Services) > 1): // a new backup may appear between their copies
		if out.Backup, out.BackupAt, err = recovery.SelectBackup(ctx, s, req.CopySnapshotRequest, backups); err != nil {
			return out, err
		}
		req.FromBackup = cmp.Or(out.Backup, req.FromBackup)
	}
	if !req.DryRun {
		return n.copySnapshots(ctx, status, req.CopySnapshotRequest, out)
	}
	out.Warnings, err = n.describeForeignLogins(ctx, req.CopySnapshotRequest, out.Services)
	return out, err
}

// copySnapshots copies all source snapshots into this system before anything is restored, and adds the requests that restore the copies to out. With
// several services, it skips those that the source lacks, and databases whose server is restored as a whole.
func (n *Restorer) copySnapshots(ctx context.Context, status api.Status, req api.CopySnapshotRequest, out api.WholeCopy) (_ api.WholeCopy, err error) {
	servers := map[string]string{} // by database
	for _, in := range status.Instances {
		if !in.Obsolete && in.Carrier != state.MirrorService {
			servers[in.Service] = in.Carrier
		}
	}
	withLogins, _, err := n.restoredServers(ctx, req, out.Services)
	if err != nil {
		return out, err
	}
	var copies []api.Snapshot
	req.WholeSystem = req.WholeSystem || len(out.Services) > 1
	serversFirst := func(a, b string) int { return cmp.Compare(servers[a], servers[b]) }
	for _, req.Service = range slices.SortedStableFunc(slices.Values(out.Services), serversFirst) {
		if server := servers[req.Service]; slices.ContainsFunc(copies, func(x api.Snapshot) bool { return x.Service == server }) {
			out.Notes = append(out.Notes, fmt.Sprintf("The data of %s is restored as part of the data of %s.", req.Service, server))
			continue
		}
		req.Verbatim = awaitsLogins(n.Cluster.State(), req, withLogins)
		switch snap, err := n.copySnapshot(ctx, req); {
		case err == nil:
			copies = append(copies, snap)
		case api.CodeOf(err) == api.CodeNotFound && cluster.AsError(err).Where == req.Service:
			out.Notes = append(out.Notes, fmt.Sprintf("%s keeps its data: %s.", req.Service, cluster.AsError(err).Message))
		default:
			return out, afterCopies(err, copies)
		}
	}
	if err := n.keepLogins(ctx, req, withLogins, copies); err != nil {
		return out, afterCopies(err, copies)
	}
	var copied api.Stores
	var notes []string
	for _, snap := range copies {
		copied = append(copied, api.Store{Service: snap.Service, Generation: snap.Generation})
		out.HasHostPaths = out.HasHostPaths || n.Cluster.Raft.State().Policy(req.System, snap.Service).HostPath != ""
		notes = append(notes, fmt.Sprintf("Copied the data to this system as snapshot %d of %s (%s).", snap.Generation, snap.Service, snap.Why))
	}
	if out.Notes = append(notes, out.Notes...); len(copied) > 0 {
		out.Restores, err = n.groupRestores(ctx, req.System, copied)
	}
	return out, afterCopies(err, copies)
}

// afterCopies adds to an error which services have got a copy, because a later restore would choose that as their newest snapshot.
func afterCopies(err error, copies []api.Snapshot) error {
	var services []string
	for _, snap := range copies {
		if !snap.Stray {
			services = append(services, snap.Service)
		}
	}
	if err == nil || len(services) == 0 {
		return err
	}
	e := *cluster.AsError(err)
	e.Message += "; nothing was restored, but the copy is now the newest snapshot of " + strings.Join(services, ", ")
	return &e
}

// The rest of this file lets requests reach snapshots that were taken under a service's former name. See state.DataSet.

// resolveFormerName rewrites a restore to use the service's current name, and returns the State in which to plan it. former is the component from
// which the snapshot must be copied first, or "".
func resolveFormerName(s *state.State, req api.RestoreRequest) (_ *state.State, _ api.RestoreRequest, former string) {
	source, r, ok := reconcile.FormerSource(s, reconcile.RestoreRequest{System: req.System, Service: req.Service, Generation: req.Generation, TakeOver: req.TakeOver})
	if req.Service = reconcile.PresentService(s, req.System, req.Service); !ok {
		return s, req, ""
	}
	req.Generation = source.Generation
	return reconcile.WithCopy(s, source, r), req, source.CustodyKey()
}

// copySnapshotFromFormerName copies a snapshot from the service's former name if needed, and returns a restore of the copy. It copies nothing for a
// restore that would be refused.
func (n *Restorer) copySnapshotFromFormerName(ctx context.Context, req api.RestoreRequest) (api.RestoreRequest, error) {
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return req, err
	}
	if set, _ := s.DataSetCalled(req.System, req.Service); len(set.Names) < 2 {
		req.Service = reconcile.PresentService(s, req.System, req.Service)
		return req, nil
	}
	s, req, former := resolveFormerName(n.withNomineeOf(ctx, s, req), req)
	if former == "" {
		return req, nil
	}
	if _, err := decideRestore(s, req); err != nil {
		return req, err
	}
	if err := checkAsPlanned(req, api.RestoreSource{Generation: req.Generation}); err != nil { // check the request now, because the snapshot's copy gets a new number
		return req, err
	}
	snap, err := n.CopySnapshot(ctx, api.CopySnapshotRequest{System: req.System, Service: req.Service, Generation: req.Generation, FromComponent: former})
	req.Generation = snap.Generation
	return req, err
}

// convertServerSnapshotToVolume has the volume's node, which has the image, convert a database server's snapshot into a volume snapshot.
func (n *Restorer) convertServerSnapshotToVolume(ctx context.Context, s *state.State, volume state.Instance, req api.CopySnapshotRequest) (api.Snapshot, error) {
	node := volume.Node
	if !s.IsMember(node) || s.Nodes.At(node).Down { // the volume's node is down, so convert the snapshot here, for a failover (take-over)
		node = n.Cluster.Self
	}
	return rpc.On(ctx, callCopySnapshot, n.Cluster.All, node, req, func(ctx context.Context, req api.CopySnapshotRequest) (api.Snapshot, error) {
		snap, err := view.RefusalAsAPI(reconcile.KeptSnapshot(s, volume.CustodyKey(), req.FromCarrier))
		if err == nil && snap.AwaitsRecovery() {
			snap, err = n.Agent.AsVolume(ctx, s, volume, snap)
		}
		return view.Snapshot(n.Cluster.State(), snap), err
	})
}
