package cli

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// This file has the part of run that works with Compose files.

// projectRunFlags are the flags of run that need the Compose files.
var projectRunFlags = []string{"build", "pull", "volume", "cap-add", "cap-drop", "remove-orphans", "no-snapshot"}

func (op *operation) addProjectRunFlags(cmd *cobra.Command, container *compose.OneOff) {
	flags, o := cmd.Flags(), &op.options
	flags.BoolVar(&o.NoDeps, "no-deps", false, "do not start the service's dependencies")
	flags.BoolVar(&o.Build, "build", false, "build the images first")
	flags.StringVar((*string)(&o.Pull), "pull", string(client.PullByPolicy), "`WHEN` to pull an image, as in isonomia up: always, missing, never or policy")
	flags.BoolVar(&o.RemoveOrphans, "remove-orphans", false, "stop the services that are no longer in the Compose file")
	flags.StringArrayVarP(&container.Volumes, "volume", "v", nil, "also mount `SOURCE:PATH[:ro]`: a volume of the project, a path of the node, or local files with :ro (repeatable)")
	flags.StringSliceVar(&container.CapAdd, "cap-add", nil, "give the container this `CAPABILITY` (repeatable)")
	flags.StringSliceVar(&container.CapDrop, "cap-drop", nil, "take this `CAPABILITY` from the container (repeatable)")
	flags.BoolVar(&op.req.NoSnapshot, "no-snapshot", false, "run in an image that is not deployed yet without first taking the snapshots of an update")
	for _, name := range []string{"pull", "cap-add", "cap-drop"} {
		_ = cmd.RegisterFlagCompletionFunc(name, cobra.NoFileCompletions)
	}
	_ = cmd.MarkFlagFilename("volume")

	ofUp := &cobra.Command{} // errors name these flags where the files need a decision
	op.inputFlags(ofUp)
	for _, name := range []string{"keep-variables", "import", "from-docker", "start-empty", "insecure-registry"} {
		flags.AddFlag(ofUp.Flag(name))
		_ = flags.MarkHidden(name)
	}
	for name, value := range map[string]*bool{"copy-edits": &o.CopyEdits, "forget-edits": &o.ForgetEdits, "yes": &op.yes} {
		flags.BoolVar(value, name, false, "as in the command up")
		_ = flags.MarkHidden(name)
	}
	op.givenSystem = func() bool { return flags.Changed("system") }
}

// findFilesToRun reports whether the system has Compose files, and chooses between those on this machine and the stored ones.
func (op *operation) findFilesToRun(ctx context.Context) (found bool, err error) {
	outline, err := op.client.ProjectOutline(ctx, api.ProjectRequest{System: op.req.System})
	if err != nil {
		return false, err
	}
	_, isProject := op.compose.loadOptions(op.projectDir())
	if isProject && outline.Intent == 0 || op.isLocalProjectOf(op.req.System, &compose.Deployed{DeployedProject: outline}) {
		return true, nil
	}
	op.options.FromCluster = true
	if op.options.Build && outline.Project != nil {
		return false, usagef("run the command in the project's directory, or use isonomia up --build", "--build needs the project's Compose file and its sources")
	}
	return outline.Project != nil, nil
}

// runInProject starts what a service needs, and then runs the command in a container that is made from the Compose files.
func (op *operation) runInProject(cmd *cobra.Command, req api.OneOffRequest, container compose.OneOff) error {
	ctx, workflow, noSnapshot := cmd.Context(), op.workflow(), op.req.NoSnapshot
	oneOff, err := workflow.PrepareOneOff(ctx, op.projectDir(), op.deployOptions(ctx, op.projectDir()), container)
	if err != nil {
		return err
	}
	if oneOff.Surroundings != nil {
		oneOff.Surroundings.Request.NoSnapshot = noSnapshot
	}
	if ch := oneOff.Surroundings; ch != nil && op.dryRun {
		if plan, err := workflow.Plan(ctx, ch); err != nil || !plan.Empty {
			op.prepared, op.req = ch, ch.Request
			return op.showDeployPlan(ctx)
		}
	} else if ch != nil {
		if err := op.deploySurroundings(ctx, ch); err != nil {
			return err
		}
	}
	oneOff.NoSnapshot = noSnapshot
	begun, err := workflow.BeginOneOff(ctx, oneOff, req.ExecRequest)
	if err != nil {
		return err
	}
	req.Service, req.ID = compose.ServiceName(container.Service), begun.ID
	return op.runOneOff(cmd, req, api.OneOffPlan{Node: begun.Node})
}

// deploySurroundings asks nothing unless data could be lost, and is silent if everything runs already.
func (op *operation) deploySurroundings(ctx context.Context, ch *client.Change) error {
	ch.Why = "for a command in " + ch.Request.OneOff.Service
	ch.Review = func(plan api.Plan) error { return op.review(ctx, plan) }
	ch.Approve = func(api.Plan) error {
		if op.yes {
			return nil
		}
		return op.checkNoDataLossRisk(ch)
	}
	d, err := op.workflow().Submit(ctx, ch)
	if err != nil {
		return err
	}
	if d.Finished {
		return nil
	}
	d.Services, d.NodePatience = ch.Request.Only, api.DeadNodePatience // the service itself may be failing until the command has run
	_, err = op.watch(ctx, op.client, d, 0)
	if _, hasFailed := errors.AsType[*client.ServiceError](err); hasFailed && !d.Unchanged && !d.Plan.KeepsRunning { // so it is being rolled back
		d.Services = nil
		_, outcome := op.watch(ctx, op.client, d, 0)
		err = cmp.Or(outcome, err)
	}
	return err
}
