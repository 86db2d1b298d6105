package api

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
)

// StepRoute is an API route that may be called as a step of a Sequence.
type StepRoute string

// Values of StepRoute. The step after StepDeploy waits until the deployment has succeeded, and the step after StepDrain until the node may leave.
const (
	StepDeploy   StepRoute = "/v1/deploy"
	StepDrain    StepRoute = "/v1/drain"
	StepGC       StepRoute = "/v1/gc"
	StepLeave    StepRoute = "/v1/leave"
	StepPromote  StepRoute = "/v1/promote"
	StepRemove   StepRoute = "/v1/remove"
	StepRestore  StepRoute = "/v1/restore"
	StepSnapshot StepRoute = "/v1/snapshots"
)

// Step is one POST request of a sequence.
type Step struct {
	Route StepRoute `json:"route"`
	Body  any       `json:"body"`
}

// SequenceRequest is the body of POST /v1/sequence.
type SequenceRequest struct {
	Steps []Step `json:"steps"`
}

// StepResult is one line of the response stream of POST /v1/sequence. The stream ends after the first failure.
type StepResult struct {
	Answer  json.RawMessage `json:"answer,omitempty"`
	Failure *Error          `json:"failure,omitempty"`
}

// Sequence is a list of requests that a node performs in order until one fails, even if the client goes away. It is not
// safe for concurrent use.
type Sequence struct {
	remaining []Step
	next      func() (StepResult, error, bool)
	stop      func()
}

// Sequence returns a sequence that is sent with the first call of Next. The caller must close it.
func (c *Client) Sequence(ctx context.Context, steps ...Step) *Sequence {
	q := &Sequence{remaining: steps}
	failed := func(r StepResult) bool { return r.Failure != nil }
	q.next, q.stop = iter.Pull2(stream(ctx, c.patient(), http.MethodPost, "/v1/sequence", SequenceRequest{Steps: steps}, failed, nil))
	return q
}

// Next waits for the end of the next step, and decodes its answer.
func (q *Sequence) Next(answer any) error {
	if len(q.remaining) == 0 {
		return &Error{Code: CodeUsage, Message: "the sequence of requests has ended"}
	}
	step := q.remaining[0]
	line, err, _ := q.next()
	if line.Failure != nil {
		err = line.Failure
	}
	if err != nil {
		q.remaining = nil
		return err
	}
	q.remaining = q.remaining[1:]
	if err := json.Unmarshal(line.Answer, answer); err != nil {
		return fmt.Errorf("decode answer to %s: %w", step.Route, err)
	}
	return nil
}

// Close stops reading the results. The node still performs the remaining steps.
func (q *Sequence) Close() { q.stop() }
