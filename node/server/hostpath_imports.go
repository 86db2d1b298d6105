package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/data/hostimport"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/server/resumable"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// An import of a host path is an ordinary import, whose archive comes from a node instead of from the client.

var (
	callSurveyHostPath = rpc.Call[hostimport.Request, hostimport.Found]{Pattern: "POST /survey-host-path", From: rpc.Managers, Idempotent: true}
	callReadHostPath   = rpc.Call[hostimport.Request, rpc.Stream]{Pattern: "POST /read-host-path", From: rpc.Managers, Idempotent: true, Bulk: true}
)

const maxHostPathsPerRequest = 256

func (n *Server) hostPathReader() hostimport.Reader {
	return hostimport.Reader{Node: n.cluster.Self, Name: n.cluster.Name, Allowed: n.cfg.Allowed, State: n.cluster.Raft.State, MainUser: n.cfg.Agent.MainUser}
}

// authorizeReadingHostPath refuses a caller who could not mount the path either.
func (n *Server) authorizeReadingHostPath(ctx context.Context, s *state.State, system, path string) (isShared bool, err error) {
	uses, isShared := plan.UsesOfReadingHostPath(s, system, path)
	return isShared, n.authorizeUses(ctx, s, &diff.Plan{System: system}, uses)
}

func (n *Server) findHostPaths(ctx context.Context, req api.HostPathsRequest) ([]api.HostPathData, error) {
	if len(req.Paths) > maxHostPathsPerRequest {
		return nil, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("at most %d host paths can become volumes at once", maxHostPathsPerRequest)}
	}
	s, err := n.cluster.Read(ctx)
	if err != nil {
		return nil, err
	}
	all := []api.HostPathData{}
	for _, path := range req.Paths {
		all = append(all, n.findHostPath(ctx, s, cluster.SystemOf(req.System), path))
	}
	return all, ctx.Err()
}

func (n *Server) findHostPath(ctx context.Context, s *state.State, system, path string) api.HostPathData {
	isShared, denied := n.authorizeReadingHostPath(ctx, s, system, path)
	data := api.HostPathData{Path: path, Writers: plan.WritersOfHostPath(s, system, path), Shared: isShared || isVolumeOfOtherSystem(s, system, path)}
	var used, nodes []string
	for _, r := range plan.LastUsersOfHostPath(s, system, path) {
		used = append(used, r.Node)
	}
	for _, id := range cluster.IDsByName(s) {
		node := s.Nodes.At(id)
		switch {
		case slices.Contains(used, id) || len(used) == 0 && s.IsMember(id) && node.Accepts(system) && denied == nil && !node.Down:
			nodes = append(nodes, id)
		case len(used) == 0 && s.IsMember(id) && node.Accepts(system):
			data.Unasked = append(data.Unasked, node.Name)
		}
	}
	for _, answer := range rpc.Each(nodes, func(id string) (hostimport.Found, error) {
		if denied != nil {
			return hostimport.Found{}, denied
		}
		return rpc.On(ctx, callSurveyHostPath, n.cluster.Up, id, hostimport.Request{System: system, Path: path}, n.hostPathReader().Survey)
	}) {
		found := answer.Value
		if found.Node = s.NodeName(answer.Node); answer.Err != nil {
			found.Error = asAPIError(answer.Err)
		} else if found.IsMissing && len(used) > 0 {
			found.Error = &api.Error{Code: api.CodeNotFound, Message: "the path does not exist any more", Hint: "Mount the disk that contains it."}
		}
		if len(used) > 0 || !found.IsMissing && !found.IsEmpty {
			data.Copies = append(data.Copies, found.HostPathCopy)
		}
	}
	return data
}

func asAPIError(err error) *api.Error {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e
	}
	return &api.Error{Code: api.CodeFailed, Message: err.Error()}
}

// isVolumeOfOtherSystem reports whether another system has turned the path, or one that overlaps with it, into a volume.
func isVolumeOfOtherSystem(s *state.State, system, path string) bool {
	for _, r := range s.Instances.Refs("") {
		if r.System != system && volumes.IsFormerHostPath(r.Service) {
			other := strings.TrimPrefix(view.Labels(s, r.System).Of(r.Service), label.Volume(""))
			if rights.IsWithin(path, other) || rights.IsWithin(other, path) {
				return true
			}
		}
	}
	return false
}

// pullImport fetches the rest of an import that postImport has begun.
func (n *Server) pullImport(ctx context.Context, req api.PullImportRequest) (api.Import, error) {
	if _, err := n.authorizeReadingHostPath(ctx, n.cluster.Raft.State(), cluster.SystemOf(req.System), req.Path); err != nil {
		return api.Import{}, err
	}
	return n.pullAuthorized(ctx, req)
}

// copyHostPath is change.Tasks.Copy. The caller's right to read the path was checked when its command was accepted.
func (n *Server) copyHostPath(ctx context.Context, system string, from api.HostPathImport, follow func(func() (done, total int64))) (id string, err error) {
	const attempts, pause = 15, 2 * time.Second // the agent of the path's node may be restarting
	for range attempts {
		id, err = n.copyHostPathOnce(ctx, system, from, follow)
		if code := api.CodeOf(err); code != api.CodeUnreachable && code != api.CodeStale || ctx.Err() != nil {
			break
		}
		wait.For(ctx, pause)
	}
	return id, err
}

func (n *Server) copyHostPathOnce(ctx context.Context, system string, from api.HostPathImport, follow func(func() (done, total int64))) (string, error) {
	node, _ := n.cluster.Raft.State().NodeByName(from.Node)
	found, err := rpc.On(ctx, callSurveyHostPath, n.cluster.Up, node.ID, hostimport.Request{System: system, Path: from.Path}, n.hostPathReader().Survey)
	switch {
	case err != nil:
		return "", cluster.AsError(err)
	case found.Error != nil:
		return "", found.Error
	case found.IsMissing:
		return "", errors.New("its files have disappeared")
	case found.InUse != "":
		return "", &api.Error{Code: api.CodeConflict, Message: found.InUse, Hint: "Stop the programs that write there, and run the command again."}
	}
	req := api.ImportRequest{System: system, Service: from.Service, Server: from.Server, Source: found.Source, Room: found.Room}
	at, err := n.imports.postImport(ctx, req)
	if u := n.imports.uploads.Find(state.CustodyKey(system, req.Service, importedServiceType(req.Server)), req.Source); u != nil && err == nil && at.Snapshot == "" {
		follow(func() (done, total int64) { return u.Received(), max(u.Received(), found.Bytes) })
	}
	if err == nil && at.Snapshot == "" {
		at, err = n.pullAuthorized(ctx, api.PullImportRequest{ImportRequest: req, Node: from.Node, Path: from.Path})
	}
	return at.Snapshot, err
}

// authorizeImports refuses a deployment that would import a host path which its caller may not read.
func (n *Server) authorizeImports(ctx context.Context, req api.DeployRequest) error {
	for _, from := range req.HostPaths {
		if req.Imports[from.Volume] != timelines.ComingImport {
			return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("the plan has no import that is to come for the volume %.80q", from.Volume)}
		}
		if _, err := n.authorizeReadingHostPath(ctx, n.cluster.Raft.State(), cluster.SystemOf(req.System), from.Path); err != nil {
			return err
		}
	}
	return nil
}

func (n *Server) pullAuthorized(ctx context.Context, req api.PullImportRequest) (api.Import, error) {
	s, system := n.cluster.Raft.State(), cluster.SystemOf(req.System)
	node, isKnown := s.NodeByName(req.Node)
	if !isKnown || !node.Accepts(system) {
		return api.Import{}, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("%.80q is no node that runs %s", req.Node, system)}
	}
	u := n.imports.uploads.Find(state.CustodyKey(system, req.Service, importedServiceType(req.Server)), req.Source)
	if u == nil {
		return api.Import{}, n.imports.importError(resumable.ErrBroken)
	}
	q := hostimport.Request{System: system, Path: req.Path, Source: req.Source, Offset: u.Received()}
	rest, w := io.Pipe()
	read := make(chan error, 1)
	go func() {
		err := n.readHostPathOn(ctx, w, node.ID, q)
		w.CloseWithError(err)
		read <- err
	}()
	id, err := u.Finish(q.Offset, rest)
	rest.Close()
	if refusal, ok := errors.AsType[*api.Error](<-read); ok && errors.Is(err, resumable.ErrBroken) {
		return api.Import{}, refusal
	}
	return api.Import{Received: u.Received(), Snapshot: id}, n.imports.importError(err)
}

func (n *Server) readHostPathOn(ctx context.Context, w io.Writer, node string, q hostimport.Request) error {
	if node == n.cluster.Self {
		return n.hostPathReader().WriteTar(ctx, w, q)
	}
	answer, err := rpc.Open(ctx, callReadHostPath, n.cluster.Peers, node, q)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	_, err = io.Copy(w, answer.Body)
	return err
}

// serveHostPath sends the archive to a manager. An error in the middle breaks the stream, and the manager's next attempt learns the reason.
func (n *Server) serveHostPath(ctx context.Context, w http.ResponseWriter, q hostimport.Request) error {
	sent := &noticingWriter{Writer: w}
	err := n.hostPathReader().WriteTar(ctx, sent, q)
	if err != nil && sent.hasWritten {
		panic(http.ErrAbortHandler)
	}
	return err
}

type noticingWriter struct {
	io.Writer
	hasWritten bool
}

func (w *noticingWriter) Write(b []byte) (int, error) {
	w.hasWritten = w.hasWritten || len(b) > 0
	return w.Writer.Write(b)
}
