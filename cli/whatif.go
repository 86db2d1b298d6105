package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// showWhatIfForecast prints the answer of whatif, starting with the effect on the quorum, on which everything else depends.
func (c *console) showWhatIfForecast(plans []api.Plan) {
	if len(plans) == 0 || plans[0].Quorum == nil {
		c.showPlans(plans)
		return
	}
	c.printContext()
	quorum, p, width := plans[0].Quorum, c.paint(), c.wrapWidth()
	fmt.Fprintln(c.out, strings.Join(fold(oneLine(quorum.Message), width), "\n"))
	said := quorum.Lost
	for _, plan := range plans {
		plan.Warnings = slices.DeleteFunc(plan.Warnings, func(w string) bool { return w == quorum.Message })
		switch {
		case len(plan.Outlook) > 0:
			fmt.Fprintf(c.out, "\nSystem %s:\n%s%s", p.bold(oneLine(plan.System)), changeTable(plan.Outlook, p).render(width)+renderNodeFailureImpact(plan.FailureCost, p, width), renderWarnings(plan.Warnings, p, width))
		case !plan.Empty || len(plan.Warnings) > 0 || plan.FailureCost != nil:
			fmt.Fprint(c.out, "\n"+renderWhatIfForecast(plan, p, width))
		default:
			continue
		}
		said = true
	}
	if !said {
		c.sayf("Nothing would change.")
	}
}

// renderWhatIfForecast is like renderPlan, for nodes that fail or are drained. It also shows the effects on clients when no instance moves.
func renderWhatIfForecast(plan api.Plan, p painter, width int) string {
	if !plan.Empty {
		return renderPlan(plan, p, width)
	}
	return fmt.Sprintf("System %s: nothing would move.\n%s", p.bold(oneLine(plan.System)), renderNodeFailureImpact(plan.FailureCost, p, width)+renderWarnings(plan.Warnings, p, width))
}
