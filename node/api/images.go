package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"
)

// findImageTimeout leaves the node time to fetch an image from other nodes.
const findImageTimeout = 15 * time.Minute

// ImageRequest is the body of POST /v1/objects/image. It asks which parts of a service's container image the cluster already has.
type ImageRequest struct {
	System    string       `json:"system"`
	Service   string       `json:"service"`
	Platform  string       `json:"platform"`            // as in "linux/amd64"
	Reference string       `json:"reference,omitempty"` // the image's name in a registry
	Layers    []ImageLayer `json:"layers,omitempty"`
	// Tree is the id of a package of the system to return as ImageReply.Deployed. Set it instead of Reference.
	Tree string `json:"tree,omitempty"`
}

// ImageLayer is a layer of an image.
type ImageLayer struct {
	Digest string `json:"digest"`
	Tree   string `json:"tree,omitempty"` // in a request, the layer's id in the cluster's store, if the client remembers one
	Size   int64  `json:"size,omitempty"` // size in bytes of the layer's files
}

// ImageReply says which parts of a container image the cluster already has.
type ImageReply struct {
	Flat     string         `json:"flat,omitempty"`     // id of the service's current package, if that is an image without layers
	Deployed *DeployedImage `json:"deployed,omitempty"` // the image that was last deployed under the requested reference
	Layers   []ImageLayer   `json:"layers,omitempty"`   // the requested layers that the cluster has, and that need not be uploaded
}

// DeployedImage is the stored package of a container image that a generation in the history uses.
type DeployedImage struct {
	System string          `json:"system"`
	Tree   string          `json:"tree"`
	Config json.RawMessage `json:"config"` // contents of the package's image.json
}

// FindImage asks which parts of a container image the cluster already has.
func (c *Client) FindImage(ctx context.Context, req ImageRequest) (ImageReply, error) {
	c.uploading.Store(true)
	return call[ImageReply](ctx, c, findImageTimeout, http.MethodPost, "/v1/objects/image", req)
}

// ImageVersion tells users which container image a package came from.
type ImageVersion struct {
	Name    string    `json:"name,omitempty"`    // the image's name in its registry; absent for a built image or an archive
	Digest  string    `json:"digest,omitempty"`  // digest of the image manifest
	Version string    `json:"version,omitempty"` // version of the program in the image, if the image declares one
	Created time.Time `json:"created,omitzero"`
	// InsecureRegistry says that the deployer allowed plain HTTP for the image's registry.
	InsecureRegistry bool `json:"insecure_registry,omitempty"`
}

// ServiceImage is a row of GET /v1/images: the image that a service runs on one platform.
type ServiceImage struct {
	ImageVersion
	Service  string `json:"service"`
	Label    string `json:"label,omitempty" text:"label"` // as in Instance
	Platform string `json:"platform"`                     // as in "linux/amd64"
	Package  string `json:"package"`                      // id of the image's package in the cluster
	// Update describes newer images in the registry. It is absent unless the registry was queried.
	Update *ImageUpdate `json:"update,omitempty"`
}

// ImageUpdate is a registry's answer about a deployed image.
type ImageUpdate struct {
	// Moved is the image that the deployed tag now points to. It is absent if the tag still points to the deployed image.
	Moved *ImageVersion `json:"moved,omitempty"`
	// NewerTags has up to two tags with higher versions: the highest in the same series, and the highest of all.
	NewerTags []string `json:"newer_tags,omitempty"`
	// Error says why the tag's image, or the repository's other tags, could not be compared with the deployed image.
	Error string `json:"error,omitempty"`
	// UpToDate says that everything was compared, and that nothing is newer.
	UpToDate bool `json:"up_to_date"`
}

// CheckImagesRequest is the body of POST /v1/images/check.
type CheckImagesRequest struct {
	System string `json:"system"`
}

// Images lists the images of a system's services, without contacting any registry.
func (c *Client) Images(ctx context.Context, system string) ([]ServiceImage, error) {
	return call[[]ServiceImage](ctx, c, queryTimeout, http.MethodGet, "/v1/images?"+url.Values{"system": {system}}.Encode(), nil)
}
