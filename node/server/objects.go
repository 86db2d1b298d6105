package server

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/build"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const maxMissing = 10_000 // ids in one question

// postMissing answers which objects of a package this node lacks, so that a client sends only those.
func (n *Server) postMissing(r *http.Request) (any, error) {
	req, err := decode[api.MissingRequest](r)
	if err != nil {
		return nil, err
	}
	if len(req.IDs) > maxMissing {
		return nil, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("a request can list at most %d object ids", maxMissing)}
	}
	ids, err := parseIDs(req.IDs)
	if err != nil {
		return nil, err
	}
	n.cfg.Content.BeginUpload(r.Header.Get(api.UploadHeader))
	out := api.MissingReply{IDs: []string{}}
	for _, id := range n.cfg.Store.Absent(ids) {
		out.IDs = append(out.IDs, id.String())
	}
	return out, nil
}

// postUploadDone lets gc have the packages that a client sent and did not deploy.
func (n *Server) postUploadDone(r *http.Request) (any, error) {
	n.cfg.Content.EndUpload(r.Header.Get(api.UploadHeader))
	return struct{}{}, nil
}

func parseIDs(hex []string) ([]snapshotstore.ID, error) {
	ids := make([]snapshotstore.ID, len(hex))
	for i, h := range hex {
		var err error
		if ids[i], err = snapshotstore.ParseID(h); err != nil {
			return nil, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%q is not an object id", h)}
		}
	}
	return ids, nil
}

// putObjects takes a stream of objects into the store; each is verified before it counts.
func (n *Server) putObjects(r *http.Request) (any, error) {
	n.cfg.Content.BeginUpload(r.Header.Get(api.UploadHeader))
	if _, err := n.cfg.Store.ReceiveObjects(r.Context(), r.Body); err != nil {
		return nil, fmt.Errorf("take in objects: %w", err)
	}
	// The frames end before the body does: an answer while the client still writes would cost it the connection.
	if _, err := io.Copy(io.Discard, io.LimitReader(r.Body, 1<<20)); err != nil {
		return nil, fmt.Errorf("take in objects: %w", err)
	}
	return struct{}{}, nil
}

func (n *Server) getTransfers(r *http.Request) (any, error) {
	return n.cfg.Deployer.Transfers(r.Context(), cluster.SystemOf(r.URL.Query().Get("system"))), nil
}

// postBuild streams the log of the build, and the package's tree at the end.
func (n *Server) postBuild(w http.ResponseWriter, r *http.Request) {
	req, err := decode[api.BuildRequest](r)
	if err == nil {
		err = build.Check(&req)
	}
	if err != nil {
		writeError(w, explain(r.Context(), err))
		return
	}
	n.cfg.Content.BeginUpload(r.Header.Get(api.UploadHeader))
	out := newLines(w)
	ev, err := n.cfg.Builds.Build(r.Context(), req, func(line string) error { return out.send(api.BuildEvent{Log: line}) })
	if err != nil {
		ev = api.BuildEvent{Error: explain(r.Context(), err)}
	}
	_ = out.send(ev)
}

// postImage tells a client which parts of an image the cluster already has, so that it need not download them from the registry.
func (n *Server) postImage(r *http.Request) (any, error) {
	req, err := decode[api.ImageRequest](r)
	if err != nil {
		return nil, err
	}
	if len(req.Layers) > image.MaxLayers {
		return nil, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("a request can list at most %d image layers", image.MaxLayers)}
	}
	req.System = cmp.Or(req.System, api.DefaultSystem)
	n.cfg.Content.BeginUpload(r.Header.Get(api.UploadHeader))
	s := n.cluster.State()
	return n.cfg.Images.Find(r.Context(), s, req, func(system string) bool { return access.MaySee(r.Context(), s, system) }), nil
}

// ImageChecker asks registries for newer images, and fills in the Update of each row. secret returns one of the system's
// secrets, or nil.
type ImageChecker func(ctx context.Context, images []api.ServiceImage, secret func(name string) []byte)

func (n *Server) getImages(r *http.Request) (any, error) {
	s, _, err := n.stateFor(r)
	if err != nil {
		return nil, err
	}
	return n.cfg.Images.List(r.Context(), s, cluster.SystemOf(r.URL.Query().Get("system"))), nil
}

func (n *Server) checkImages(ctx context.Context, req api.CheckImagesRequest) ([]api.ServiceImage, error) {
	system := cluster.SystemOf(req.System)
	images := n.cfg.Images.List(ctx, n.cluster.State(), system)
	switch {
	case len(images) == 0:
		return images, nil
	case n.cfg.CheckImages == nil:
		return nil, &api.Error{Code: api.CodeFailed, Message: "this node cannot query image registries", Hint: "Run isonomia images on your own machine."}
	}
	n.cfg.CheckImages(ctx, images, func(name string) []byte {
		secret, _ := n.door.reveal(ctx, api.SecretRequest{System: system, Name: name}) // without a registry login, the check explains how to set one
		return secret.Value
	})
	return images, nil
}
