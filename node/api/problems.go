package api

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Problem is one thing that is wrong now. docs/appendix/PROBLEMS.md lists the codes.
type Problem struct {
	Code     string    `json:"code"`
	Severity string    `json:"severity"`         // one of the Severity constants
	System   string    `json:"system,omitempty"` // absent if the problem concerns the whole cluster
	Service  string    `json:"service,omitempty"`
	Node     string    `json:"node,omitempty"` // node name
	Since    time.Time `json:"since,omitzero"` // absent if unknown
	Message  string    `json:"message"`
	Hint     string    `json:"hint,omitempty"` // a command that may fix the problem, ready to paste
	// Snapshot is the number of the service's snapshot that has the lost writes, once they are saved. An Alert does not have it.
	Snapshot uint64 `json:"snapshot,omitempty"`
	// Cause is the root problem that caused this one, if one is known. A root problem never has a Cause of its own.
	Cause *Problem `json:"cause,omitempty"`
	// Backup is set if the problem could prevent a recovery from snapshots or backups. isonomia backup status shows these problems.
	Backup bool `json:"backup,omitempty"`
}

// ConcernsBackups reports whether the problems with a code could prevent a recovery from snapshots or backups.
func ConcernsBackups(code string) bool {
	prefixes := []string{"archive_", "backup_", "copies_", "data_", "drill_", "recovery_key_", "remote_", "snapshot_"}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(code, prefix) })
}

// Severities of a Problem.
const (
	SeverityCritical = "critical"
	SeverityWarning  = "warning"
	SeverityInfo     = "info"
)

// OutageRemedy says how to bring back services that are unavailable because their nodes are down.
type OutageRemedy struct {
	Action   RemedyAction `json:"action"`
	Services []string     `json:"services"` // for the action take_over, send a restore request with take_over for each of these services
	Nodes    []string     `json:"nodes"`    // names of the nodes that are down
	Message  string       `json:"message"`
	Hint     string       `json:"hint,omitempty"` // a command that carries out the remedy, ready to paste
}

// RemedyAction is the kind of an OutageRemedy.
type RemedyAction string

// Actions of an OutageRemedy.
const (
	RemedyTakeOver  RemedyAction = "take_over"  // a user must fail the services over to a copy of their data
	RemedyWait      RemedyAction = "wait"       // the cluster will fail the services over automatically
	RemedyRestore   RemedyAction = "restore"    // a copy exists, but is used only if a user restores it explicitly
	RemedyStartNode RemedyAction = "start_node" // no other node has the data, or can run the services
)

// Overview is the answer of GET /v1/systems?consistent=1: all deployed systems that the caller may see.
type Overview struct {
	Cluster  string    `json:"cluster"`
	Leader   string    `json:"leader"`
	Stale    bool      `json:"stale"`
	AsOf     time.Time `json:"as_of,omitzero"` // see Status
	Systems  []Status  `json:"systems"`
	Problems []Problem `json:"problems"` // problems of the cluster and of the listed systems
	// Unanswered names the nodes that did not answer, as in Status.
	Unanswered []string `json:"unanswered,omitempty"`
	// OtherManagers are the managers besides the answering node.
	OtherManagers []Manager `json:"other_managers,omitempty"`

	Condition Condition `json:"condition"`
}

// Quorum says whether the cluster would keep its Raft quorum after the failures in a WhatIfRequest.
type Quorum struct {
	Voters  int    `json:"voters"`
	Up      int    `json:"up"`
	Lost    bool   `json:"lost"`
	Message string `json:"message"`
}

// StaleHeader is set on a query response if the node knows no leader, so its data may be outdated. Its value is Status.AsOf in RFC 3339.
const StaleHeader = "Isonomia-Stale"

// Overview returns the status of all systems. A consistent read first catches up with the leader; any other read works without a quorum.
func (c *Client) Overview(ctx context.Context, consistent bool) (Overview, error) {
	path := "/v1/systems"
	if consistent {
		path += "?consistent=1"
	}
	return call[Overview](ctx, c, queryTimeout, http.MethodGet, path, nil)
}

// Stale reports whether the last response was marked as possibly outdated (StaleHeader), and returns the time of its data, which may be zero.
func (c *Client) Stale() (asOf time.Time, stale bool) {
	header, _ := c.stale.Load().(string)
	asOf, err := time.Parse(time.RFC3339, header)
	return asOf, err == nil
}

// ProblemGroup is a root-cause problem together with the problems that it causes.
type ProblemGroup struct {
	Cause Problem
	// Members are indexes into the list that was grouped: first the cause, if the list has it, then its consequences.
	Members []int
	// Severity is the severity of the group's most urgent problem.
	Severity string
}

// GroupByCause groups problems, sorted most urgent first, by their root cause. Each group takes the position of its most urgent member, even if the
// cause itself is not in the list.
func GroupByCause(problems []Problem) (groups []ProblemGroup) {
	type identity struct{ code, system, service, node, message string }
	index := map[identity]int{}
	for i, p := range problems {
		cause := p
		if p.Cause != nil {
			cause = *p.Cause
		}
		id := identity{cause.Code, cause.System, cause.Service, cause.Node, cause.Message}
		if _, known := index[id]; !known {
			index[id], groups = len(groups), append(groups, ProblemGroup{Cause: cause, Severity: p.Severity})
		}
		if g := &groups[index[id]]; p.Cause == nil {
			g.Members = append([]int{i}, g.Members...)
		} else {
			g.Members = append(g.Members, i)
		}
	}
	return groups
}
