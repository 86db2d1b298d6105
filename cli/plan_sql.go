package cli

import (
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/node/api"
)

const maxSkippedSQLFilesShown = 20

// renderPlanSQL lists the SQL files that a deployment will run, and the skipped files grouped by reason.
func renderPlanSQL(plan api.Plan, p painter, width int) string {
	var b strings.Builder
	for _, db := range plan.SQL {
		fmt.Fprintf(&b, "\nSQL of %s:\n", p.bold(oneLine(db.Service)))
		for _, f := range db.Run {
			if f.Note != "" {
				f.Path += " (" + f.Note + ")"
			}
			fmt.Fprintf(&b, "  %s %s\n", p.green("run"), oneLine(f.Path))
		}
		var reasons []string
		paths := map[string][]string{}
		for _, f := range db.LeftOut {
			if paths[f.Note] == nil {
				reasons = append(reasons, f.Note)
			}
			paths[f.Note] = append(paths[f.Note], oneLine(f.Path))
		}
		for _, why := range reasons {
			const indent = "\n    "
			more := max(0, len(paths[why])-maxSkippedSQLFilesShown)
			list := strings.Join(paths[why][more:], ", ")
			if more > 0 {
				list += fmt.Sprintf(", and %d more, which plan --json lists", more)
			}
			fmt.Fprintf(&b, "  %s (%s):%s%s\n", p.yellow("left out"), oneLine(why), indent, strings.Join(fold(list, max(0, width-len(indent))), indent))
		}
	}
	return b.String()
}
