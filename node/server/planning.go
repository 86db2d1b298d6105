package server

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/fresh"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// postPlan composes the requested change on the newest State.
func (n *deploys) postPlan(r *http.Request) (any, error) {
	req, err := decode[api.PlanRequest](r)
	if err == nil {
		err = decodeModelFilesToUTF8(req.Files)
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), 10*time.Second+n.fsm.Slack())
	defer cancel()
	s, err := n.readForPlan(ctx)
	if err != nil {
		return nil, err
	}
	s = withNewSecrets(s, systemOf(req.System), req.NewSecrets)
	schemas, sql, err := n.readSQLPackages(r.Context(), s, req)
	if err != nil {
		return nil, err
	}
	u, err := planChange(s, req, schemas)
	byWorker := access.Node(ctx) != "" && s.Nodes.At(access.Node(ctx)).Role() == state.RoleWorker
	nodesUnfit := errors.As(err, new(modelPlacementError)) || len(plan.StrandedServices(s, u.equipment)) > 0
	if nodesUnfit && !byWorker { // somebody may just have installed what was missing
		n.probeNodes(ctx, s)
		if newer, readErr := n.readForPlan(ctx); readErr == nil && !haveSameNodeAttributes(s, newer) {
			s = withNewSecrets(newer, systemOf(req.System), req.NewSecrets)
			u, err = planChange(s, req, schemas)
		}
	}
	if err == nil && req.Kind == state.KindRollback {
		err = n.checkPackagesNotEvicted(ctx, s, &u)
	}
	if err == nil {
		err = n.checkPlan(r.Context(), s, req, &u)
	}
	if err != nil {
		return nil, err
	}
	n.checkWhichReplacedHaveFiles(ctx, s, &u.plan)
	for _, stranded := range plan.StrandedServices(s, u.equipment) {
		u.plan.Warnings = append(u.plan.Warnings, stranded.Warning())
	}
	u.plan.Warnings = slices.Concat(u.plan.Warnings, health.Unstoppable(s, u.plan), health.AbandonedWays(s, u.plan), n.takenPorts(ctx, s, u.plan))
	u.plan.Warnings = append(u.plan.Warnings, skippedMigrationWarnings(sql)...)
	voters := plan.VotersIn(s, Voters(n.fsm))
	cost, disagreements := n.plannedFailureCost(ctx, s, &u, voters)
	u.plan.Warnings = append(u.plan.Warnings, disagreements...)
	u.plan.Warnings = append(u.plan.Warnings, n.forecastSnapshots(r.Context(), s, &u)...)
	if len(req.NewSecrets) > 0 && takesSecrets(req) {
		u.same = false // a secret that only an ingress uses gets a generation too, so that a rollback can undo it
		u.changesSecrets = true
	}
	out := apiPlan(s, u)
	out.FailureCost = cost
	out.SameFailureCost = keepsFailureCost(s, u, cost, voters)
	if out.SQL = sql; req.Kind == state.KindRollback {
		out.SQL = n.sqlPlansForRollback(ctx, s, u)
	}
	out.TakesSecrets = len(req.NewSecrets) > 0 && takesSecrets(req)
	if len(req.Explain) > 0 {
		err = explain(s, req, u, &out)
	}
	applyLabelsToPlan(&out, view.Labels(s, out.System, u.draft.Source)) // for the explanations
	return out, err
}

// readForPlan returns a State as new as the leader's, in which agents that have just started are back.
func (n *deploys) readForPlan(ctx context.Context) (*state.State, error) {
	return fresh.Read(ctx, n.fsm, func(node string) bool {
		there := n.mesh.Status(node)
		return there == mesh.StatusAlive || there == mesh.StatusSuspect
	})
}

// withNewSecrets returns s as it would be if each of these secrets had one more version.
func withNewSecrets(s *state.State, system string, names []string) *state.State {
	if len(names) == 0 {
		return s
	}
	next := *s
	for _, name := range names[:min(len(names), state.MaxSecrets)] {
		key := state.SecretKey(system, name)
		have := s.Secrets.At(key)
		versions := append(slices.Clone(have.Versions), state.SecretVersion{Number: have.NextNumber()})
		next.Secrets = next.Secrets.Set(key, state.Secret{System: system, Name: name, Versions: versions})
	}
	return &next
}
