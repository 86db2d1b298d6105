package api

import (
	"context"
	"net/http"
	"time"
)

// Problem is one thing that is wrong now. docs/appendix/PROBLEMS.md lists the codes.
type Problem struct {
	Code     string    `json:"code"`
	Severity string    `json:"severity"`         // one of the Severity constants
	System   string    `json:"system,omitempty"` // absent if it concerns the cluster
	Service  string    `json:"service,omitempty"`
	Node     string    `json:"node,omitempty"` // name
	Since    time.Time `json:"since,omitzero"` // absent if unknown
	Message  string    `json:"message"`
	Hint     string    `json:"hint,omitempty"` // a command that can be pasted
	// Cause is the problem from which this one follows; absent if none is known. A cause has no cause itself.
	Cause *Problem `json:"cause,omitempty"`
}

// Severities of a Problem.
const (
	SeverityCritical = "critical"
	SeverityWarning  = "warning"
	SeverityInfo     = "info"
)

// OutageRemedy says what brings back services that wait for nodes that are down.
type OutageRemedy struct {
	Action   RemedyAction `json:"action"`
	Services []string     `json:"services"` // for a take-over: send a restore with take_over for each
	Nodes    []string     `json:"nodes"`    // names of the nodes that are down
	Message  string       `json:"message"`
	Hint     string       `json:"hint,omitempty"` // a command that can be pasted
}

// RemedyAction is the kind of an OutageRemedy.
type RemedyAction string

// Actions of an OutageRemedy.
const (
	RemedyTakeOver  RemedyAction = "take_over"  // a person lets the services continue from a copy
	RemedyWait      RemedyAction = "wait"       // the cluster takes the services over by itself
	RemedyRestore   RemedyAction = "restore"    // a copy exists, but a take-over uses it only if a person names it
	RemedyStartNode RemedyAction = "start_node" // no other node has the data, or can run the services
)

// Overview is the answer of GET /v1/systems?consistent=1: all deployed systems that the caller may see.
type Overview struct {
	Cluster  string    `json:"cluster"`
	Leader   string    `json:"leader"`
	Stale    bool      `json:"stale"`
	AsOf     time.Time `json:"as_of,omitzero"` // as in Status
	Systems  []Status  `json:"systems"`
	Problems []Problem `json:"problems"` // of the cluster and of these systems
	// Unanswered is as in Status.
	Unanswered []string `json:"unanswered,omitempty"`

	Condition Condition `json:"condition"`
}

// Quorum says whether the cluster could still decide after the failures of a WhatIfRequest.
type Quorum struct {
	Voters  int    `json:"voters"`
	Up      int    `json:"up"`
	Lost    bool   `json:"lost"`
	Message string `json:"message"`
}

// StaleHeader marks the answer to a query of a node that knows no leader. Its value is Status.AsOf in RFC 3339.
const StaleHeader = "Isonomia-Stale"

// Overview shows all systems. A consistent read asks the leader first; the other kind answers without a quorum.
func (c *Client) Overview(ctx context.Context, consistent bool) (Overview, error) {
	path := "/v1/systems"
	if consistent {
		path += "?consistent=1"
	}
	all, err := call[Overview](ctx, c, queryTimeout, http.MethodGet, path, nil)
	if err != nil || all.Condition != "" {
		return all, err
	}
	for i, s := range all.Systems {
		all.Systems[i] = s.Assessed()
	}
	return all.Assessed(), nil
}

// Stale reports whether the client's latest answer had a StaleHeader, and returns its time, which may be zero.
func (c *Client) Stale() (asOf time.Time, stale bool) {
	header, _ := c.stale.Load().(string)
	asOf, err := time.Parse(time.RFC3339, header)
	return asOf, err == nil
}
