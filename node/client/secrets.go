package client

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// compareWithCluster returns which of a change's secrets and project files differ from those in the cluster.
func (c *Client) compareWithCluster(ctx context.Context, ch *Change) (api.Differences, error) {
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
	return c.API.Compare(ctx, req)
}

// planWithSecrets plans a change as if its secrets were already set, and returns which secrets and project files differ from the cluster's.
func (c *Client) planWithSecrets(ctx context.Context, ch *Change) (plan api.Plan, differences api.Differences, err error) {
	if differences, err = c.compareWithCluster(ctx, ch); err != nil {
		return plan, differences, err
	}
	if differences.Secrets, err = ch.withoutOutdatedSecrets(differences); err != nil {
		return plan, differences, err
	}
	req := ch.stampedRequest()
	req.NewSecrets = slices.Concat(req.NewSecrets, differences.Secrets)
	plan, err = c.API.Plan(ctx, req)
	plan.Warnings = append(plan.Warnings, ch.Warnings...)
	plan.Notes = append(plan.Notes, noteOnSecrets(plan, differences.Secrets)...)
	plan.Notes = append(plan.Notes, ch.notesFor(plan)...)
	return plan, differences, err
}

// noteOnSecrets names the secrets that a deployment sets, unless the reasons in its plan do. A project may have thousands.
func noteOnSecrets(plan api.Plan, secrets []string) []string {
	const mostNames = 10
	isNamed := map[string]bool{}
	for _, change := range plan.Changes {
		for _, reason := range change.Reasons {
			isNamed[reason] = true
		}
	}
	names := slices.DeleteFunc(diff.WithoutSealedTexts(secrets), func(name string) bool { return isNamed["secret "+name+" changed"] })
	if len(names) > mostNames {
		names = append(names[:mostNames], fmt.Sprintf("and %d more", len(names)-mostNames))
	}
	if len(names) == 0 {
		return nil
	}
	return []string{"the deploy sets these secrets: " + strings.Join(names, ", ")}
}

// withoutOutdatedSecrets returns the secrets that a change is to set. It refuses a value that a person has replaced, such as a key that has leaked,
// unless the change may leave those secrets as they are.
func (ch *Change) withoutOutdatedSecrets(differences api.Differences) ([]string, error) {
	outdated := differences.Outdated
	if len(outdated) > 0 && (ch.prepared == nil || !ch.prepared.Compose.KeepVariables) {
		var names []string
		for _, name := range outdated {
			names = append(names, compose.DescribeSecret(name))
		}
		return nil, &api.Error{Code: api.CodeConflict, Message: "nothing was changed: the value of " + strings.Join(names, ", ") + " is outdated here, because somebody has replaced it with secret set",
			Hint: "Write the current value into your files, or keep it with --keep-variables. To go back to the old value, set it with isonomia secret set " + outdated[0] + "."}
	}
	return slices.DeleteFunc(differences.Secrets, func(name string) bool { return slices.Contains(outdated, name) }), nil
}

// restoreSealedTexts puts the text of the Compose file back into a message from which a node has removed it, because all nodes can read that message.
func (ch *Change) restoreSealedTexts(message string) string {
	if !strings.Contains(message, state.SealedTextPrefix) {
		return message
	}
	var pairs []string
	for name, value := range ch.Secrets {
		if state.IsSealedText(name) {
			pairs = append(pairs, state.SecretInMessage(name), strings.TrimSpace(value))
		}
	}
	return strings.NewReplacer(pairs...).Replace(message)
}

// withSealedTexts applies restoreSealedTexts to the messages in an event of the deployment.
func (d *Deployment) withSealedTexts(ev api.WatchEvent) api.WatchEvent {
	if d.prepared == nil {
		return ev
	}
	restore := d.prepared.change.restoreSealedTexts
	ev.Why, ev.Output = restore(ev.Why), restore(ev.Output)
	for i := range ev.Status.Instances {
		in := &ev.Status.Instances[i]
		in.Reason, in.Output = restore(in.Reason), restore(in.Output)
	}
	return ev
}

// sendsSecretsWithDeploy reports whether the secrets travel in the deploy request. They do not for an empty plan, which creates no generation.
func sendsSecretsWithDeploy(plan api.Plan) bool { return plan.TakesSecrets && !plan.Empty }

// setSecrets sets an approved plan's secrets with separate requests, for a deploy request that cannot carry them.
func (c *Client) setSecrets(ctx context.Context, ch *Change, plan api.Plan, names []string) error {
	if len(plan.Strangers) > 0 && !ch.Replace { // the leader would refuse this deployment too, but only after the secrets were overwritten
		return &api.Error{Code: api.CodeConflict, Message: "this deployment has nothing to do with " + strings.Join(plan.Strangers, ", ") + ", which are running now, and which it would stop",
			Hint: "Deploy it as another system with --system NAME, or add --replace."}
	}
	for _, name := range names {
		if _, err := c.API.SetSecret(ctx, api.SecretRequest{System: plan.System, Name: name, Value: []byte(ch.Secrets[name])}); err != nil {
			return err
		}
		c.showNote("Set the secret " + name + ".")
	}
	return nil
}

// isCoveredByApproval reports whether plan changes no service or ingress beyond what the approved plan does. approved may be nil.
func isCoveredByApproval(approved *api.Plan, plan api.Plan) bool {
	return approved != nil && reflect.DeepEqual(approved.Ingress, plan.Ingress) && !slices.ContainsFunc(plan.Changes, func(a api.Change) bool {
		return !slices.ContainsFunc(approved.Changes, func(b api.Change) bool { return a.Service == b.Service && a.Action == b.Action })
	})
}

// planApprover plans one change, possibly several times, and gets approval for each plan.
type planApprover struct {
	isNextApproved bool // the next plan differs from the approved one only in that its imports have arrived

	*Client
	change *Change
	place  *queuePlace
	// withSecrets is the approved plan whose secrets have been set. Setting them makes the plan stale, since it restarts the services that use them.
	withSecrets *api.Plan
	// requestSecrets are the secrets to send in the deploy request for the last plan.
	requestSecrets map[string][]byte
	// updatesProject is true if, at the last plan, the change's Compose project differed from the one stored in the cluster.
	updatesProject bool
}

// planAtTurn makes a plan that no running deployment stands in the way of. An empty plan need not wait: it asks for what is being deployed anyway.
func (a *planApprover) planAtTurn(ctx context.Context) (api.Plan, api.Differences, error) {
	for {
		plan, differences, err := a.planWithSecrets(ctx, a.change)
		if mayHaveToWait := err == nil && !plan.Empty || api.CodeOf(err) == api.CodeConflict; !mayHaveToWait {
			return plan, differences, err
		}
		if hasWaited, waitErr := a.place.awaitTurn(ctx); !hasWaited || waitErr != nil {
			return plan, differences, cmp.Or(waitErr, err)
		}
	}
}

// nextApprovedPlan makes a plan and asks for approval. It sets secrets only after the approval.
func (a *planApprover) nextApprovedPlan(ctx context.Context) (api.Plan, error) {
	a.requestSecrets = map[string][]byte{}
	plan, differences, err := a.planAtTurn(ctx)
	if err != nil {
		return plan, err
	}
	a.updatesProject = differences.Project
	unset := differences.Secrets
	if a.withSecrets != nil && len(unset) > 0 {
		return plan, &api.Error{Code: api.CodeConflict, Message: "somebody else has just set the secret " + unset[0], Hint: "See isonomia secret history " + unset[0] + "."}
	}
	if !a.isNextApproved && (len(unset) > 0 || !plan.Empty && plan.Settled == nil && !isCoveredByApproval(a.withSecrets, plan)) {
		err = a.change.approve(ctx, plan)
	}
	a.isNextApproved = false
	if err != nil || len(unset) == 0 {
		return plan, err
	}
	if sendsSecretsWithDeploy(plan) {
		for _, name := range unset {
			a.requestSecrets[name] = []byte(a.change.Secrets[name])
		}
		return plan, nil
	}
	if err := a.setSecrets(ctx, a.change, plan, unset); err != nil {
		return plan, err
	}
	a.withSecrets = &plan
	return a.nextApprovedPlan(ctx)
}
