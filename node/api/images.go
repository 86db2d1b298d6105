package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"
)

// imageTimeout leaves the node time to fetch an image from other nodes.
const imageTimeout = 15 * time.Minute

// ImageRequest is the body of POST /v1/objects/image. It asks what the cluster has of a service's container image.
type ImageRequest struct {
	System    string       `json:"system"`
	Service   string       `json:"service"`
	Platform  string       `json:"platform"`            // as in "linux/amd64"
	Reference string       `json:"reference,omitempty"` // the image's name in a registry
	Layers    []ImageLayer `json:"layers,omitempty"`
	// Tree asks for one of the system's packages as ImageReply.Deployed, in place of Reference.
	Tree string `json:"tree,omitempty"`
}

// ImageLayer is a layer of an image.
type ImageLayer struct {
	Digest string `json:"digest"`
	Tree   string `json:"tree,omitempty"` // in a request: the id that the client remembers, if any
	Size   int64  `json:"size,omitempty"` // bytes in that tree
}

// ImageReply is what the cluster has of an image.
type ImageReply struct {
	Layered  bool           `json:"layered"`            // all nodes can run images with layers
	Flat     string         `json:"flat,omitempty"`     // the service's present package, if that is an image without layers
	Deployed *DeployedImage `json:"deployed,omitempty"` // what was last deployed under the reference
	Layers   []ImageLayer   `json:"layers,omitempty"`   // those of the request that need not be sent
	// Translation says how a Compose file is to be translated for the system: "current", or "first" if it was deployed so. It is
	// absent until all nodes support the current one.
	Translation string `json:"translation,omitempty"`
	// SecondCopy says that the data of a Compose file get a second copy by default: the system is new, or has had that from its start.
	SecondCopy bool `json:"second_copy,omitempty"`
	// KeepsProjects says that all nodes support PlanRequest.Project and the fields that follow it.
	KeepsProjects bool `json:"keeps_projects,omitempty"`
	// Sidecars says that all nodes support shared networks, devices, and the attributes writable, create_paths and start_if_unready.
	// Traefik's labels then become the ingress of a new project.
	Sidecars bool `json:"sidecars,omitempty"`
	// Nodes says what each node allows containers. It is absent without Sidecars.
	Nodes []ContainerRights `json:"nodes,omitempty"`
}

// ContainerRights is what the configuration of one node allows containers.
type ContainerRights struct {
	Node        string   `json:"node"`
	Devices     []string `json:"devices,omitempty"`
	HostNetwork bool     `json:"host_network,omitempty"`
	Privileged  bool     `json:"privileged,omitempty"`
}

// Values of ImageReply.Translation.
const (
	FirstTranslation   = "first"
	CurrentTranslation = "current"
)

// ComposeModelFile has the model that was made of a Compose file. Unless that was by the first translation, it begins with
// TranslationMark.
const (
	ComposeModelFile = "compose.hcl"
	TranslationMark  = "# translation 2"
)

// SecondCopyMark is a line of that file if ImageReply.SecondCopy held. It is there even if the project has no data yet.
const SecondCopyMark = "# data get a second copy by default"

// DeployedImage is the package of an image in a kept generation.
type DeployedImage struct {
	System string          `json:"system"`
	Tree   string          `json:"tree"`
	Config json.RawMessage `json:"config"` // its image.json
}

// FindImage asks what the cluster has of an image.
func (c *Client) FindImage(ctx context.Context, req ImageRequest) (ImageReply, error) {
	c.uploading.Store(true)
	return call[ImageReply](ctx, c, imageTimeout, http.MethodPost, "/v1/objects/image", req)
}

// ImageVersion tells people which container image a package is.
type ImageVersion struct {
	Name    string    `json:"name,omitempty"`    // in its registry; absent for a built image or an archive
	Digest  string    `json:"digest,omitempty"`  // of its manifest
	Version string    `json:"version,omitempty"` // of its program, if the image declares that
	Created time.Time `json:"created,omitzero"`
}

// ServiceImage is a row of GET /v1/images: the image that a service runs on one platform.
type ServiceImage struct {
	ImageVersion
	Service  string `json:"service"`
	Platform string `json:"platform"` // as in "linux/amd64"
	Package  string `json:"package"`  // its id in the cluster
	// Update is what the registry has. It is absent unless the registry was asked.
	Update *ImageUpdate `json:"update,omitempty"`
}

// ImageUpdate is a registry's answer about a deployed image.
type ImageUpdate struct {
	// Moved is the image that the same tag names now. It is absent if that is the deployed one.
	Moved *ImageVersion `json:"moved,omitempty"`
	// NewerTags has up to two tags with higher versions: the highest in the same series, and the highest of all.
	NewerTags []string `json:"newer_tags,omitempty"`
	// Error says why the registry could not be asked.
	Error string `json:"error,omitempty"`
}

// CheckImagesRequest is the body of POST /v1/images/check.
type CheckImagesRequest struct {
	System string `json:"system"`
}

// Images lists the images of a system's services. It asks no registry.
func (c *Client) Images(ctx context.Context, system string) ([]ServiceImage, error) {
	return call[[]ServiceImage](ctx, c, queryTimeout, http.MethodGet, "/v1/images?"+url.Values{"system": {system}}.Encode(), nil)
}
