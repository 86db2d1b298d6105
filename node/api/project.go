package api

import (
	"context"
	"encoding/json"
	"net/http"
	"time"
)

// Project is the Compose project of a deployment. The cluster stores it encrypted, because its files may contain tokens.
type Project struct {
	// Files has the text of the YAML files, by their paths relative to the project's directory.
	Files map[string]string `json:"files"`
	// Main names the files that are merged, in order. The others are included or extended.
	Main []string `json:"main"`
	// Inputs has what else the command line needs to translate the files again, such as the values of their variables. The
	// cluster does not read it.
	Inputs json.RawMessage `json:"inputs,omitempty"`
}

// ProjectRequest is the body of POST /v1/project.
type ProjectRequest struct {
	System string `json:"system"`
	// Generation chooses a deployment. 0 means the one that runs or is under way, or the last one before the system was taken down.
	Generation uint64 `json:"generation,omitempty"`
}

// DeployedProject is the answer to POST /v1/project.
type DeployedProject struct {
	System     string    `json:"system"`
	Generation uint64    `json:"generation"` // the newest with this deployment's model
	At         time.Time `json:"at"`
	By         string    `json:"by"`
	// Project is absent if an earlier release made the deployment, or if the managers' keys were lost since.
	Project *Project `json:"project,omitempty"`
	// Model is the HCL text that the project was translated to, and Packages has the ids of its packages.
	Model    string            `json:"model"`
	Packages map[string]string `json:"packages,omitempty"`
	// Undeployed names the services of the model that were taken out. Down says that the whole system was.
	Undeployed []string `json:"undeployed,omitempty"`
	Down       bool     `json:"down,omitempty"`
}

// Project returns the Compose project of a deployment. The error has CodeNotFound if the deployment was not made from one.
func (c *Client) Project(ctx context.Context, req ProjectRequest) (DeployedProject, error) {
	return call[DeployedProject](ctx, c, changeTimeout, http.MethodPost, "/v1/project", req)
}
