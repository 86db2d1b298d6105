package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/previews"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
	"github.com/isonomia-mesh/isonomia/node/data/verify"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// A database's image sets passwords only when it fills an empty volume. So the snapshots of another system's database are copied as strays, and a sandbox
// turns them into snapshots with the logins of the system that gets them. The modules of database types set their logins after each restore.

// loginsOrder asks for snapshots that have the data of Copies, and the logins that a server has now.
type loginsOrder struct {
	System string
	Server previews.Database
	Stores []string       // all to which the server can write
	Copies []api.Snapshot // of some of those
	AtTime bool           // the results are for one restore to a point in time
}

var callKeepLogins = rpc.Call[loginsOrder, []api.Snapshot]{Pattern: "POST /keep-logins", From: rpc.Managers}

func isFromOtherSystem(system, from string) bool {
	return from != "" && from != cluster.SystemOf(system)
}

// restoredServers returns what previews.RestoredServers does, or nothing for a restore of the system's own data.
func (n *Restorer) restoredServers(ctx context.Context, req api.CopySnapshotRequest, services []string) ([]previews.RestoredServer, []previews.Part, error) {
	system := cluster.SystemOf(req.System)
	if !isFromOtherSystem(system, req.FromSystem) {
		return nil, nil, nil
	}
	s, err := n.Cluster.Read(ctx)
	if err == nil {
		err = n.checkRestoreIntoCopy(ctx, s, system, req.FromSystem, services...)
	}
	if err != nil {
		return nil, nil, err
	}
	var restored []string
	for _, service := range services {
		restored = append(restored, reconcile.PresentService(s, system, service))
	}
	databases := map[string][]previews.Database{}
	for _, r := range previews.Stores(s, system) {
		if r.Spec.Type != types.Volume && !r.Spec.Launch.Image {
			continue
		}
		if databases[r.Key], err = rpc.On(ctx, callDatabases, n.Cluster.Up, r.Node, r.Key, n.Agent.DatabasesIn); err != nil && slices.Contains(restored, r.Service) {
			return nil, nil, &api.Error{Code: api.CodeConflict, Hint: "If that node is lost, first take the data over: isonomia restore --take-over.",
				Message: fmt.Sprintf("nothing was changed: only %s knows whether %s has a database, whose logins must be kept: %v", s.NodeName(r.Node), r.Service, err)}
		}
	}
	servers, unrecognised, err := previews.RestoredServers(s, system, restored, databases)
	if err != nil {
		return nil, nil, &api.Error{Code: api.CodeConflict, Message: err.Error()}
	}
	return servers, unrecognised, nil
}

// awaitsLogins reports whether the copy for a service must pass through keepLogins.
func awaitsLogins(s *state.State, req api.CopySnapshotRequest, servers []previews.RestoredServer) bool {
	service := reconcile.PresentService(s, req.System, req.Service)
	return slices.ContainsFunc(servers, func(server previews.RestoredServer) bool { return slices.Contains(server.Restored, service) })
}

// keepLogins replaces in copies those of the servers' data.
func (n *Restorer) keepLogins(ctx context.Context, req api.CopySnapshotRequest, servers []previews.RestoredServer, copies []api.Snapshot) error {
	for _, server := range servers {
		order := loginsOrder{System: req.System, Server: server.Database, AtTime: !req.At.IsZero()}
		for _, part := range server.Parts {
			order.Stores = append(order.Stores, part.Holder.Service)
		}
		order.Copies = slices.DeleteFunc(slices.Clone(copies), func(x api.Snapshot) bool { return !slices.Contains(server.Restored, x.Service) })
		if len(order.Copies) == 0 {
			continue
		}
		node := server.Parts[0].Holder.Node // it is sure to be able to run the image
		if n.Cluster.State().Cluster.Sealed[node] == nil {
			node = cmp.Or(n.Cluster.Raft.Leader(), n.Cluster.Self)
		}
		made, err := rpc.On(ctx, callKeepLogins, n.Cluster.All, node, order, n.keepLoginsHere)
		if err != nil {
			return &api.Error{Code: api.CodeFailed, Hint: "Both systems need the same version of the database, and the same POSTGRES_USER. Restore all volumes of the database together.",
				Message: fmt.Sprintf("%s cannot keep its logins on the data of %s: %s", server.Service, req.FromSystem, cluster.AsError(err).Message)}
		}
		for _, snap := range made {
			copies[slices.IndexFunc(copies, func(x api.Snapshot) bool { return x.Service == snap.Service })] = snap
		}
	}
	return nil
}

// loginsRun is one run of keepLoginsHere.
type loginsRun struct {
	*Restorer
	loginsOrder
	state  *state.State
	own    map[string]state.Snapshot // the system's present data, by service; empty if it cannot be saved
	copies map[string]state.Snapshot
}

func (n *Restorer) keepLoginsHere(ctx context.Context, order loginsOrder) (made []api.Snapshot, err error) {
	defer n.Store.Hold().Release()
	run := &loginsRun{Restorer: n, loginsOrder: order, own: map[string]state.Snapshot{}, copies: map[string]state.Snapshot{}}
	if run.state, err = n.Cluster.Read(ctx); err != nil {
		return nil, err
	}
	defer run.dropCopies(context.WithoutCancel(ctx))
	if err := run.fetchCopies(ctx); err != nil {
		return nil, err
	}
	run.saveOwnData(ctx)
	var need int64
	for _, service := range order.Stores {
		need += max(n.States.RoomForDrill(ctx, run.own[service]), n.States.RoomForDrill(ctx, run.copies[service]))
	}
	err = n.Agent.Verifier.WithWorkbench(ctx, need, n.Deployer.Content.Unpacked(), func(drill.Message) {}, func(ctx context.Context, w verify.Workbench) (err error) {
		made, err = run.replaceLogins(ctx, w)
		return err
	})
	return made, err
}

func (k *loginsRun) fetchCopies(ctx context.Context) error {
	for _, copied := range k.Copies {
		r, err := view.StateInstance(k.state, k.System, copied.Service)
		if err == nil {
			k.copies[r.Service], err = view.RefusalAsAPI(reconcile.KeptSnapshot(k.state, r.CustodyKey(), copied.Generation))
		}
		if err == nil {
			err = k.States.Fetch(ctx, k.state, k.copies[r.Service])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// dropCopies deletes the snapshots with the other system's passwords. If that fails, they expire.
func (k *loginsRun) dropCopies(ctx context.Context) {
	var keys []string
	for _, snap := range query.SortedValues(k.copies) {
		keys = append(keys, snap.Key())
	}
	_, _ = k.Cluster.Raft.Propose(ctx, state.DropSnapshots{Keys: keys})
}

// saveOwnData does without what it cannot get, because a restore must be able to replace damaged data.
func (k *loginsRun) saveOwnData(ctx context.Context) {
	var parts []previews.Part
	for _, r := range previews.Stores(k.state, k.System) {
		if slices.Contains(k.Stores, r.Service) {
			parts = append(parts, previews.Part{Name: r.Service, Holder: r})
		}
	}
	if len(parts) == 0 {
		return
	}
	group, err := previews.SnapshotGroup(k.state, parts, time.Now())
	if err == nil {
		_, err = k.Agent.TakeTogether(ctx, k.state, group, "for its logins")
	}
	if err != nil {
		k.Log.Info("the logins of a database are taken from its last snapshot", "system", k.System, "service", k.Server.Service, "err", err)
	}
	s, err := k.Cluster.Read(ctx)
	for _, part := range parts {
		if err != nil {
			break
		}
		if snap, ok := s.NewestSnapshot(part.Holder.CustodyKey(), nil); ok && k.States.Fetch(ctx, s, snap) == nil {
			k.own[part.Name] = snap
		}
	}
}

func (k *loginsRun) replaceLogins(ctx context.Context, w verify.Workbench) (made []api.Snapshot, _ error) {
	whose := "this system's logins"
	if len(k.own) < len(k.Stores) || k.run(ctx, w, drill.SavingLogins, k.own) != nil {
		whose = "the logins of a new database, because this system's data could not be read"
		if err := errors.Join(w.Clear(), k.run(ctx, w, drill.SavingLogins, nil)); err != nil {
			return nil, err
		}
	}
	data := map[string]state.Snapshot{}
	for _, service := range k.Stores {
		if data[service] = k.copies[service]; data[service].ID == "" {
			data[service] = k.own[service]
		}
	}
	if err := k.run(ctx, w, drill.SettingLogins, data); err != nil {
		return nil, err
	}
	var stored []state.Snapshot
	for _, from := range query.SortedValues(k.copies) {
		holder, _ := query.WantedInstance(k.state, k.System, from.Service)
		snap := state.Snapshot{System: k.System, Service: from.Service, Container: from.Container, Type: holder.Spec.Type, Node: k.Cluster.Self, At: time.Now().UTC(),
			ProjectFiles: from.ProjectFiles, Why: from.Why + ", with " + whose}
		if k.AtTime {
			snap.Stray, snap.Archive.Target = true, from.Archive.Target
		}
		snap, err := k.States.ImportDir(ctx, snap, w.Files(from.Service))
		if err != nil {
			return nil, err
		}
		stored = append(stored, snap)
	}
	for _, snap := range stored {
		snap, _, err := k.Agent.Catalogue.Add(ctx, snap, true)
		if err != nil {
			return nil, err
		}
		made = append(made, view.Snapshot(k.Cluster.State(), snap))
	}
	return made, nil
}

// run starts the server on snapshots, which are given by service, and has it take a step.
func (k *loginsRun) run(ctx context.Context, w verify.Workbench, step drill.Stage, data map[string]state.Snapshot) error {
	server, _ := query.WantedInstance(k.state, k.System, k.Server.Service)
	o, earlier := drill.NewOrder(k.state, k.System), []string{}
	for _, r := range query.WithVolumes(k.state, server) {
		if r.IsMirror() {
			continue
		}
		m, err := k.newMember(ctx, k.state, r, nil)
		if err != nil {
			return err
		}
		if m.Snapshot = data[r.Service]; m.Snapshot.ID != "" {
			m.Keys = k.Deployer.Vault.All(r.CustodyKey())
		}
		if r.Service == server.Service {
			m.After, m.Database = earlier, drill.DatabaseStep{Step: step, Engine: k.Server.Engine, Name: server.Service, Volumes: state.SortedKeys(k.copies)}
		}
		if step == drill.SettingLogins && k.copies[r.Service].ID != "" {
			m.Yields = r.Service
		}
		o.Add(m)
		earlier = append(earlier, r.Service)
	}
	return w.Run(ctx, o)
}
