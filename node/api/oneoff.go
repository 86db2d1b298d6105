package api

import (
	"context"
	"net/http"
	"time"
)

// OneOffRequest is the body of POST /v1/run and of POST /v1/run/plan.
type OneOffRequest struct {
	ExecRequest
	NoEntrypoint bool `json:"no_entrypoint,omitempty"` // run the command directly, bypassing the entry point of the image or the model
	// ID comes from POST /v1/run/begin. Without it, the command runs in a copy of a deployed instance.
	ID string `json:"id,omitempty"`
}

// OneOffModel says what the container of a one-off command is: the instance that a service would get if this model were deployed.
type OneOffModel struct {
	Service  string            `json:"service"`
	Text     []byte            `json:"text"`               // the translation of a Compose project
	Packages map[string]string `json:"packages,omitempty"` // as in PlanRequest
}

// BeginOneOffRequest is the body of POST /v1/run/begin.
type BeginOneOffRequest struct {
	System string `json:"system"`
	OneOffModel
	// Node and Index are as in ExecRequest.
	Node  string `json:"node,omitempty"`
	Index *int   `json:"index,omitempty"`
	// NoSnapshot runs a command in an image that is not deployed yet without the snapshots that its deployment would take.
	NoSnapshot bool `json:"no_snapshot,omitempty"`
	// Secrets has the values that differ from the system's. Only this container gets them.
	Secrets map[string][]byte `json:"secrets,omitempty"`
	DryRun  bool              `json:"dry_run,omitempty"`
}

// OneOff is a container that waits for its command. It is given up if none comes within a minute.
type OneOff struct {
	ID   string `json:"id,omitempty"` // empty if the command is to use a deployed instance
	Node string `json:"node"`         // name
}

// EndOneOffsRequest is the body of POST /v1/run/end.
type EndOneOffsRequest struct {
	System string `json:"system"`
}

// BeginOneOff prepares a container for RunOneOff that need not resemble any deployed instance.
func (c *Client) BeginOneOff(ctx context.Context, req BeginOneOffRequest) (OneOff, error) {
	return call[OneOff](ctx, c, noTimeout, http.MethodPost, "/v1/run/begin", req)
}

// EndOneOffs stops the commands that run in containers from BeginOneOff, and returns their services.
func (c *Client) EndOneOffs(ctx context.Context, system string) ([]string, error) {
	return call[[]string](ctx, c, queryTimeout, http.MethodPost, "/v1/run/end", EndOneOffsRequest{System: system})
}

// OneOffPlan is the answer to POST /v1/run/plan.
type OneOffPlan struct {
	Job  bool   `json:"job"`            // the service is the job of an HCL model, which must be started by a deployment of kind "run"
	Node string `json:"node,omitempty"` // the node on which the command would run, unless Job is set
	// Scheduled says that the service is a job with a schedule.
	Scheduled bool `json:"scheduled,omitempty"`
}

// PlanOneOff tells where RunOneOff would run a command.
func (c *Client) PlanOneOff(ctx context.Context, req OneOffRequest) (OneOffPlan, error) {
	return call[OneOffPlan](ctx, c, queryTimeout, http.MethodPost, "/v1/run/plan", req)
}

// RunOneOff is like Exec, but runs the command in a temporary instance of the service, which is removed when the command exits.
func (c *Client) RunOneOff(ctx context.Context, req OneOffRequest, s ExecStreams) (code int, err error) {
	return c.session(ctx, "/v1/run", req, s)
}

// OneOffStatus is a command of isonomia run that is running, or has ended.
type OneOffStatus struct {
	Service string    `json:"service"`
	Node    string    `json:"node"`
	By      string    `json:"by,omitempty"`
	Since   time.Time `json:"since,omitzero"`
	// Exit is absent while the command runs. Its code is 255 if the command was ended early, or if its end is not known.
	Exit   *Exit  `json:"exit,omitempty"`
	Reason string `json:"reason,omitempty" text:"message"` // of such an end
	// Unattended says that no caller has got the exit code, as with run --detach.
	Unattended bool `json:"unattended,omitempty"`
}
