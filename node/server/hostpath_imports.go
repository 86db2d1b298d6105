package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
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
	s, system := n.cluster.Raft.State(), cluster.SystemOf(req.System)
	if _, err := n.authorizeReadingHostPath(ctx, s, system, req.Path); err != nil {
		return api.Import{}, err
	}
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
