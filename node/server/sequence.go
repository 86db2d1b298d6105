package server

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/parsed"
)

// A sequence is a list of ordinary requests that outlives its client. Each step goes through the API as the caller's own
// request would, so it needs the same right, and is audited.

const sequenceStepRetryDelay = time.Second

// stepPrecondition reports whether a step of a sequence may begin, or returns an error if it never can.
type stepPrecondition func(*state.State) (bool, *api.Error)

// nextPreconditionByStepRoute lists the routes allowed in a sequence. The function, if any, makes the next step's precondition from the answer.
var nextPreconditionByStepRoute = map[api.StepRoute]func(answer []byte) stepPrecondition{
	api.StepDeploy: deploySettledPrecondition, api.StepDrain: nodeDrainedPrecondition,
	api.StepGC: nil, api.StepLeave: nil, api.StepPromote: nil, api.StepRemove: nil, api.StepRestore: nil, api.StepSnapshot: nil,
}

func deploySettledPrecondition(answer []byte) stepPrecondition {
	var reply api.DeployReply
	_ = json.Unmarshal(answer, &reply) // cannot fail, because this node encoded the answer
	return func(s *state.State) (bool, *api.Error) {
		in, known := s.Intent(reply.System, reply.Intent)
		if in.Outcome != state.Settled && (in.Outcome.Final() || !known && s.Systems.At(reply.System).Intent >= reply.Intent) {
			return false, &api.Error{Code: api.CodeAborted, Message: fmt.Sprintf("generation %d of system %s did not succeed", reply.Generation, reply.System)}
		}
		return in.Outcome == state.Settled, nil
	}
}

func nodeDrainedPrecondition(answer []byte) stepPrecondition {
	var drained api.Node
	_ = json.Unmarshal(answer, &drained) // cannot fail, because this node encoded the answer
	return func(s *state.State) (bool, *api.Error) {
		node := s.Nodes.At(drained.ID)
		if node.Removed || !node.Draining && !node.Left {
			return false, &api.Error{Code: api.CodeAborted, Message: fmt.Sprintf("node %s is no longer being drained", drained.Name)}
		}
		hasUnused := len(s.UnusedOn(node.ID)) > 0 // do not wait for the data of unused services, because only the next step moves it
		return node.Left || !node.Down && (hasUnused || plan.MayLeave(parsed.Model, s, node.ID) == ""), nil
	}
}

func checkSequenceSteps(steps []api.Step) error {
	if len(steps) == 0 {
		return &api.Error{Code: api.CodeUsage, Message: "the sequence of requests has no steps"}
	}
	for i, step := range steps {
		if _, ok := nextPreconditionByStepRoute[step.Route]; !ok {
			return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("step %d: %.80q cannot be part of a sequence", i+1, step.Route), Hint: "Send that request separately."}
		}
	}
	return nil
}

// postSequence performs requests in order until one fails. Only the end of the agent interrupts it.
func (n *Server) postSequence(w http.ResponseWriter, r *http.Request) {
	req, err := decode[api.SequenceRequest](r)
	if err == nil {
		err = checkSequenceSteps(req.Steps)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	ctx, cancel := n.outliveClient(r.Context())
	defer cancel()
	out, handler := newLines(w), n.handler()
	_ = out.rc.Flush() // a browser silently repeats a request whose connection breaks before the answer's headers
	var ready stepPrecondition
	for i, step := range req.Steps {
		result := n.performStepWhenReady(ctx, ready, func() api.StepResult { return performSequenceStep(handler, r.Clone(ctx), step) })
		if result.Failure != nil && ctx.Err() != nil {
			result.Failure = &api.Error{Code: api.CodeUnreachable, Message: "the agent of " + n.cluster.Name + " has stopped", Hint: "The request may still have taken effect. See isonomia status and isonomia events before you repeat it."}
		}
		_ = out.send(result) // a write error is ignored, because the client may have disconnected
		if result.Failure != nil {
			if r.Context().Err() != nil {
				n.cfg.Log.Warn("a step of a command failed after the client had disconnected, so any later steps were not run", "step", i+1, "of", len(req.Steps), "route", step.Route, "reason", result.Failure.Message)
			}
			return
		}
		ready = nil
		if after := nextPreconditionByStepRoute[step.Route]; after != nil {
			ready = after(result.Answer)
		}
	}
}

// performStepWhenReady performs a step once its precondition holds, and again while the cluster has no leader.
func (n *Server) performStepWhenReady(ctx context.Context, ready stepPrecondition, perform func() api.StepResult) api.StepResult {
	if ready == nil {
		return perform()
	}
	changed, stop := n.cluster.Raft.Watch()
	defer stop()
	for ctx.Err() == nil {
		if ok, never := ready(n.cluster.Raft.State()); !ok && never == nil {
			wait.Until(ctx, time.Time{}, changed)
			continue
		}
		if result, final := n.trySequenceStep(ctx, ready, perform); final {
			return result
		}
		wait.For(ctx, sequenceStepRetryDelay)
	}
	return api.StepResult{Failure: cluster.AsError(ctx.Err())}
}

// trySequenceStep checks the precondition on the leader's State, because this node's copy may lag, and performs the step.
func (n *Server) trySequenceStep(ctx context.Context, ready stepPrecondition, perform func() api.StepResult) (result api.StepResult, final bool) {
	s, err := n.cluster.Read(ctx)
	if err != nil {
		return result, false
	}
	if ok, never := ready(s); !ok {
		return api.StepResult{Failure: never}, never != nil
	}
	if result = perform(); result.Failure == nil {
		return result, true
	}
	still, _ := ready(n.cluster.Raft.State())
	return result, still && !slices.Contains([]string{api.CodeNoQuorum, api.CodeUnreachable}, result.Failure.Code)
}

// performSequenceStep turns r, a copy of the sequence's request, into the request of one step, and passes it to the API handler.
func performSequenceStep(handler http.Handler, r *http.Request, step api.Step) api.StepResult {
	body := mustJSON(step.Body)
	r.URL.Path, r.Body, r.ContentLength = string(step.Route), io.NopCloser(bytes.NewReader(body)), int64(len(body))
	var answer bufferedResponseWriter
	handler.ServeHTTP(&answer, r)
	if answer.status < http.StatusBadRequest {
		return api.StepResult{Answer: answer.Bytes()}
	}
	failure := &api.Error{Code: api.CodeFailed, Message: http.StatusText(answer.status)}
	_ = json.Unmarshal(answer.Bytes(), failure) // if the body is not an api.Error, the HTTP status text stays the message
	return api.StepResult{Failure: failure}
}

type bufferedResponseWriter struct {
	bytes.Buffer
	status int
}

func (*bufferedResponseWriter) Header() http.Header      { return http.Header{} }
func (a *bufferedResponseWriter) WriteHeader(status int) { a.status = status }

func mustJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("server: value does not encode: " + err.Error()) // plain data
	}
	return b
}
