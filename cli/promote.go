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
		Short: "Give a PostgreSQL server or a mirror another primary",
		Long: "Make another node the primary of a PostgreSQL server or a mirror: the one with the best copy, or the one that --to names.\n" +
			"Any mirrored service stands for its mirror. The plan is shown, you are asked, and the command waits for the new primary.\n\n" +
			"A primary that works hands over in a switchover. One that does not work, or whose node is down, is replaced without its\n" +
			"help. No acknowledged write is lost, unless the plan says so.",
		Example:           "  isonomia promote postgres --dry-run\n  isonomia promote postgres --to n2",
		Args:              between(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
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
			c.sayTarget()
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
			return sayPromoted(c, done)
		}),
	}
	systemFlag(cmd, &req.System)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	cmd.Flags().StringVar(&req.To, "to", "", "the `NODE` of the new primary")
	cmd.Flags().BoolVar(&req.Force, "force", false, "do not wait for the lease of a node that is down, because the machine is off")
	_ = cmd.RegisterFlagCompletionFunc("to", completeNodes(c))
	dryRunFlag(cmd, &dryRun)
	return cmd
}

func sayPromoted(c *console, done api.Promoted) error {
	if c.json {
		return c.printJSON(done)
	}
	c.sayf("The primary of %s is on %s: %s.", oneLine(done.Service), oneLine(done.Promotion.Node), done.Promotion.Loss())
	if done.MayRunOn != "" {
		c.sayf("The former one may still answer clients on %s, which cannot be reached: switch that machine off if you can.", oneLine(done.MayRunOn))
	}
	return nil
}
