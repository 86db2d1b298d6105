package api

import (
	"context"
	"net/http"
)

// Permissions is the answer of POST /v1/permissions/announce: what the answering node allows services.
type Permissions struct {
	Node      string       `json:"node"`
	Allowed   []Permission `json:"allowed"`
	Announced bool         `json:"announced"` // the cluster knows these permissions, so plans go by them
}

// Permission is one thing that a node allows.
type Permission struct {
	Kind       string `json:"kind"`                 // the flag that grants it, without `--allow-`
	Value      string `json:"value,omitempty"`      // the directory, device, server or capability
	Configured bool   `json:"configured,omitempty"` // it comes from the agent's flags or configuration file, so node allow cannot take it back
}

// AnnouncePermissions makes the node tell the cluster what it allows. No request changes what a node allows.
func (c *Client) AnnouncePermissions(ctx context.Context) (Permissions, error) {
	return call[Permissions](ctx, c, changeTimeout, http.MethodPost, "/v1/permissions/announce", nil)
}
