package server

import (
	"fmt"
	"io"
	"net/http"

	"github.com/isonomia-mesh/isonomia/node/api"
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
