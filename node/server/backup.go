package server

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/data/backup"
	"github.com/isonomia-mesh/isonomia/node/peer"
	"github.com/isonomia-mesh/isonomia/node/view"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const (
	sharedRemoteCheckTimeout = 15 * time.Second
	maxWatchedWorkers        = 8 // limit for the nodes whose round-trip times throttle backup uploads; voters are always included
)

func (n *Server) newBackupManager() *backup.Manager {
	return backup.New(backup.Config{Replica: n.cluster.Replica, Keys: n.cfg.Upkeep, Store: n.cfg.Store, RoundTrips: n.peerRoundTripTimes, NotSharing: n.managersWithoutRemoteDir,
		TakeFinalSnapshot: n.takeFinalSnapshot, Emit: n.cfg.Emit, Log: n.cfg.Log,
		Sources: func(nodes []string) []snapshotstore.Source {
			n.cfg.States.UseKey(n.cluster.Raft.State()) // the snapshot store needs the key to verify the data that the source nodes send
			return n.cfg.Content.Sources(nodes)
		}})
}

// Uploading returns the keys of the snapshots that this node is backing up.
func (n *Server) Uploading() map[string]bool { return n.backups.Uploading() }

// Depot returns the backup.Depot with which this node stores snapshots on backup remotes.
func (n *Server) Depot() backup.Depot {
	return backup.Depot{Manager: n.backups, Cluster: n.cluster.All, Dir: n.cfg.Dir}
}

func (n *Server) peerRoundTripTimes() map[string]time.Duration {
	trips, voters := map[string]time.Duration{}, n.cluster.Voters()
	for id, node := range n.cluster.Raft.State().Nodes.Refs("") {
		if id == n.cluster.Self || node.Down || len(trips) >= maxWatchedWorkers && !slices.Contains(voters, id) {
			continue
		}
		if trip := n.cluster.Mesh.Latency(id); trip > 0 {
			trips[id] = trip
		}
	}
	return trips
}

func (n *Server) managersWithoutRemoteDir(ctx context.Context, remote string) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, sharedRemoteCheckTimeout)
	defer cancel()
	s := n.cluster.Raft.State()
	var managers []string
	for id, node := range s.Nodes.Refs("") {
		if id != n.cluster.Self && node.Server && !node.Down && !node.Left && !node.Removed {
			managers = append(managers, id)
		}
	}
	for _, a := range peer.Each(managers, func(id string) (rpc.None, error) {
		return rpc.Ask(ctx, callSharesRemote, n.cluster.Peers, id, rpc.Text(remote))
	}) {
		if a.Err != nil {
			names = append(names, s.NodeName(a.Node))
		}
	}
	slices.Sort(names)
	return names
}

func (n *Server) handleSharesRemoteDir(ctx context.Context, name rpc.Text) (rpc.None, error) {
	s, err := n.cluster.Read(ctx)
	if err != nil {
		return rpc.None{}, err
	}
	return rpc.None{}, backup.SharesDirectory(ctx, s, string(name))
}

func (n *Server) getBackupRemotes(*http.Request) (any, error) {
	out := []api.Remote{}
	for _, r := range n.cluster.State().Remotes.All() {
		out = append(out, backup.Describe(r))
	}
	return out, nil
}

func (n *Server) changeBackupRemote(call rpc.Call[api.RemoteRequest, api.RemoteChanged], change rpc.Func[api.RemoteRequest, api.RemoteChanged]) http.HandlerFunc {
	return handle(asked(func(ctx context.Context, req api.RemoteRequest) (api.RemoteChanged, error) {
		out, err := rpc.OnLeader(ctx, call, n.cluster.All, req, change)
		if err == nil {
			n.cluster.AwaitIndex(ctx, out.Index)
		}
		return out, err
	}))
}

func (n *Server) planBackupRemoteChange(ctx context.Context, req api.RemotePlanRequest) (api.RemotePlan, error) {
	return rpc.OnLeader(ctx, callPlanRemote, n.cluster.All, req, n.backups.Plan)
}

func (n *Server) pruneBackupsAsPlanned(ctx context.Context, req api.PruneRequest) (api.BackupOutcome, error) {
	return rpc.OnLeader(ctx, callPruneAsPlanned, n.cluster.All, req, n.backups.Prune)
}

func (n *Server) deleteBackupRemote(r *http.Request) (any, error) {
	s, err := n.cluster.Read(r.Context())
	if err != nil {
		return nil, err
	}
	remote, err := backup.Named(s, r.PathValue("name"))
	if err != nil {
		return nil, err
	}
	query := r.URL.Query()
	removal, err := backup.Removal(s, remote.Name, query.Get("drop_snapshots") != "", query.Get("seal"))
	if err != nil {
		return nil, err
	}
	if err := n.cluster.Propose(r.Context(), removal); err != nil {
		return nil, err
	}
	n.cfg.Emit(api.Event{Kind: api.EventBackup, By: access.Asker(r.Context(), ""), Message: fmt.Sprintf("backup remote %s was removed; its backups remain in %s", remote.Name, remote.URL)})
	return backup.Describe(remote), nil
}

func (n *Server) getBackups(r *http.Request) (any, error) {
	query := r.URL.Query()
	all, err := rpc.OnLeader(r.Context(), callBackups.WithQuery(query), n.cluster.All, rpc.None{}, func(ctx context.Context, _ rpc.None) ([]api.Backup, error) {
		return n.backups.List(ctx, query.Get("remote"))
	})
	s := n.cluster.Raft.State()
	for i, b := range all {
		all[i].Snapshots = slices.DeleteFunc(b.Snapshots, func(snap api.BackupSnapshot) bool { return !access.MaySee(r.Context(), s, snap.System) })
	}
	return all, err
}

func (n *Server) getBackupProgress(r *http.Request) (any, error) {
	return rpc.OnLeader(r.Context(), callBackupProgress, n.cluster.All, rpc.None{}, tell(n.backups.Progress))
}

func (n *Server) getBackupStatus(r *http.Request) (any, error) {
	s, system := n.cluster.State(), r.URL.Query().Get("system")
	out := []api.BackupStatus{}
	for _, inst := range append(backup.ManagedStates(s), backup.UndeployedStates(s)...) {
		if (system == "" || inst.System == system) && access.MaySee(r.Context(), s, inst.System) {
			status := backup.Status(s, inst, time.Now())
			status.Label = view.Labels(s, inst.System).Services[inst.Service]
			out = append(out, status)
		}
	}
	return out, nil
}

// postRecoverSite recovers systems from another cluster's backup. It streams the progress, and the result at the end.
func (n *Server) postRecoverSite(w http.ResponseWriter, r *http.Request) {
	req, err := decode[api.SiteRecoveryRequest](r)
	if s := n.cluster.State(); err == nil && s.Cluster.ID != "" && !s.IsUpgraded() { // a backup's files are new to this cluster
		err = change.UpgradeUnfinished(s)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	out, begun := newLines(w), false
	result, err := n.cfg.Recoverer.Site(r.Context(), req, access.Asker(r.Context(), ""), func(ev api.RecoveryEvent) {
		begun = true
		_ = out.send(ev) // a write error can be ignored: a client that disconnects cancels the context
	})
	switch {
	case err == nil:
		_ = out.send(api.RecoveryEvent{Result: &result})
	case begun:
		_ = out.send(api.RecoveryEvent{Error: cluster.AsError(err)})
	default:
		writeError(w, err)
	}
}
