package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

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
