package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/data/backup"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/view"
)

func (n *Server) getBackupRemotes(*http.Request) (any, error) {
	out, s := []api.Remote{}, n.cluster.State()
	for _, r := range s.Remotes.All() {
		out = append(out, backup.Describe(s, r))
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
	return rpc.OnLeader(ctx, callPlanRemote, n.cluster.All, req, n.cfg.Backups.Plan)
}

func (n *Server) pruneBackupsAsPlanned(ctx context.Context, req api.PruneRequest) (api.BackupOutcome, error) {
	return rpc.OnLeader(ctx, callPruneAsPlanned, n.cluster.All, req, n.cfg.Backups.Prune)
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
	return backup.Describe(s, remote), nil
}

func (n *Server) listBackups(ctx context.Context, remote string) ([]api.Backup, error) {
	return rpc.OnLeader(ctx, callBackups.WithQuery(url.Values{"remote": {remote}}), n.cluster.All, rpc.None{}, func(ctx context.Context, _ rpc.None) ([]api.Backup, error) {
		return n.cfg.Backups.List(ctx, remote)
	})
}

func (n *Server) getBackups(r *http.Request) (any, error) {
	all, err := n.listBackups(r.Context(), r.URL.Query().Get("remote"))
	s := n.cluster.Raft.State()
	for i, b := range all {
		all[i].Snapshots = slices.DeleteFunc(b.Snapshots, func(snap api.BackupSnapshot) bool { return !access.MaySee(r.Context(), s, snap.System) })
		all[i].Unrecovered = slices.DeleteFunc(b.Unrecovered, func(system string) bool { return !access.MaySee(r.Context(), s, system) })
	}
	return all, err
}

func (n *Server) getBackupProgress(r *http.Request) (any, error) {
	return rpc.OnLeader(r.Context(), callBackupProgress, n.cluster.All, rpc.None{}, rpc.Tell(n.cfg.Backups.Progress))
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
	for name := range s.Systems.Refs("") {
		if (system == "" || name == system) && access.MaySee(r.Context(), s, name) {
			for _, d := range view.UnsavedHostPaths(s, name) {
				out = append(out, api.BackupStatus{System: name, Service: d.Service, Label: d.Path, LeftOut: &d, Remotes: []api.OffsiteCopy{}, Survival: &api.Survival{}})
			}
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

func (n *Server) postBackupTask(kind state.RemoteTask) http.HandlerFunc {
	return handle(asked(func(ctx context.Context, req api.BackupRequest) (api.BackupReport, error) {
		lasting, cancel := n.outliveClient(ctx)
		defer cancel()
		return n.cfg.BackupTasks.Run(ctx, lasting, kind, req)
	}))
}

func (n *Server) serveBackupObjects(ctx context.Context, w http.ResponseWriter, q backup.ObjectsRequest) error {
	return streamBackupObjects(ctx, w, q, n.cfg.Backups.Lend)
}

func (n *Server) serveDrillObjects(ctx context.Context, w http.ResponseWriter, q drill.ObjectsRequest) error {
	return streamBackupObjects(ctx, w, q, n.cfg.Drills.Lend)
}

// streamBackupObjects streams a backup's objects to a node. After the first write it returns no error; the reader notices the missing end frame.
func streamBackupObjects[Q any](ctx context.Context, w io.Writer, q Q, lend backup.Lender[Q]) error {
	out := &objectStreamWriter{to: w}
	if err := lend(ctx, out, access.Node(ctx), q); !out.begun {
		return err
	}
	return nil
}

type objectStreamWriter struct {
	to    io.Writer
	begun bool
}

func (a *objectStreamWriter) Write(b []byte) (int, error) {
	a.begun = true
	return a.to.Write(b)
}

func (n *Server) drillRequest(r *http.Request) (api.DrillRequest, error) {
	req, err := decode[api.DrillRequest](r)
	if err != nil {
		return req, err
	}
	req.System = cluster.SystemOf(req.System)
	s, err := n.cluster.Read(r.Context())
	if err == nil {
		_, err = change.CheckDeployed(s, req.System, []string{req.Service}, "")
	}
	return req, err
}

// postDrill runs a restore drill (a test of a backup) on the leader, and streams its events to the client.
func (n *Server) postDrill(w http.ResponseWriter, r *http.Request) {
	req, err := n.drillRequest(r)
	switch leader := n.cluster.Raft.Leader(); {
	case err != nil:
		writeError(w, explain(r.Context(), err))
	case leader == n.cluster.Self:
		n.runDrillAsLeader(r.Context(), w, req)
	case leader == "" || access.Node(r.Context()) != "":
		writeError(w, rpc.ErrNoLeader)
	default:
		if err := rpc.Proxy(callDrill, w, r, n.cluster.All, leader, req, nil); err != nil {
			writeError(w, err)
		}
	}
}

func (n *Server) runDrillAsLeader(ctx context.Context, w http.ResponseWriter, req api.DrillRequest) {
	out, begun := newLines(w), false
	err := n.cfg.Drills.Drill(ctx, req, func(ev api.DrillEvent) { begun, _ = true, out.send(prepared(ctx, ev)) })
	if err != nil && begun {
		_ = out.send(api.DrillEvent{Error: explain(ctx, err)})
	} else if err != nil {
		writeError(w, explain(ctx, err))
	}
}

func (n *Server) postAcceptShrink(r *http.Request) (any, error) {
	req, err := n.drillRequest(r)
	if err != nil {
		return nil, err
	}
	return rpc.OnLeader(r.Context(), callAcceptShrink, n.cluster.All, req, n.cfg.Drills.Accept)
}

// runOrderedDrill runs a restore drill that the leader has ordered, until the leader disconnects.
func (n *Server) runOrderedDrill(ctx context.Context, w http.ResponseWriter, order drill.Order) error {
	out := newLines(w)
	report := n.cfg.Drills.Obey(ctx, access.Node(ctx), order, func(m drill.Message) { _ = out.send(m) })
	_ = out.send(drill.Message{Report: &report})
	return nil
}
