package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// ComposeModelFile is the name of the HCL model translated from a Compose file.
const ComposeModelFile = "compose.hcl"

// Translation is what one translation of a Compose project leaves for the next. Unlike the Project, the cluster always keeps it.
type Translation struct {
	// TraefikLabels says that Traefik's labels become ingresses unless the Compose file turns that off.
	TraefikLabels bool `json:"traefik_labels,omitempty"`
	// PrivateNetworks says that the model has services that release a471ed3 translated, which kept even external networks to the project.
	PrivateNetworks bool `json:"private_networks,omitempty"`
}

// VolumeName is the name that Docker gives to a named volume of a Compose project.
type VolumeName struct {
	Name string `json:"name"`
	// IsDefault says that the name is PROJECT_KEY, and that the volume is not external.
	IsDefault bool `json:"is_default,omitempty"`
}

// ContainerRights lists the devices and privileges that one node's configuration grants to containers.
type ContainerRights struct {
	Node        string   `json:"node"`
	Devices     []string `json:"devices,omitempty"`
	HostNetwork bool     `json:"host_network,omitempty"`
	Privileged  bool     `json:"privileged,omitempty"`
}

// Project is the Compose project of a deployment. The cluster stores it encrypted, because its files may contain tokens.
type Project struct {
	// Files has the text of the YAML files, by their paths relative to the project's directory.
	Files map[string]string `json:"files"`
	// Main names the top-level Compose files, in merge order. The other files are reached through include or extends.
	Main []string `json:"main"`
	// Inputs has the other data that the CLI needs to translate the files again, such as the values of variables. The cluster reads only the names in
	// it, for Outline.
	Inputs json.RawMessage `json:"inputs,omitempty"`
}

// ProjectRequest is the body of POST /v1/project.
type ProjectRequest struct {
	System string `json:"system"`
	// Generation selects a deployment. 0 selects the current deployment, even if unfinished, or the last one before the system was taken down.
	Generation uint64 `json:"generation,omitempty"`
	// WithSecrets asks for DeployedProject.Secrets. It has no effect on an outline.
	WithSecrets bool `json:"with_secrets,omitempty"`
	// CopyOf asks an outline for DeployedProject.Source, for a system that is to become a copy.
	CopyOf string `json:"copy_of,omitempty"`
}

// DeployedProject is the answer to POST /v1/project.
type DeployedProject struct {
	System     string    `json:"system"`
	Generation uint64    `json:"generation"` // the newest generation that uses this deployment's model
	At         time.Time `json:"at"`
	By         string    `json:"by"`
	// Intent is the number of the system's newest deployment of any kind, for PlanRequest.MergedWith.
	Intent uint64 `json:"intent,omitempty"`
	// Project is absent if an earlier release made the deployment, or if the managers' keys were lost since.
	Project *Project `json:"project,omitempty"`
	// Model is the HCL text that the project was translated to, and Packages has the ids of its packages.
	Model    string            `json:"model"`
	Packages map[string]string `json:"packages,omitempty"`
	// Secrets has the present values of the secrets that the model refers to, by name, if the request asked for them.
	Secrets map[string][]byte `json:"secrets,omitempty"`
	// Undeployed names the model's services that were undeployed. Down is set if the whole system was undeployed.
	Undeployed []string `json:"undeployed,omitempty"`
	Down       bool     `json:"down,omitempty"`
	// OneOffVolumes names the volumes that the system's running one-off commands mount.
	OneOffVolumes []string `json:"one_off_volumes,omitempty"`
	// Labels maps the model's service name of each volume and mount to its name in the Compose files, for all generations in the history.
	Labels map[string]string `json:"labels,omitempty"`
	// Translation is the PlanRequest.Translation of the deployment. It is absent only in the answer of an older node.
	Translation *Translation `json:"translation,omitempty"`
	// Nodes lists the permissions that the system's nodes grant to containers now.
	Nodes []ContainerRights `json:"nodes,omitempty"`
	// Source is set if the system is a copy.
	Source *CopySource `json:"source,omitempty"`
	// IsTemporary says that the system has an expiry.
	IsTemporary bool `json:"is_temporary,omitempty"`
}

// Project returns the Compose project of a deployment. The error has CodeNotFound if the deployment was not made from one.
func (c *Client) Project(ctx context.Context, req ProjectRequest) (DeployedProject, error) {
	return call[DeployedProject](ctx, c, changeTimeout, http.MethodPost, "/v1/project", req)
}

// ProjectOutline is Project with Project.Outline in place of the project. If the deployment was not made from a Compose project,
// the answer has no Model.
func (c *Client) ProjectOutline(ctx context.Context, req ProjectRequest) (DeployedProject, error) {
	return call[DeployedProject](ctx, c, changeTimeout, http.MethodPost, "/v1/project/outline", req)
}

// redactedValue decodes any JSON value, and encodes as the empty string.
type redactedValue struct{}

func (*redactedValue) UnmarshalJSON([]byte) error  { return nil }
func (redactedValue) MarshalJSON() ([]byte, error) { return []byte(`""`), nil }

// projectInputNames lists the parts of Project.Inputs that contain only names. Every other part may contain a password.
type projectInputNames struct {
	Name     string                   `json:"name"`
	Dir      string                   `json:"dir"`
	Shell    map[string]redactedValue `json:"shell"`
	EnvFiles []struct {
		Path    string                   `json:"path"`
		Use     string                   `json:"use"`
		Service string                   `json:"service"`
		Values  map[string]redactedValue `json:"values"`
	} `json:"env_files"`
	Paths map[string]struct {
		Kind string `json:"kind"`
	} `json:"paths"`
	Builds      map[string]string `json:"builds"`
	Unapplied   []string          `json:"unapplied"`
	LabelHosts  []string          `json:"label_hosts"`
	Definitions map[string]string `json:"definitions"`
	FromShell   []string          `json:"from_shell,omitempty"`
}

// Outline returns the names of the project's files and variables, without their texts and values. It returns nil for nil.
func (p *Project) Outline() *Project {
	if p == nil {
		return nil
	}
	outline := &Project{Files: map[string]string{}, Main: p.Main}
	var inputs projectInputNames
	if json.Unmarshal(p.Inputs, &inputs) == nil {
		outline.Inputs, _ = json.Marshal(inputs) // cannot fail for plain structs
	}
	return outline
}

// CompareRequest is the body of POST /v1/deploy/compare.
type CompareRequest struct {
	System  string            `json:"system"`
	Secrets map[string][]byte `json:"secrets,omitempty"` // secret values, by secret name
	Project *Project          `json:"project,omitempty"`
	// CredentialsOfCopy has the passwords and keys that a copy of the system is about to get, by secret name.
	CredentialsOfCopy map[string][]byte `json:"credentials_of_copy,omitempty"`
}

// Differences is the answer to POST /v1/deploy/compare.
type Differences struct {
	Secrets []string `json:"secrets,omitempty"` // names of the secrets that are unset, or have a different stored value
	Project bool     `json:"project,omitempty"` // the request's project differs from the stored project
	// Versions has the present version of each of Secrets that is set.
	Versions map[string]uint64 `json:"versions,omitempty"`
	// Outdated names those of Secrets whose value in the request is one that a person has replaced.
	Outdated []string `json:"outdated,omitempty"`
	// Shared names those of CredentialsOfCopy that have a password or key of the system.
	Shared []string `json:"shared,omitempty"`
}

// Compare tells which of a deployment's values differ from the stored ones.
func (c *Client) Compare(ctx context.Context, req CompareRequest) (Differences, error) {
	return call[Differences](ctx, c, changeTimeout, http.MethodPost, "/v1/deploy/compare", req)
}

// Model is the answer to GET /v1/model: the files of a deployment, as they were sent.
type Model struct {
	System     string            `json:"system"`
	Generation uint64            `json:"generation"` // the newest generation that uses this deployment's model
	At         time.Time         `json:"at"`
	By         string            `json:"by"`
	Files      map[string][]byte `json:"files"`
	// Scaled and Undeployed are the changes made by command rather than in the files: instance counts, and undeployed services.
	Scaled     map[string]int `json:"scaled,omitempty"`
	Undeployed []string       `json:"undeployed,omitempty"`
}

// Model returns the model files of a generation. Generation 0 selects the newest successful deployment.
func (c *Client) Model(ctx context.Context, system string, generation uint64) (Model, error) {
	query := url.Values{"system": {system}, "generation": {strconv.FormatUint(generation, 10)}}
	return call[Model](ctx, c, queryTimeout, http.MethodGet, "/v1/model?"+query.Encode(), nil)
}

// NamedVolume is a volume that a Compose file declares under volumes.
type NamedVolume struct {
	Key        string   `json:"key"`                   // its name in the Compose file
	Service    string   `json:"service"`               // its name in the model
	DockerName string   `json:"docker_name,omitempty"` // absent if it was last deployed by release cb9a0d2 or earlier
	UsedBy     []string `json:"used_by,omitempty"`     // the deployed services that mount it
}
