package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/text/label"
	"github.com/isonomia-mesh/isonomia/internal/text/phrase"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func newDownCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: undeployKind}
	cmd := &cobra.Command{
		Use:   "down [SERVICE...]",
		Short: "Stop and remove a project's containers, and keep its volumes",
		Long: "Stop and remove the containers of the Compose project in the current directory, or only those of the named services. The\n" +
			"volumes are kept, and isonomia up uses them again. The command does the same as isonomia undeploy, except that a script does\n" +
			"not need --yes.\n\n" +
			"With --volumes, the data in the volumes is deleted too, and a script must give --yes. A last snapshot of each volume is\n" +
			"kept.",
		Example:           "  isonomia down\n  isonomia down worker\n  isonomia down --volumes --yes --system staging",
		ValidArgsFunction: completeServices(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			op.req.Services = clusterServiceNames(args)
			op.asksOnlyIfItCan = cmd.Flags().Changed("system") // a script may omit --yes only with --system; otherwise one in the wrong directory would take the default system down
			if op.deleteState && op.noWait {
				return usagef("use only one of the two flags", "--volumes cannot be combined with --no-wait, because the command has to wait until the services have stopped")
			}
			if err := op.begin(); err != nil {
				return err
			}
			if err := op.sureOfSystem(cmd.Context(), cmd, op.client, op.req.Services); err != nil {
				return err
			}
			return op.undeploySystem(cmd.Context())
		},
	}
	op.flags(cmd)
	c.addDockerFlags(cmd)
	addDryRunFlag(cmd, &op.dryRun)
	cmd.Flags().BoolVarP(&op.deleteState, "volumes", "v", false, "also delete the data in the volumes")
	addIgnoredFlags(cmd, "remove-orphans")
	c.addStopTimeoutFlag(cmd)
	return cmd
}

// undeploySystem undeploys the system. As in Docker, it is not an error if nothing is running.
func (op *operation) undeploySystem(ctx context.Context) error {
	status, err := op.client.Status(ctx, op.req.System, false)
	switch {
	case err != nil:
		return err
	case len(op.req.Services) > 0 || len(status.Instances)+len(status.Services) > 0:
		return op.execute(ctx)
	case op.deleteState && status.Generation > 0:
		return op.deleteRetainedData(ctx, label.Set{Services: status.Labels})
	}
	return op.reportNothingRuns(status)
}

func (op *operation) reportNothingRuns(status api.Status) error {
	op.sayf("Nothing runs as system %s.", op.req.System)
	return op.result(api.DeployReply{System: op.req.System, Generation: status.Generation, Unchanged: true}, "", "")
}

// deleteRetainedData implements "down --volumes" for a system that is already undeployed.
func (op *operation) deleteRetainedData(ctx context.Context, labels label.Set) error {
	req := api.GCRequest{System: op.req.System, DryRun: true}
	gc, err := op.client.GC(ctx, req)
	if err != nil {
		return err
	}
	if !op.dryRun && len(gc.States) > 0 {
		var names []string
		for _, state := range gc.States {
			names = append(names, labels.Of(state.Service))
		}
		if !op.yes {
			if err := op.confirm(ctx, "Delete the data of "+oneLine(strings.Join(slices.Compact(names), ", "))+"? A last snapshot is kept."); err != nil {
				return err
			}
		}
		req.DryRun, req.Planned = false, new(gc)
		if gc, err = op.client.GC(ctx, req); err != nil {
			return err
		}
	}
	if op.deleted = gc.States; !op.json {
		renderGC(op.out, gc, labels, op.now())
	}
	if err := phrase.NotDeleted(gc); err != nil && !op.dryRun {
		return err
	}
	return op.result(api.DeployReply{System: op.req.System, Unchanged: true}, "", "")
}
