package client

import (
	"bytes"
	"cmp"
	"context"
	"reflect"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// compare finds what a change brings that the cluster does not have yet.
func (c *Client) compare(ctx context.Context, ch *Change) (api.Differences, error) {
	req := api.CompareRequest{System: cmp.Or(ch.Request.System, api.DefaultSystem), Secrets: map[string][]byte{}}
	for name, value := range ch.Secrets {
		req.Secrets[name] = []byte(value)
	}
	if ch.UpdatesProject {
		req.Project = ch.Request.Project
	}
	if len(req.Secrets) == 0 && req.Project == nil {
		return api.Differences{}, nil
	}
	differences, err := c.API.Compare(ctx, req)
	if api.CodeOf(err) == api.CodeNotFound {
		return c.compareByRevealing(ctx, req)
	}
	return differences, err
}

// compareByRevealing is for a node of an earlier release, which cannot compare.
func (c *Client) compareByRevealing(ctx context.Context, req api.CompareRequest) (api.Differences, error) {
	differences := api.Differences{Project: req.Project != nil}
	for _, name := range state.SortedKeys(req.Secrets) {
		have, err := c.API.RevealSecret(ctx, api.SecretRequest{System: req.System, Name: name})
		if err != nil && api.CodeOf(err) != api.CodeNotFound {
			return differences, err
		}
		if !bytes.Equal(have.Value, req.Secrets[name]) {
			differences.Secrets = append(differences.Secrets, name)
		}
	}
	return differences, nil
}

// planWithSecrets plans a change as if its secrets were set, and returns what the cluster does not have yet.
func (c *Client) planWithSecrets(ctx context.Context, ch *Change) (plan api.Plan, differences api.Differences, err error) {
	if differences, err = c.compare(ctx, ch); err != nil {
		return plan, differences, err
	}
	req, unset := ch.Request, differences.Secrets
	req.NewSecrets = slices.Concat(req.NewSecrets, unset)
	plan, err = c.API.Plan(ctx, req)
	if bringsSecrets(plan) && len(unset) > 0 {
		plan.Warnings = append(plan.Warnings, "the deploy sets these secrets, and reverts them if it fails: "+strings.Join(unset, ", "))
	} else if len(unset) > 0 {
		plan.Warnings = append(plan.Warnings, "the deploy sets these secrets, and a rollback does not revert them: "+strings.Join(unset, ", "))
	}
	plan.Warnings, plan.SelfContained = append(plan.Warnings, ch.Warnings...), false // the mark is for earlier releases
	return plan, differences, err
}

// bringsSecrets reports whether the deploy request has the secrets. An empty plan makes no generation that could fail.
func bringsSecrets(plan api.Plan) bool { return plan.TakesSecrets && !plan.Empty }

// setSecrets sets the secrets of an approved plan that does not bring them.
func (c *Client) setSecrets(ctx context.Context, ch *Change, plan api.Plan, names []string) error {
	if len(plan.Strangers) > 0 && !ch.Replace { // the leader would refuse that too, but after the secrets were overwritten
		return &api.Error{Code: api.CodeConflict, Message: "this deployment has nothing to do with " + strings.Join(plan.Strangers, ", ") + ", which are running now, and which it would stop",
			Hint: "Deploy it as another system with --system NAME, or add --replace."}
	}
	for _, name := range names {
		if _, err := c.API.SetSecret(ctx, api.SecretRequest{System: plan.System, Name: name, Value: []byte(ch.Secrets[name])}); err != nil {
			return err
		}
		c.note("Set the secret " + name + ".")
	}
	return nil
}

// covers reports whether a plan does nothing to services or ingresses that an approved one does not. approved may be nil.
func covers(approved *api.Plan, plan api.Plan) bool {
	return approved != nil && reflect.DeepEqual(approved.Ingress, plan.Ingress) && !slices.ContainsFunc(plan.Changes, func(a api.Change) bool {
		return !slices.ContainsFunc(approved.Changes, func(b api.Change) bool { return a.Service == b.Service && a.Action == b.Action })
	})
}

// approval gets consent for the plans of one change.
type approval struct {
	*Client
	change *Change
	// withSecrets is the plan for which secrets were set. The cluster restarts their users by itself, which makes that plan stale.
	withSecrets *api.Plan
	// brought are the secrets for the request of the last plan.
	brought map[string][]byte
	// updatesProject says that the change has another project than the cluster had at the last plan.
	updatesProject bool
}

// next plans and asks. Only then does it set the secrets.
func (a *approval) next(ctx context.Context) (api.Plan, error) {
	a.brought = map[string][]byte{}
	plan, differences, err := a.planWithSecrets(ctx, a.change)
	if err != nil {
		return plan, err
	}
	a.updatesProject = differences.Project
	unset := differences.Secrets
	if a.withSecrets != nil && len(unset) > 0 {
		return plan, &api.Error{Code: api.CodeConflict, Message: "somebody else has just set the secret " + unset[0], Hint: "See isonomia secret history " + unset[0] + "."}
	}
	if a.change.Approve != nil && (len(unset) > 0 || !plan.Empty && plan.Settled == nil && !covers(a.withSecrets, plan)) {
		err = a.change.Approve(plan)
	}
	if err != nil || len(unset) == 0 {
		return plan, err
	}
	if bringsSecrets(plan) {
		for _, name := range unset {
			a.brought[name] = []byte(a.change.Secrets[name])
		}
		return plan, nil
	}
	if err := a.setSecrets(ctx, a.change, plan, unset); err != nil {
		return plan, err
	}
	a.withSecrets = &plan
	return a.next(ctx)
}
