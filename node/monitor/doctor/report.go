// Package doctor checks whether a machine can be a node, or whether a login reaches its cluster.
//
// Tests fill an Observed: ask.go tests the network and the API, and node/monitor/machine tests Linux features. Judge, which is pure, turns the
// results into a Report. NewBundle selects what is safe to share.
package doctor

import "time"

// Status is the result of a check.
type Status string

// The results of a check. Only a Failure changes the command's exit code.
const (
	OK      Status = "ok"
	Note    Status = "note"    // nothing is wrong, or the check was not possible
	Warning Status = "warning" // the node works, but something is missing or at risk
	Failure Status = "failure"
)

// Finding is the result of one check.
type Finding struct {
	Code    Code   `json:"code"`
	Status  Status `json:"status"`
	Peer    string `json:"peer,omitempty"`    // the peer node's name, or else its address
	Problem string `json:"problem,omitempty"` // the code of the api.Problem, if Code is CodeCluster
	Message string `json:"message"`
	Effect  string `json:"effect,omitempty"` // what will not work
	Remedy  string `json:"remedy,omitempty"` // a shell command that fixes or diagnoses the problem
}

// Report is the output of isonomia doctor --json.
type Report struct {
	Failures int       `json:"failures"`
	Warnings int       `json:"warnings"`
	Version  string    `json:"version"`
	Platform string    `json:"platform"` // OS/ARCH
	Kernel   string    `json:"kernel,omitempty"`
	Time     time.Time `json:"time"`
	Findings []Finding `json:"findings"`
	Peers    []Peer    `json:"peers,omitempty"`
}
