package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func newAbortCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: deployKind}
	cmd := &cobra.Command{
		Use:   "abort",
		Short: "Cancel the running deployment and roll it back",
		Long: "Cancel the deployment that is in progress, and roll back to what ran before that deployment. The command waits until the\n" +
			"rollback has finished.",
		Example: "  isonomia abort\n  isonomia abort --no-wait --system staging",
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := op.connect(); err != nil {
				return err
			}
			return op.abort(cmd.Context())
		},
	}
	systemFlag(cmd, &op.req.System)
	cmd.Flags().BoolVar(&op.noWait, "no-wait", false, "return immediately, without waiting for the operation to finish")
	cmd.Flags().DurationVar(&op.timeout, "timeout", 0, "stop waiting after this `DURATION` (default: wait until the rollback has finished)")
	return cmd
}

func (op *operation) abort(ctx context.Context) error {
	d, err := op.newWorkflowClient(op.client, op.progressShowingOnlyNotes()).Abort(ctx, op.req.System)
	if err != nil {
		return err
	}
	if d.Finished {
		op.sayf("Aborted the import of host paths.")
		return op.result(d.DeployReply, api.OutcomeAborted, "")
	}
	op.sayf("Aborting generation %d.", d.Generation)
	if op.noWait {
		return op.result(d.DeployReply, api.OutcomeAborted, "")
	}
	last, err := op.watch(ctx, op.client, d, op.timeout)
	if err != nil && api.CodeOf(err) != api.CodeAborted {
		return err
	}
	if last.Outcome == api.OutcomeAborted {
		op.sayf("Aborted, and rolled back as generation %d.", last.Status.Generation)
	}
	op.warn(last.WayBack)
	return op.result(d.DeployReply, last.Outcome, last.Why)
}
