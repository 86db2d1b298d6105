package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func newStatusCommand(c *console) *cobra.Command {
	var system string
	var stale, all bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show where services run, their health, and any problems",
		Long: "Show the status of a system, which is one deployed Compose project or HCL model. The table lists every service instance of\n" +
			"the newest deployment, and older instances until they have stopped. Below the table are the problems of the system and of\n" +
			"the cluster, with each cause above its consequences. Problems do not affect the exit code.\n\n" +
			"The cluster's leader confirms the answer, so the status includes every accepted change. With --stale, the node reports its\n" +
			"own information instead, and shows how old that information is. --stale also works while the cluster has no leader.",
		Example: "  isonomia status\n  isonomia status --json | jq .settled\n  isonomia status --all --json | jq .problems\n  isonomia status --stale --node /var/lib/isonomia/api.sock",
		Args:    noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			if all && cmd.Flags().Changed("system") {
				return usagef("use only one of the two flags", "--all and --system contradict each other")
			}
			if all {
				return c.showOverview(cmd.Context(), client, stale)
			}
			ask := client.Status
			if c.json {
				ask = client.StatusWithTraffic
			}
			status, err := ask(cmd.Context(), system, !stale)
			if api.CodeOf(err) == api.CodeNoQuorum && !stale {
				return withHint(err, "to see what this node knows itself: isonomia status --stale")
			}
			if err != nil {
				return err
			}
			if status.Instances == nil {
				status.Instances = []api.Instance{}
			}
			return c.printJSONOrText(status, c.withContextFlag(renderStatus(status, c.now(), c.paint(), c.wrapWidth())))
		}),
	}
	systemFlag(cmd, &system)
	cmd.Flags().BoolVar(&all, "all", false, "show all systems (deployed projects)")
	cmd.Flags().BoolVar(&stale, "stale", false, "show this node's own information, which may be out of date, without asking the leader")
	return cmd
}

// withHint returns err as an api.Error with its hint replaced.
func withHint(err error, hint string) error {
	e := *explain(err)
	e.Hint = hint
	return &e
}

// withClient returns a RunE function that creates the API client and passes it to run.
func (c *console) withClient(run func(cmd *cobra.Command, client *api.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		client, err := c.client()
		if err != nil {
			return err
		}
		return run(cmd, client, args)
	}
}

// systemFlag adds --system to a command.
func systemFlag(cmd *cobra.Command, system *string) {
	cmd.Flags().StringVar(system, "system", api.DefaultSystem, "`NAME` of the system (the deployed Compose project or HCL model); if omitted, taken from $ISONOMIA_SYSTEM or the current directory")
	_ = cmd.RegisterFlagCompletionFunc("system", cobra.NoFileCompletions)
}

func renderStatus(s api.Status, now time.Time, p painter, width int) string {
	text := statusLine(s, now, p, width) + "\n" + renderDeployed(s, now, width) + renderPreview(s.Preview, now) + renderURLs(s, p)
	if len(s.Instances) > 0 {
		text += "\n" + renderInstances(s, now, p, width)
	}
	text += renderOneOffs(s, now, width)
	if s.FailureCost != nil {
		text += "\n" + renderNodeFailureImpact(s.FailureCost, p, width)
	}
	text += renderDataWithoutBackup(s, width)
	text += renderProblems(s.Problems, s.System, now, p, width)
	if len(s.Systems) > 0 {
		text += "\nDeployed systems: " + oneLine(strings.Join(s.Systems, ", ")) + " (--system, or --all).\n"
	} else if len(s.Others) > 0 {
		text += "\nNot shown: " + count(len(s.Others), "other system") + " (--all).\n"
	}
	return text
}

// renderDataWithoutBackup returns a line for each reason why data has no backup.
func renderDataWithoutBackup(s api.Status, width int) (text string) {
	if s.Preview != nil && !s.Preview.Expires.IsZero() {
		return "" // renderPreview has said so
	}
	names := map[string][]string{}
	for _, d := range s.WithoutBackup {
		name := cmp.Or(d.Path, s.Labels[d.Service], d.Service)
		if d.Node != "" {
			name += " on " + d.Node
		}
		names[d.Reason] = append(names[d.Reason], name)
	}
	for _, reason := range state.SortedKeys(names) {
		text += "\n" + strings.Join(fold(oneLine("No backup of "+strings.Join(names[reason], ", ")+": "+reason), width), "\n")
	}
	if text != "" {
		text += "\n"
	}
	return text
}

func renderPreview(p *api.Preview, now time.Time) (text string) {
	if p != nil && p.CopyOf != "" {
		text = "A copy of " + oneLine(p.CopyOf) + ".\n"
	}
	if p != nil && !p.Expires.IsZero() {
		text += "In no backup, and removed with all its data at " + p.Expires.In(now.Location()).Format("2006-01-02 15:04 MST") + ".\n"
	}
	return text
}

// renderDeployed returns a line that says where the running model came from; "" if that is unknown.
func renderDeployed(s api.Status, now time.Time, width int) string {
	d := s.Deployed
	if d == nil || len(s.Instances) == 0 {
		return ""
	}
	verbs := map[string]string{api.KindDeploy: "Deployed", api.KindRollback: "Rolled back", api.KindRestore: "Restored", state.KindRecover: "Recovered"}
	line := cmp.Or(verbs[d.Kind], "Changed") + " " + ago(now, d.At) + " ago"
	if d.By != "" {
		line += " by " + d.By
	}
	if d.Why != "" {
		line += ": " + d.Why
	}
	return strings.Join(fold(oneLine(line), width), "\n") + "\n"
}

// renderInstances returns the table of instances, and the last output of those that failed.
func renderInstances(s api.Status, now time.Time, p painter, width int) string {
	if len(s.Instances) == 0 {
		return ""
	}
	var b strings.Builder
	var t table
	t.head(p, "SERVICE", "NODE", "PHASE", "PORTS", "SINCE", "VERSION", "NOTE")
	instances := sortedInstances(s.Instances)
	for i, in := range instances {
		phase, paint := in.ShownPhase, p.byPhase(in)
		note := strings.Trim(instanceNote(in, now)+"; "+volumeNameInCommandsNote(in, instances), "; ")
		t.row(plain(displayName(in.Service, in.Label, in.Index)), plain(in.Node), cell{phase, paint}, plain(portList(in)), plain(ago(now, in.Since)),
			plain(in.Version), plain(note))
		if i == len(instances)-1 || instances[i+1].Service != in.Service {
			addReplicaRows(&t, s.Replicas, in.Service, in.Label, now, p)
		}
	}
	b.WriteString(t.render(width))
	for _, in := range s.Instances {
		if in.Output != "" {
			fmt.Fprintf(&b, "\nLast output of %s on %s:\n%s", oneLine(displayName(in.Service, in.Label, in.Index)), oneLine(in.Node), indent(cleanText(in.Output), "  | "))
		}
	}
	return b.String()
}

// statusLine returns the summary that precedes the table of instances.
func statusLine(s api.Status, now time.Time, p painter, width int) string {
	line := systemSummary(s, s.Problems, p)
	if s.Generation == 0 && len(s.Instances) == 0 {
		line = "System " + p.bold(oneLine(s.System)) + ": "
		if s.Leader != "" || !s.Stale {
			return line + "nothing deployed; " + leaderText(s.Leader) + "."
		}
		line += "this node knows of no deployment"
	}
	line += "; " + leaderText(s.Leader) + staleAnswerHeading(s.Stale, s.AsOf, now) + otherManagersLine(s.Leader, s.OtherManagers)
	if s.Why != "" && !slices.ContainsFunc(s.Problems, func(problem api.Problem) bool { return strings.HasSuffix(problem.Message, s.Why) }) {
		line += "\n" + strings.Join(fold(oneLine(s.Why), width), "\n")
	}
	return line
}

func settledText(s api.Status, p painter) string {
	switch {
	case s.Settled && len(s.Instances) == 0:
		return "no services"
	case s.Settled:
		return p.green("deployed")
	case s.Finishing != "":
		return p.yellow("finishing " + oneLine(s.Finishing))
	case s.Outcome == api.OutcomeRunning || s.Outcome == "":
		return p.yellow("change in progress")
	case s.Outcome == api.OutcomeSettled:
		return p.yellow("deployed, but not all services are running")
	}
	return p.red(outcomeText(s.Outcome))
}

func leaderText(leader string) string {
	if leader == "" {
		return "no leader"
	}
	return "leader " + oneLine(leader)
}

// sortedInstances orders by service and node, the newest generation first. A Compose project's mounts and volumes come last.
func sortedInstances(list []api.Instance) []api.Instance {
	return slices.SortedStableFunc(slices.Values(list), func(a, b api.Instance) int {
		return cmp.Or(cmp.Compare(storageLabel(a), storageLabel(b)), cmp.Compare(a.Service, b.Service), cmp.Compare(a.Node, b.Node), api.CompareIndexes(a.Index, b.Index), cmp.Compare(b.Generation, a.Generation))
	})
}

func (p painter) byPhase(in api.Instance) func(string) string {
	switch {
	case in.Phase == api.PhaseFailed || in.Phase == api.PhaseLost || in.LastRunFailed:
		return p.red
	case in.Obsolete:
		return p.dim
	case in.Condition == api.ConditionReady:
		return p.green
	case in.Condition == api.ConditionIdle:
		return p.cyan
	}
	return p.yellow
}

// instanceNote returns the NOTE column of an instance, which explains its phase.
func instanceNote(in api.Instance, now time.Time) string {
	var parts []string
	if in.Role != "" {
		parts = append(parts, in.Role)
	}
	parts = append(parts, mirrorStatusNotes(in)...)
	if in.Obsolete {
		parts = append(parts, fmt.Sprintf("old instance (generation %d)", in.Generation))
	}
	if in.Phase == api.PhaseActive && in.Health == api.HealthUnknown {
		parts = append(parts, "health unknown")
	}
	if in.Reason != "" && !(in.Phase == api.PhaseActive && in.Health == api.HealthHealthy && !in.Obsolete) {
		parts = append(parts, in.Reason)
	}
	if isStillStarting(in) && in.StartWarning != "" {
		parts = append(parts, in.StartWarning)
	}
	if len(in.ChangedFiles) > 0 {
		parts = append(parts, fmt.Sprintf("the program's change of %s is in no snapshot; a Compose project keeps it in a volume from its next deployment on", strings.Join(in.ChangedFiles, ", ")))
	}
	if in.Attempts > 1 && in.Phase != api.PhaseActive && !strings.Contains(in.Reason, "attempt") {
		parts = append(parts, count(in.Attempts, "attempt"))
	}
	if in.Restarts > 0 {
		parts = append(parts, count(in.Restarts, "restart"))
	}
	if in.NextTry != nil && in.NextTry.After(now) {
		parts = append(parts, "next try in "+in.NextTry.Sub(now).Round(time.Second).String())
	}
	if in.NextRun != nil {
		parts = append(parts, "next run "+in.NextRun.UTC().Format("2006-01-02 15:04 UTC"))
	}
	return strings.Join(append(parts, relayNotes(in)...), "; ")
}

// relayNotes says on which other nodes an instance's ports answer.
func relayNotes(in api.Instance) (notes []string) {
	numbers := map[string][]string{} // by list of nodes
	for _, name := range state.SortedKeys(in.AlsoOn) {
		nodes := strings.Join(in.AlsoOn[name], ", ")
		numbers[nodes] = append(numbers[nodes], fmt.Sprint(in.Ports[name]))
	}
	for _, nodes := range state.SortedKeys(numbers) {
		notes = append(notes, strings.Join(numbers[nodes], ", ")+" also on "+nodes)
	}
	return notes
}

// portList returns "8001" for a single port, "admin=8001 http=8002" for several, and "8080:80 8443:443" in a Compose project.
func portList(in api.Instance) string {
	ports := in.Ports
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(ports)) {
		at := fmt.Sprint(ports[name])
		inside := in.ContainerPorts[name]
		if inside != 0 {
			at += fmt.Sprintf(":%d", inside)
		}
		if in.Sockets[name] != "" {
			at = "unix"
		} else if in.ClosedPorts[name] != 0 {
			at += "(cluster)"
		}
		if len(ports) > 1 && inside == 0 {
			at = name + "=" + at
		}
		parts = append(parts, at)
	}
	return strings.Join(parts, " ")
}
