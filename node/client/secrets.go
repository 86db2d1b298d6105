package client

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// planWithSecrets plans a change as if its secrets were set, and returns those that are not yet.
func (c *Client) planWithSecrets(ctx context.Context, ch *Change) (plan api.Plan, unset []string, err error) {
	req := ch.Request
	for _, name := range state.SortedKeys(ch.Secrets) {
		have, err := c.API.RevealSecret(ctx, api.SecretRequest{System: cmp.Or(req.System, api.DefaultSystem), Name: name})
		if err != nil && api.CodeOf(err) != api.CodeNotFound {
			return plan, nil, err
		}
		if string(have.Value) != ch.Secrets[name] {
			unset = append(unset, name)
		}
	}
	req.NewSecrets = slices.Concat(req.NewSecrets, unset)
	plan, err = c.API.Plan(ctx, req)
	if len(unset) > 0 {
		plan.Warnings = append(plan.Warnings, "the deploy sets these secrets, which no rollback undoes: "+strings.Join(unset, ", "))
	}
	plan.Warnings, plan.SelfContained = append(plan.Warnings, ch.Warnings...), false // the mark is for earlier releases
	return plan, unset, err
}

// approvedPlan plans and asks. Only then does it set the secrets.
func (c *Client) approvedPlan(ctx context.Context, ch *Change) (api.Plan, error) {
	plan, unset, err := c.planWithSecrets(ctx, ch)
	if err == nil && (!plan.Empty && plan.Settled == nil || len(unset) > 0) && ch.Approve != nil {
		err = ch.Approve(plan)
	}
	if err != nil || len(unset) == 0 {
		return plan, err
	}
	if len(plan.Strangers) > 0 && !ch.Replace { // the leader would refuse that too, but after the secrets were overwritten
		return plan, &api.Error{Code: api.CodeConflict, Message: "this model has nothing to do with " + strings.Join(plan.Strangers, ", ") + ", which it would stop",
			Hint: "Deploy it as another system with --system NAME, or add --replace."}
	}
	for _, name := range unset {
		if _, err := c.API.SetSecret(ctx, api.SecretRequest{System: plan.System, Name: name, Value: []byte(ch.Secrets[name])}); err != nil {
			return plan, err
		}
		c.note("Set the secret " + name + ".")
	}
	// The cluster may have begun to restart their users, which makes the plan stale.
	again, err := c.Plan(ctx, ch)
	isNew := func(a api.Change) bool {
		return !slices.ContainsFunc(plan.Changes, func(b api.Change) bool { return a.Service == b.Service && a.Action == b.Action })
	}
	if err == nil && ch.Approve != nil && slices.ContainsFunc(again.Changes, isNew) {
		err = ch.Approve(again)
	}
	return again, err
}
