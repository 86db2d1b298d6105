package server

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/activate/modules/dumps"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/view"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

func (n *Server) getSnapshots(r *http.Request) (any, error) {
	s, _, err := n.stateFor(r)
	if err != nil {
		return nil, err
	}
	return view.Snapshots(s, cluster.SystemOf(r.URL.Query().Get("system")), r.URL.Query().Get("service")), nil
}

func (n *Server) getCopies(r *http.Request) (any, error) {
	s, _, err := n.stateFor(r)
	if err != nil {
		return nil, err
	}
	return n.cfg.Collector.Copies(r.Context(), s, cluster.SystemOf(r.URL.Query().Get("system")), r.URL.Query().Get("service")), nil
}

// stateForCopy returns the leader's State, unless the caller may not copy data from the system.
func stateForCopy(ctx context.Context, c *cluster.Client, from string) (*state.State, error) {
	s, err := c.Read(ctx)
	if err == nil && !access.MaySee(ctx, s, from) { // MaySee is enough, because a user has the same role in all their systems
		return nil, &api.Error{Code: api.CodeDenied, Message: "refused: copying this snapshot needs the right to deploy system " + from + " too", Hint: "Ask an admin."}
	}
	return s, err
}

func (n *Server) postCopySnapshot(ctx context.Context, req api.CopySnapshotRequest) (api.Snapshot, error) {
	if _, err := stateForCopy(ctx, n.cluster, req.FromSystem); err != nil {
		return api.Snapshot{}, err
	}
	req.System = cluster.SystemOf(req.System)
	return n.cfg.Restorer.CopySnapshot(ctx, req)
}

func (n *Server) postRestorePath(ctx context.Context, req api.RestorePathRequest) (api.RestoredPath, error) {
	if _, err := stateForCopy(ctx, n.cluster, cmp.Or(req.FromSystem, cluster.SystemOf(req.System))); err != nil {
		return api.RestoredPath{}, err
	}
	return n.cfg.Restorer.RestorePath(ctx, req)
}

func (n *Server) postWholeCopy(ctx context.Context, req api.WholeCopyRequest) (api.WholeCopy, error) {
	s, err := stateForCopy(ctx, n.cluster, req.FromSystem)
	if err != nil {
		return api.WholeCopy{}, err
	}
	req.System = cluster.SystemOf(req.System)
	return n.cfg.Restorer.CopyForRestore(ctx, s, req, n.listBackups)
}

// Requests about the content of snapshots: export and import as plain archives, differences between two, and a check of
// all stores.

// asked finds the snapshot that a query names, and fetches it to this node.
func (n *Server) asked(r *http.Request, generation string) (state.Snapshot, snapshotstore.ID, error) {
	q := r.URL.Query()
	number, err := strconv.ParseUint(cmp.Or(q.Get(generation), "0"), 10, 64)
	if err != nil {
		return state.Snapshot{}, snapshotstore.ID{}, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%q is not the number of a snapshot", q.Get(generation))}
	}
	s, _, err := n.stateFor(r)
	if err != nil {
		return state.Snapshot{}, snapshotstore.ID{}, err
	}
	system := cluster.SystemOf(q.Get("system"))
	service, container, _ := strings.Cut(q.Get("service"), "/")
	snap, found := reconcile.SnapshotInHistory(s, system, service, number)
	if !found || container != "" {
		container = cmp.Or(container, view.PresentContainer(s, system, service))
		snap, err = view.RefusalAsAPI(reconcile.KeptSnapshot(s, state.CustodyKey(system, service, container), number))
	}
	if err == nil {
		err = n.cfg.States.Reach(r.Context(), s, snap)
	}
	if err != nil {
		return state.Snapshot{}, snapshotstore.ID{}, err
	}
	id, err := snapshotstore.ParseID(snap.ID)
	return snap, id, err
}

// getArchive sends a snapshot as a tar archive. After an error the connection is cut, so that nobody takes the archive
// for complete.
func (n *Server) getArchive(w http.ResponseWriter, r *http.Request) {
	snap, id, err := n.asked(r, "generation")
	if err != nil {
		writeError(w, explain(r.Context(), err))
		return
	}
	w.Header().Set("Content-Type", "application/x-tar")
	stored := func(w io.Writer) error { return n.cfg.States.Export(r.Context(), snap, r.URL.Query().Get("path"), w) }
	if err := volumes.Export(snap, w, stored); errors.Is(err, tree.ErrNoPath) {
		writeError(w, &api.Error{Code: api.CodeNotFound, Message: err.Error(), Hint: "Paths are relative to the top directory of the service's data."})
	} else if err != nil {
		n.cfg.Log.Warn("sending a snapshot as an archive failed", "snapshot", id, "err", err)
		panic(http.ErrAbortHandler)
	}
}

// putArchive stores an archive as the newest snapshot of a service; nothing is restored.
func (n *Server) putArchive(r *http.Request) (any, error) {
	q := r.URL.Query()
	s, _, err := n.stateFor(r)
	if err != nil {
		return nil, err
	}
	inst, err := view.StateInstance(s, cluster.SystemOf(q.Get("system")), q.Get("service"))
	if err == nil && !s.IsLost(inst.CustodyKey()) {
		inst, err = view.Custodian(s, inst.System, inst.Service)
	}
	if err != nil {
		return nil, err
	}
	n.cfg.States.UseKey(s)
	key, err := n.cfg.States.Key(r.Context(), inst.CustodyKey())
	if err != nil {
		return nil, err
	}
	// A small archive can unpack to any size. An archive that does not fit here could not be restored here.
	space, err := disk.SpaceAt(n.cfg.Dir)
	if err != nil {
		return nil, err
	}
	var info snapshotstore.StateInfo
	warnings, err := receive(s, inst, r.Body, func(file string, content io.Reader) (err error) {
		info, err = n.cfg.Store.ImportTar(r.Context(), content, snapshotstore.ImportOptions{Foreign: true, Owners: volumes.OwnersIn(s, inst.InstanceSpec), Key: key, File: file,
			Limits: snapshotstore.Limits{Bytes: uint64(max(space.Free, 1))}})
		return err
	})
	var entry *snapshotstore.EntryError
	var wrong *dumps.Refusal
	switch {
	case errors.As(err, &wrong):
		return nil, &api.Error{Code: api.CodeUsage, Message: wrong.Why, Hint: wrong.Hint}
	case errors.Is(err, snapshotstore.ErrTar), errors.As(err, &entry):
		return nil, &api.Error{Code: api.CodeUsage, Message: err.Error()}
	case err != nil:
		return nil, err
	case info.Files == 0:
		return nil, &api.Error{Code: api.CodeUsage, Message: "the archive has no files", Hint: "Restoring it would leave the service without data."}
	}
	snap, fresh, err := n.cfg.Agent.Catalogue.Add(r.Context(), state.Snapshot{System: inst.System, Service: inst.Service, Container: inst.Container, Type: inst.Spec.Type,
		ID: info.Root.String(), Size: int64(info.Bytes), Stored: int64(info.Stored), Files: int64(info.Files), Node: n.cluster.Self, At: time.Now().UTC(),
		Ownership: true, Why: "imported", Encrypted: key != nil}, true)
	return api.SnapshotTaken{Snapshot: view.Snapshot(n.cluster.State(), snap), New: fresh, Warnings: warnings}, err
}

// receive passes an upload for an instance to store. What is for a database is checked on the way.
func receive(s *state.State, r state.Instance, upload io.Reader, store dumps.Store) (warnings []string, err error) {
	if !dumps.Takes(r.Spec.Type) {
		if err = store("", upload); r.Replicates && errors.Is(err, tar.ErrHeader) {
			err = &api.Error{Code: api.CodeUsage, Message: r.Service + " is a database server, and can import only a tar archive of a data directory",
				Hint: "To import a dump, specify the service of the database instead of the server."}
		}
		return nil, err
	}
	node := s.Nodes.At(r.Node)
	to := dumps.Target{Type: r.Spec.Type, Server: inventory.ServerOf(r.InstanceSpec).VersionOn(node), Locale: types.Locale.In(r.Spec.Settings)}
	if to.Newest = types.MajorVersion(to.Server); to.Newest != 0 {
		for _, x := range types.Installations(node.Attributes) {
			to.Newest = max(to.Newest, x.Major)
		}
	}
	return dumps.Receive(upload, to, store)
}

func (n *Server) getDiff(r *http.Request) (any, error) {
	_, a, err := n.asked(r, "from")
	if err != nil {
		return nil, err
	}
	_, b, err := n.asked(r, "to")
	if err != nil {
		return nil, err
	}
	out := api.SnapshotDiff{Changes: []api.SnapshotChange{}}
	err = n.cfg.Store.DiffState(r.Context(), a, b, func(c snapshotstore.Change) error {
		if len(out.Changes) == view.MaxPaths {
			out.More = true
			return fs.SkipAll
		}
		change := api.SnapshotChange{Path: c.Path, What: "changed"}
		if c.Old != nil {
			change.Old = int64(c.Old.Size)
		} else {
			change.What = "added"
		}
		if c.New != nil {
			change.New = int64(c.New.Size)
		} else {
			change.What = "removed"
		}
		out.Changes = append(out.Changes, change)
		return nil
	})
	return out, err
}

// checkStore reads everything in this node's store, and fetches damaged objects from other nodes.
func (n *Server) checkStore(ctx context.Context, req api.CheckRequest) api.NodeCheck {
	began := time.Now()
	n.cfg.States.UseKey(n.cluster.Raft.State())
	out, err := n.cfg.Content.Check(ctx)
	out.Node = n.cluster.Name // State may not have it yet
	if err == nil {
		err = n.cfg.Agent.Catalogue.VerifyHeld(ctx)
	}
	if err != nil {
		out.Error = err.Error()
	}
	out.Took = time.Since(began) // each test restore has a time of its own
	if req.Restore {
		out.AddTestRestores(n.cfg.Agent.Verifier.Newest(ctx))
	}
	return out
}

// postCheck lets every live node check its store, all at once.
func (n *Server) postCheck(ctx context.Context, req api.CheckRequest) (any, error) {
	here := func(ctx context.Context, req api.CheckRequest) ([]api.NodeCheck, error) {
		return []api.NodeCheck{n.checkStore(ctx, req)}, nil
	}
	if access.Node(ctx) != "" {
		return here(ctx, req)
	}
	var all []api.NodeCheck
	for _, a := range rpc.OnEach(ctx, callCheck, n.cluster.Up, cluster.IDsByName(n.cluster.State()), req, here) {
		why := ""
		switch {
		case a.Err == nil && len(a.Value) == 1:
			all = append(all, a.Value...)
			continue
		case errors.Is(a.Err, cluster.ErrNodeIsDown):
			why = a.Err.Error()
		default:
			why = fmt.Sprintf("the node does not answer: %v", a.Err)
		}
		all = append(all, api.NodeCheck{Node: n.cluster.State().NodeName(a.Node), Problems: []string{}, Lost: []string{}, Error: why})
	}
	return all, nil
}
