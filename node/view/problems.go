package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Problems returns problems as the API shows them; never nil.
func Problems(s *state.State, problems []health.Problem) []api.Problem {
	out := make([]api.Problem, len(problems))
	for i, p := range problems {
		out[i] = describeProblem(s, p)
	}
	return out
}

func describeProblem(s *state.State, p health.Problem) api.Problem {
	out := api.Problem{Code: string(p.Code), Severity: string(p.Severity), System: p.System, Service: p.Service, Node: p.Node, Since: p.Since, Snapshot: p.Snapshot,
		Message: Prepare(s, p.System, p.Message), Hint: Prepare(s, cmp.Or(p.System, p.HintSystem), p.Hint)}
	out.Backup = api.ConcernsBackups(out.Code)
	if p.Cause != nil {
		out.Cause = new(describeProblem(s, *p.Cause))
	}
	return out
}

// AddRemedies adds to a status the steps that would bring back the services that are waiting for a node.
func AddRemedies(status *api.Status, s *state.State, remedies []health.Remedy) {
	for _, r := range remedies {
		status.Remedies = append(status.Remedies, api.OutageRemedy{Action: api.RemedyAction(r.Action), Services: r.Services, Nodes: r.Nodes,
			Message: Prepare(s, status.System, r.Message), Hint: Prepare(s, status.System, r.Hint)})
	}
	for i, in := range status.Instances {
		if _, stays := health.Unplaceable(remedies, in.Service); stays && in.Phase == api.PhaseLost { // its reason must not advise a take-over
			status.Instances[i].Reason = Prepare(s, status.System, s.Instances.At(in.Row).Reason+"; no other node can run the service")
		}
	}
}

// AddOutage corrects a status's conditions with an outage. The instances alone cannot distinguish a blocked repair from a deployment, and omit
// services that have no node.
func AddOutage(status *api.Status, s *state.State, o health.Outage) {
	const named = 3
	for i, service := range status.Services {
		if slices.Contains(o.Services, service.Name) {
			status.Services[i].Condition = api.ConditionDown
		}
	}
	switch {
	case o.Down:
		status.Condition = api.ConditionDown
	case o.Impaired && status.Condition != api.ConditionDown:
		status.Condition = api.ConditionDegraded
	}
	switch n := len(o.Services); {
	case n == 1:
		status.Summary = o.Services[0] + " is down"
	case n > named:
		status.Summary = fmt.Sprintf("%s and %d more are down", strings.Join(o.Services[:named], ", "), n-named)
	case n > 1:
		status.Summary = strings.Join(o.Services[:n-1], ", ") + " and " + o.Services[n-1] + " are down"
	}
	status.Summary = Prepare(s, status.System, status.Summary)
}
