package api

import (
	"context"
	"net/http"
)

// HostPathsRequest is the body of POST /v1/volumes/host-paths: which nodes have files at these paths, which are to become volumes?
type HostPathsRequest struct {
	System string   `json:"system"`
	Paths  []string `json:"paths"`
}

// HostPathData says where the files of a host path are.
type HostPathData struct {
	Path string `json:"path"`
	// Copies has the nodes that have files there or may have some. If the system has used the path, only the nodes on which it did are listed.
	Copies []HostPathCopy `json:"copies,omitempty"`
	// Unasked names the nodes that are down, or all nodes if the caller may not use the path.
	Unasked []string `json:"unasked,omitempty"`
	// Writers names the system's services that run, and may write to the path.
	Writers []string `json:"writers,omitempty"`
	// Shared says that another system has the same path, on a node or as a volume.
	Shared bool `json:"shared,omitempty"`
}

// HostPathCopy is the content of a host path on one node.
type HostPathCopy struct {
	Node   string `json:"node"`
	IsFile bool   `json:"is_file,omitempty"`
	Bytes  int64  `json:"bytes"`
	Room   int64  `json:"room"`             // as in ImportRequest
	Source string `json:"source,omitempty"` // as in ImportRequest; it changes whenever a file does
	InUse  string `json:"in_use,omitempty"` // which program has a file open for writing
	Error  *Error `json:"error,omitempty"`  // why the files cannot be imported
}

// PullImportRequest is the body of POST /v1/volumes/import/pull.
type PullImportRequest struct {
	ImportRequest
	Node string `json:"node"`
	Path string `json:"path"`
}

// FindHostPaths looks on the nodes for the files of host paths. It takes as long as the nodes need to list them.
func (c *Client) FindHostPaths(ctx context.Context, req HostPathsRequest) ([]HostPathData, error) {
	return call[[]HostPathData](ctx, c, noTimeout, http.MethodPost, "/v1/volumes/host-paths", req)
}

// PullImport is like SendImport, but the data comes from a host path of a node.
func (c *Client) PullImport(ctx context.Context, req PullImportRequest) (Import, error) {
	return call[Import](ctx, c, noTimeout, http.MethodPost, "/v1/volumes/import/pull", req)
}
