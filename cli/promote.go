package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func newPromoteCommand(c *console) *cobra.Command {
	var req api.PromoteRequest
	var yes, dryRun bool
	cmd := &cobra.Command{
		Use:   "promote SERVICE",
		Short: "Make a replica the primary of a PostgreSQL server or mirror",
		Long: "Promote a replica to be the primary of a replicated PostgreSQL server, or of a mirror (a disk that is replicated between two\n" +
			"nodes). To promote a mirror, name any service whose data is on the mirror. The command chooses the node with the best copy\n" +
			"of the data, unless you give --to. It shows the plan, asks for confirmation, and waits for the new primary.\n\n" +
			"If the current primary works, it hands over in a planned switchover. If the primary has failed or its node is down, it is\n" +
			"replaced without its cooperation. No acknowledged write is lost, unless the plan warns of that.",
		Example: "  isonomia promote postgres --dry-run\n  isonomia promote postgres --to n2",
		Args:    between(1, 1),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			ctx := cmd.Context()
			if err := c.sureOfSystem(ctx, cmd, client, args); err != nil {
				return err
			}
			if req.Service = args[0]; dryRun {
				return showDryRun(ctx, c, client.PlanPromote, req)
			}
			if err := c.needsYes(yes, "promote"); err != nil {
				return err
			}
			plan, err := client.PlanPromote(ctx, req)
			if err != nil {
				return err
			}
			c.printClusterAndSystem()
			fmt.Fprintln(c.talk(), renderActionPlan(plan, c.paint(), c.wrapWidth()))
			if !yes {
				if err := c.confirm(ctx, "Promote?"); err != nil {
					return err
				}
			}
			req.To, req.AcceptLoss = plan.Promotion.Node, plan.Promotion.Unproven
			done, err := client.Promote(ctx, req)
			if err != nil {
				return err
			}
			return printPromotionResult(c, done)
		}),
	}
	systemFlag(cmd, &req.System)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().StringVar(&req.To, "to", "", "promote the replica on this `NODE`")
	cmd.Flags().BoolVar(&req.Force, "force", false, "do not wait until the lease of a failed node has expired; use this only if that machine is switched off")
	_ = cmd.RegisterFlagCompletionFunc("to", completeNodes(c))
	addDryRunFlag(cmd, &dryRun)
	return cmd
}

func printPromotionResult(c *console, done api.Promoted) error {
	if c.json {
		return c.printJSON(done)
	}
	c.sayf("The primary of %s is on %s: %s.", oneLine(done.Service), oneLine(done.Promotion.Node), done.Promotion.Loss())
	if done.MayRunOn != "" {
		c.sayf("The former primary may still answer clients on %s, which cannot be reached. Switch that machine off if you can.", oneLine(done.MayRunOn))
	}
	return nil
}
