package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func addDryRunFlag(cmd *cobra.Command, dryRun *bool) {
	cmd.Flags().BoolVar(dryRun, "dry-run", false, "only show what would happen")
}

// showDryRun prints the plan of each request without executing it. With --json, it prints the plans as one list.
func showDryRun[R any](ctx context.Context, c *console, planOf func(context.Context, R) (api.ActionPlan, error), requests ...R) error {
	var plans []api.ActionPlan
	for _, req := range requests {
		plan, err := planOf(ctx, req)
		if err != nil {
			return err
		}
		plans = append(plans, plan)
	}
	if c.json {
		return printList(c, plans)
	}
	c.printClusterAndSystem()
	for _, plan := range plans {
		fmt.Fprintln(c.out, renderActionPlan(plan, c.paint(), c.wrapWidth()))
	}
	c.sayf(dryRunNote)
	return nil
}

const dryRunNote = "Nothing was changed (--dry-run)."

// showPlanOnly implements --dry-run for an operation: it prints the plan, and changes nothing.
func (op *operation) showPlanOnly(ctx context.Context) error {
	plan, err := op.client.Plan(ctx, op.req)
	if err != nil {
		return err
	}
	if op.json {
		return op.printJSON(plan)
	}
	op.printContext()
	fmt.Fprintln(op.out, renderPlan(plan, op.paint(), op.wrapWidth()))
	op.sayf(dryRunNote)
	return nil
}

func renderActionPlan(plan api.ActionPlan, p painter, width int) string {
	var b strings.Builder
	steps := table{
		Indent: "  "}
	for i, step := range plan.Steps {
		steps.row(plain(fmt.Sprintf("%d.", i+1)), plain(step))
	}
	fmt.Fprintf(&b, "%s:\n%s", p.bold(oneLine(plan.Summary)), steps.render(width))
	for _, system := range plan.Plans {
		b.WriteString("\n" + renderPlan(system, p, width))
	}
	return b.String() + renderWarnings(plan.Warnings, p, width)
}
