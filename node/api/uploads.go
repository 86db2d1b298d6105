package api

import (
	"context"
	"net/http"
)

// UploadHeader has a random name of the client. The node keeps what a client uploads and builds from gc, until the
// client ends its upload or has been silent for two hours.
const UploadHeader = "Isonomia-Upload"

// EndUpload tells the node that this client will not deploy the packages that it has sent or built so far, unless it
// has done so. It sends nothing if there are none.
func (c *Client) EndUpload(ctx context.Context) error {
	if !c.uploading.Swap(false) {
		return nil
	}
	_, err := call[struct{}](ctx, c, dialTimeout, http.MethodPost, "/v1/objects/done", nil)
	return err
}
