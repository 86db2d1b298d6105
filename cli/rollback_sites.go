package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// refuseToReopenSites fails if a rollback would bring back an ingress that may publish more than Traefik's labels meant. A rollback uses the stored
// translation, so it cannot apply today's rules for labels.
func (op *operation) refuseToReopenSites(ctx context.Context, plan api.Plan) error {
	opened := slices.DeleteFunc(slices.Clone(plan.Ingress), func(c api.IngressChange) bool { return c.Action == "remove" })
	if plan.Target == 0 || len(opened) == 0 {
		return nil
	}
	project, err := op.client.Project(ctx, api.ProjectRequest{System: plan.System, Generation: plan.Target})
	if api.CodeOf(err) == api.CodeNotFound { // the generation has an HCL model
		return nil
	} else if err != nil {
		return err
	}
	target := compose.Deployed{DeployedProject: project, Secret: op.workflow().DeployedSecrets(ctx, plan.System)}
	hosts, err := target.HostsOfOldLabels(ctx)
	for _, c := range opened {
		if slices.Contains(hosts, c.Host) {
			return &api.Error{Code: api.CodeConflict,
				Message: fmt.Sprintf("generation %d may publish more of %s than its Traefik labels allow, because an older release translated them", plan.Target, c.Host),
				Hint:    fmt.Sprintf("Deploy that generation's files with isonomia up instead. To get them: isonomia config show --generation %d", plan.Target)}
		}
	}
	return err
}
