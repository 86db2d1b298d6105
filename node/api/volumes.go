package api

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strconv"
)

// Volumes is the answer of GET /v1/volumes.
type Volumes struct {
	// Standings has the shared volumes with data, by service: "deployed", "kept" after an undeploy, or "tried" by failed deploys only.
	Standings map[string]string `json:"standings"`
}

// ImportRequest is the body of POST /v1/volumes/import.
type ImportRequest struct {
	System  string `json:"system"`
	Service string `json:"service"`
	Source  string `json:"source"` // 16 to 64 hexadecimal digits, which differ for each other archive
	Room    int64  `json:"room"`   // bytes that the data take on a disk
	// Server says that the service is an image with replicas, which stands in for the volume.
	Server bool `json:"server,omitempty"`
}

// Import says how far an import is.
type Import struct {
	Received int64  `json:"received"`           // bytes of the archive
	Snapshot string `json:"snapshot,omitempty"` // its id, once it is complete
}

// Volumes returns what the cluster has of a system's shared volumes.
func (c *Client) Volumes(ctx context.Context, system string) (Volumes, error) {
	return call[Volumes](ctx, c, imageTimeout, http.MethodGet, "/v1/volumes?consistent=1&system="+url.QueryEscape(system), nil)
}

// BeginImport begins the import of data for a volume, or finds the one of the same source.
func (c *Client) BeginImport(ctx context.Context, req ImportRequest) (Import, error) {
	return call[Import](ctx, c, imageTimeout, http.MethodPost, "/v1/volumes/import", req)
}

// SendImport sends a tar archive from an offset to its end, compressed with zstd.
func (c *Client) SendImport(ctx context.Context, req ImportRequest, offset int64, rest io.Reader) (out Import, err error) {
	q := url.Values{"system": {req.System}, "service": {req.Service}, "source": {req.Source}, "server": {strconv.FormatBool(req.Server)}, "offset": {strconv.FormatInt(offset, 10)}}
	resp, err := c.do(ctx, http.MethodPut, "/v1/volumes/import?"+q.Encode(), "application/zstd", rest)
	if err != nil {
		return out, err
	}
	defer resp.Body.Close()
	err = json.NewDecoder(resp.Body).Decode(&out)
	return out, c.translate(ctx, err)
}
