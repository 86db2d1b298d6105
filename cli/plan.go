package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/client/phrase"
)

func newPlanCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: deployKind, dryRun: true}
	var explain []string
	cmd := &cobra.Command{
		Use:   "plan [DIR]",
		Short: "Show what a deployment would change, and why",
		Long: "Show which services isonomia deploy would start, stop, move and restart, and why, for the Compose project or HCL model in\n" +
			"DIR (default: the current directory). No service is changed. Images and packages are uploaded and built, because the plan\n" +
			"depends on their content.\n\n" +
			"With --explain, the plan also shows, for each service that starts or moves, why its node was chosen and why each other node\n" +
			"was not. --explain=web,db explains the placement of those services.",
		Example:           "  isonomia plan\n  isonomia plan --explain=web ./shop\n  isonomia plan --json ./shop | jq '.changes[].action'",
		Args:              oneOrNone,
		ValidArgsFunction: completeDirectory,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := op.connect(); err != nil {
				return err
			}
			if err := op.readModel(cmd.Context(), directory(args)); err != nil {
				return err
			}
			op.prepared.Request.Explain = op.composeToModelNames(explain)
			return op.showDeployPlan(cmd.Context())
		},
	}
	systemFlag(cmd, &op.req.System)
	op.modelFlags(cmd)
	addDeployOptionFlags(cmd, &op.options)
	op.volumesFlag(cmd)
	cmd.Flags().StringSliceVar(&explain, "explain", nil, "also show why each `SERVICE` is placed on its node, and not on another node")
	cmd.Flags().Lookup("explain").NoOptDefVal = "*"
	_ = cmd.RegisterFlagCompletionFunc("explain", cobra.NoFileCompletions)
	return cmd
}

// showDeployPlan shows what the model that was read would change.
func (op *operation) showDeployPlan(ctx context.Context) error {
	plan, err := op.workflow().Plan(ctx, op.change(ctx))
	if err != nil {
		return err
	}
	if op.json {
		return op.printJSON(struct {
			api.Plan
			client.EditedFiles
		}{plan, op.prepared.Edits})
	}
	op.printContext()
	_, err = op.out.Write([]byte(op.withContextFlag(renderPlan(plan, op.paint(), op.wrapWidth()))))
	if status, failed := op.client.Status(ctx, op.req.System, false); failed == nil && !plan.ChangesServices() {
		op.warn(strings.Join(phrase.NotRunning(status, op.now()), "; "))
	}
	return err
}

func completeDirectory(_ *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return nil, cobra.ShellCompDirectiveFilterDirs
}

// directory returns the optional argument of plan and deploy.
func directory(args []string) string {
	if len(args) == 0 {
		return "."
	}
	return args[0]
}

// planAction is how one action of a plan is shown.
type planAction struct {
	sign  string
	paint func(painter, string) string
	to    string // in the summary: "2 to start"
}

// planActions in the order of the summary. An action that is not here is shown by its name alone.
var planActions = []struct {
	name string
	planAction
}{
	{"start", planAction{"+", painter.green, "to start"}},
	{"restart", planAction{"~", painter.yellow, "to restart"}},
	{"move", planAction{">", painter.cyan, "to move"}},
	{"retry", planAction{"*", painter.yellow, "to try again"}},
	{"change", planAction{"~", painter.dim, "to change without a restart"}},
	{"stop", planAction{"-", painter.red, "to stop"}},
	{"keep", planAction{"=", painter.dim, "unchanged"}},
}

func actionNamed(name string) planAction {
	for _, a := range planActions {
		if a.name == name {
			return a.planAction
		}
	}
	return planAction{sign: "?", paint: painter.bold}
}

// renderPlan returns the text of a plan. Unchanged instances are only counted.
func renderPlan(plan api.Plan, p painter, width int) string {
	var b strings.Builder
	if plan.Empty {
		fmt.Fprintf(&b, "System %s: nothing would change; it stays at generation %d.\n", p.bold(oneLine(plan.System)), plan.Base)
	} else {
		base := "at generation " + number(plan.Base)
		if plan.Base == 0 {
			base = "new"
		}
		fmt.Fprintf(&b, "Plan for system %s, which is %s:\n", p.bold(oneLine(plan.System)), base)
		if changes := changeTable(slices.DeleteFunc(slices.Clone(plan.Changes), isKeep), p).render(width); changes != "" {
			b.WriteString("\n" + changes)
		}
		b.WriteString(renderIngressChanges(plan.Ingress, p, width))
		if pauses := planPauses(plan); pauses != "" {
			fmt.Fprintf(&b, "\n%s\n", strings.Join(fold(pauses, width), "\n"))
		}
		b.WriteString(planPorts(plan, p, width))
		b.WriteString(planPublic(plan.Public, width))
	}
	b.WriteString(renderNotes(plan.Notes, width))
	if summary := planSummary(plan); summary != "" && !plan.Empty {
		fmt.Fprintf(&b, "\n%s\n", strings.Join(fold(summary, width), "\n"))
	}
	if !plan.SameFailureCost {
		b.WriteString(renderNodeFailureImpact(plan.FailureCost, p, width))
	}
	b.WriteString(renderPlanSQL(plan, p, width))
	b.WriteString(planPlacements(plan, p, width))
	return b.String() + renderWarnings(plan.Warnings, p, width)
}

// renderNotes returns a plan's notes as a list. They are not capitalised, because many begin with the name of a service.
func renderNotes(notes []string, width int) string {
	if len(notes) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("\nAlso:\n")
	for _, note := range notes {
		if note = oneLine(note); !strings.Contains(note, "isonomia ") { // a folded command could not be pasted
			note = strings.Join(fold(note, max(width-len("  - "), 0)), "\n    ")
		}
		b.WriteString("  - " + note + "\n")
	}
	return b.String()
}

func renderWarnings(warnings []string, p painter, width int) string {
	const label = "warning:"
	var b strings.Builder
	for _, w := range warnings {
		if w = label + " " + oneLine(w); !strings.Contains(w, "isonomia ") { // a folded command could not be pasted
			w = strings.Join(fold(w, width), "\n")
		}
		b.WriteString(p.yellow(label) + w[len(label):] + "\n")
	}
	return b.String()
}

func isKeep(ch api.Change) bool { return ch.Action == "keep" }

func changeTable(changes []api.Change, p painter) *table {
	t := &table{words.Table{Indent: "  "}}
	for _, ch := range changes {
		action := actionNamed(ch.Action)
		paint := func(text string) string { return action.paint(p, text) }
		where := ch.Node
		if ch.From != "" {
			where = ch.From + " -> " + ch.Node
		}
		t.row(cell{action.sign, paint}, cell{ch.Action, paint}, cell{displayName(ch.Service, ch.Label, ch.Index), p.bold}, plain(where), plain(strings.Join(ch.Reasons, "; ")))
	}
	return t
}

// planPauses returns a text about the services that restart or move: which stay reachable, and why the others do not.
func planPauses(plan api.Plan) string {
	var smooth, paused []string
	interrupted := map[string]bool{}
	for _, ch := range plan.Changes {
		name := oneLine(cmp.Or(ch.Label, ch.Service))
		switch {
		case ch.Job:
		case ch.Pause != "":
			interrupted[name] = true
			paused = append(paused, fmt.Sprintf("%s (%s)", name, oneLine(ch.Pause)))
		case ch.Action == "restart":
			smooth = append(smooth, name)
		}
	}
	smooth = slices.DeleteFunc(smooth, func(service string) bool { return interrupted[service] })
	var out []string
	if smooth = slices.Compact(smooth); len(smooth) > 0 {
		out = append(out, "Replaced without an interruption: "+strings.Join(smooth, ", ")+".")
	}
	if paused = slices.Compact(paused); len(paused) > 0 {
		out = append(out, "Interrupted: "+strings.Join(paused, ", ")+".")
	}
	return strings.Join(out, " ")
}

// planPorts lists the numbers that services would get and lose.
func planPorts(plan api.Plan, p painter, width int) string {
	if len(plan.Ports)+len(plan.Released) == 0 {
		return ""
	}
	t := &table{words.Table{Indent: "  "}}
	for _, r := range plan.Ports {
		t.row(cell{"+", p.green}, plain(r.Resource), plain(fmt.Sprint(r.Number)), plain(cmp.Or(r.Label, r.Service)), plain(portName(r)), plain(strings.TrimSpace(r.Scope+" "+r.Node)))
	}
	for _, r := range plan.Released {
		t.row(cell{"-", p.red}, plain(r.Resource), plain(fmt.Sprint(r.Number)), plain(cmp.Or(r.Label, r.Service)), plain(portName(r)), plain(strings.TrimSpace(r.Scope+" "+r.Node)))
	}
	return "\nReserved ports and ids:\n\n" + t.render(width)
}

// planPublic names the ports to which anybody can connect.
func planPublic(ports []api.Reservation, width int) string {
	const most = 20
	var names []string
	for _, r := range ports {
		name := servicePort(r)
		if r.ContainerPort != 0 {
			name = fmt.Sprintf("%d (%s)", r.Number, name)
		}
		names = append(names, oneLine(name))
	}
	if names = slices.Compact(names); len(names) == 0 {
		return ""
	}
	if len(names) > most {
		names = append(names[:most], fmt.Sprintf("and %d more", len(names)-most))
	}
	return "\n" + strings.Join(fold("Public ports: "+strings.Join(names, ", ")+".", width), "\n") + "\n"
}

// planPlacements returns the output of --explain. Nodes with the same reason share a row.
func planPlacements(plan api.Plan, p painter, width int) string {
	var b strings.Builder
	for _, pl := range plan.Placements {
		fmt.Fprintf(&b, "\n%s\n", p.bold(oneLine(cmp.Or(pl.Label, pl.Service))))
		t := &table{words.Table{Indent: "  "}}
		addReasons(t, "on", p.green, pl.On)
		addReasons(t, "not", p.dim, pl.Not)
		b.WriteString(t.render(width))
	}
	if b.Len() > 0 {
		b.WriteByte('\n')
	}
	return b.String()
}

// addReasons adds a row for each distinct reason, with its nodes, in order of first appearance.
func addReasons(t *table, word string, paint func(string) string, reasons []api.NodeReason) {
	var order []string
	nodes := map[string][]string{}
	for _, r := range reasons {
		if nodes[r.Why] == nil {
			order = append(order, r.Why)
		}
		nodes[r.Why] = append(nodes[r.Why], r.Node)
	}
	const most = 6 // names in a row
	for _, why := range order {
		names := nodes[why]
		if len(names) > most {
			names = append(slices.Clone(names[:most]), fmt.Sprintf("and %d more", len(nodes[why])-most))
		}
		t.row(cell{word, paint}, plain(strings.Join(names, ", ")), plain(why))
	}
}

func planSummary(plan api.Plan) string {
	counts := map[string]int{}
	for _, ch := range plan.Changes {
		counts[ch.Action]++
	}
	var parts []string
	for _, a := range planActions {
		if n := counts[a.name]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, a.to))
		}
	}
	text := strings.Join(parts, ", ")
	if plan.Fetch > 0 {
		text = strings.TrimPrefix(text+"; "+byteSize(plan.Fetch)+" to fetch", "; ")
	}
	if text == "" {
		return ""
	}
	return text + "."
}
