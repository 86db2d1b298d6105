package cli

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// renderProblems lists problems, each cause above its consequences, or returns "". A problem of a system other than shown starts with that system's
// name. Each hint appears once, and is never wrapped, so that it can be pasted.
func renderProblems(problems []api.Problem, shown string, now time.Time, p painter, width int) string {
	if len(problems) == 0 {
		return ""
	}
	const margin = len(api.SeverityCritical) + 2
	pad, hinted := strings.Repeat(" ", margin), map[string]bool{"": true}
	var b strings.Builder
	write := func(problem api.Problem, lead, indent string) {
		text := problem.Message
		if problem.System != "" && problem.System != shown {
			text = problem.System + ": " + text
		}
		if !problem.Since.IsZero() {
			text += " (for " + ago(now, problem.Since) + ")"
		}
		b.WriteString(lead + strings.Join(fold(oneLine(text), width-len(indent)), "\n"+indent) + "\n")
		if !hinted[problem.Hint] {
			hinted[problem.Hint] = true
			b.WriteString(indent + "  " + p.cyan(oneLine(problem.Hint)) + "\n")
		}
	}
	for _, g := range api.GroupByCause(problems) {
		severity := oneLine(g.Severity)
		write(g.Cause, p.colorForSeverity(severity)(severity)+pad[min(len(severity), margin-1):], pad)
		for _, i := range g.Members {
			if problem := problems[i]; problem.Cause != nil {
				write(problem, pad+p.colorForSeverity(problem.Severity)("-")+" ", pad+"  ")
			}
		}
	}
	return "\n" + b.String()
}

func (p painter) colorForSeverity(severity string) func(string) string {
	switch severity {
	case api.SeverityCritical:
		return p.red
	case api.SeverityInfo:
		return p.dim
	}
	return p.yellow
}

// formatProblemCount returns a text such as "2 problems", coloured by the first (worst) problem, or "" if all are merely informational. A cause and its
// consequences count as one.
func formatProblemCount(problems []api.Problem, p painter) string {
	problems = slices.DeleteFunc(slices.Clone(problems), func(problem api.Problem) bool { return problem.Severity == api.SeverityInfo })
	if len(problems) == 0 {
		return ""
	}
	return p.colorForSeverity(problems[0].Severity)(count(len(api.GroupByCause(problems)), "problem"))
}

// showOverview implements "status --all".
func (c *console) showOverview(ctx context.Context, client *api.Client, stale bool) error {
	all, err := client.Overview(ctx, !stale)
	switch {
	case api.CodeOf(err) == api.CodeNoQuorum && !stale:
		return withHint(err, "to see what this node knows itself: isonomia status --all --stale")
	case err != nil:
		return err
	}
	return c.printJSONOrText(all, c.withContextFlag(renderOverview(all, c.now(), c.paint(), c.wrapWidth())))
}

func renderOverview(all api.Overview, now time.Time, p painter, width int) string {
	head := count(len(all.Systems), "system")
	if len(all.Systems) == 0 && all.Stale {
		head = "This node knows of no system"
	}
	if problems := formatProblemCount(all.Problems, p); problems != "" {
		head += ", " + problems
	}
	head += "; " + leaderText(all.Leader) + staleAnswerHeading(all.Stale, all.AsOf, now) + otherManagersLine(all.Leader, all.OtherManagers) + "\n"
	for _, s := range all.Systems {
		own := slices.DeleteFunc(slices.Clone(s.Problems), func(problem api.Problem) bool { return problem.System == "" })
		head += "\n" + systemSummary(s, own, p) + "\n" + renderDeployed(s, now, width) + renderURLs(s, p) + renderInstances(s, now, p, width) + renderNodeFailureImpact(s.FailureCost, p, width)
	}
	return head + renderProblems(all.Problems, "", now, p, width)
}

func systemSummary(s api.Status, problems []api.Problem, p painter) string {
	line := "System " + p.bold(oneLine(s.System)) + ": generation " + strconv.FormatUint(s.Generation, 10) + ", "
	if counted := formatProblemCount(problems, p); counted != "" {
		if s.Condition == api.ConditionDown {
			return line + p.red("down") + ", " + counted
		}
		return line + settledText(s, painter{}) + ", " + counted // use no colour, because green would hide that there are problems
	}
	return line + settledText(s, p)
}

// staleAnswerHeading returns an extra heading line that marks an answer as possibly out of date, or "" if the leader confirmed the answer.
func staleAnswerHeading(stale bool, asOf, now time.Time) string {
	if !stale {
		return ""
	}
	return "\nThis is " + describeStaleness(asOf, now) + " (stale)."
}
