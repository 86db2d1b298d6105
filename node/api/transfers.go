package api

import (
	"context"
	"net/http"
	"net/url"
)

// TransferKind says what a node is fetching.
type TransferKind string

// Values of TransferKind.
const (
	TransferPackage  TransferKind = "package"
	TransferSnapshot TransferKind = "snapshot"
)

// Transfer is a row of GET /v1/transfers: a package or snapshot that a node is downloading.
type Transfer struct {
	Node  string       `json:"node"`
	Kind  TransferKind `json:"kind"`
	Of    string       `json:"of"`    // the id of a package; for a snapshot, SYSTEM/SERVICE/CONTAINER
	Done  int64        `json:"done"`  // uncompressed bytes that the node has so far
	Total int64        `json:"total"` // total bytes; 0 until known
}

// Transfers lists the transfers that a deployment of the system waits for.
func (c *Client) Transfers(ctx context.Context, system string) ([]Transfer, error) {
	return call[[]Transfer](ctx, c, queryTimeout, http.MethodGet, "/v1/transfers?"+url.Values{"system": {system}}.Encode(), nil)
}

// UploadHeader carries a random id of the client. The node protects that client's uploads and builds from garbage collection until the client ends
// its upload, or has been silent for two hours.
const UploadHeader = "Isonomia-Upload"

// EndUpload lets the node garbage-collect the packages that this client uploaded or built but did not deploy. Without uploads, it sends nothing.
func (c *Client) EndUpload(ctx context.Context) error {
	if !c.uploading.Swap(false) {
		return nil
	}
	_, err := call[struct{}](ctx, c, dialTimeout, http.MethodPost, "/v1/objects/done", nil)
	return err
}
