package api

import (
	"context"
	"net/http"
)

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
