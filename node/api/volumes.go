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
	// Standings has the status of each shared volume with data, by service: "deployed", "kept" after an undeploy, or "tried" if only failed deploys
	// used it.
	Standings map[string]string `json:"standings"`
	// Imported names the deployed volumes whose current data began with an import.
	Imported []string `json:"imported,omitempty"`
}

// ImportRequest is the body of POST /v1/volumes/import.
type ImportRequest struct {
	System  string `json:"system"`
	Service string `json:"service"`
	Source  string `json:"source"` // 16 to 64 hexadecimal digits that uniquely identify the archive
	Room    int64  `json:"room"`   // bytes of disk space that the unpacked data needs
	// Server is set if the service is a replicated database container that has taken the volume's place.
	Server bool `json:"server,omitempty"`
}

// Import is the progress of importing an archive into a volume.
type Import struct {
	Received int64  `json:"received"`           // bytes of the archive received so far
	Snapshot string `json:"snapshot,omitempty"` // id of the resulting snapshot, once the import is complete
}

// Volumes returns which of a system's shared volumes have data in the cluster.
func (c *Client) Volumes(ctx context.Context, system string) (Volumes, error) {
	return call[Volumes](ctx, c, findImageTimeout, http.MethodGet, "/v1/volumes?consistent=1&system="+url.QueryEscape(system), nil)
}

// BeginImport starts importing data into a volume, or returns the existing import with the same Source, so that it can be resumed.
func (c *Client) BeginImport(ctx context.Context, req ImportRequest) (Import, error) {
	return call[Import](ctx, c, findImageTimeout, http.MethodPost, "/v1/volumes/import", req)
}

// SendImport uploads the rest of a tar archive, starting at offset. rest must be compressed with zstd.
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
