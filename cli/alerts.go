package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

const noReceiversMessage = "There are no receivers for alerts, so nobody is notified of problems. To add one, see isonomia alerts receiver add --help.\n"

func newAlertsCommand(c *console) *cobra.Command {
	return withSubcommands(&cobra.Command{
		Use:   "alerts",
		Short: "Show alerts, and configure who is notified",
		Long: "Show the current problems of the cluster and of everything that is deployed, and which receivers have been notified of each\n" +
			"problem. A problem that lasts becomes an alert. A receiver is a destination for alerts, such as an email address or a Slack\n" +
			"channel.\n\n" +
			"This command also works while the cluster has no leader.",
		Example: "  isonomia alerts\n  isonomia alerts receiver add ops slack < url.txt\n  isonomia alerts test\n  isonomia alerts silence --on n3 --for 2h",
		RunE: c.withAlerts(func(_ *cobra.Command, _ *api.Client, all api.Alerts, _ []string) error {
			return c.printJSONOrText(all, c.withContextFlag(renderAlerts(all, c.now(), c.paint(), c.wrapWidth())))
		}),
	}, newReceiverCommand(c), newAlertsTestCommand(c), newSilenceCommand(c), newAlertsTimingCommand(c))
}

// withAlerts is like withClient, but first fetches the current alerts and alert settings, and passes them to run.
func (c *console) withAlerts(run func(*cobra.Command, *api.Client, api.Alerts, []string) error) func(*cobra.Command, []string) error {
	return c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
		all, err := client.Alerts(cmd.Context())
		if err != nil {
			return err
		}
		return run(cmd, client, all, args)
	})
}

func renderAlerts(all api.Alerts, now time.Time, p painter, width int) string {
	var b, ended strings.Builder
	var open []api.Alert
	var problems []api.Problem
	for _, a := range all.Alerts {
		if a.Status == api.AlertClearing || a.Status == api.AlertResolved { // its advice no longer applies
			what := strings.Join(slices.DeleteFunc([]string{a.Code, a.System, a.Service, a.Node, a.Subject}, func(part string) bool { return part == "" }), " ")
			fmt.Fprintf(&ended, "%s  %s: %s\n", oneLine(a.ID), oneLine(what), oneLine(alertStatus(a)))
			continue
		}
		open, problems = append(open, a), append(problems, a.Problem)
	}
	for _, g := range api.GroupByCause(problems) {
		for _, i := range g.Members {
			a, margin := open[i], ""
			if a.Cause != nil {
				a.Cause, margin = nil, "    " // the cause is printed above, so only indent this alert
			}
			text := fmt.Sprintf("%s  %s: %s%s", oneLine(a.ID), p.bold(oneLine(a.Code)), oneLine(alertStatus(a)),
				renderProblems([]api.Problem{a.Problem}, "", now, p, max(0, width-len(margin))))
			for line := range strings.Lines(text) {
				b.WriteString(margin + line)
			}
			b.WriteString("\n")
		}
	}
	text := cmp.Or(b.String(), "No alerts.\n\n")
	if ended.Len() > 0 {
		text = cmp.Or(b.String(), "No open alerts.\n\n") + p.bold("Ended:") + "\n" + ended.String() + "\n"
	}
	text += renderAlertReceivers(all.Receivers, now, p, width)
	if len(all.Silences) > 0 {
		text += "\n" + renderSilences(all.Silences, now, p, width)
	}
	return text
}

func alertStatus(a api.Alert) string {
	status := a.Status
	if a.Flapping {
		status += ", flapping"
	}
	if a.Silence != "" {
		status += ", silenced by " + a.Silence
	}
	if len(a.Told) > 0 {
		status += "; told: " + strings.Join(a.Told, ", ")
	}
	if len(a.Owed) > 0 {
		status += "; not yet told: " + strings.Join(a.Owed, ", ")
	}
	return status
}

func newAlertsTestCommand(c *console) *cobra.Command {
	return &cobra.Command{
		Use:   "test [RECEIVER]",
		Short: "Send a test message to the receivers of alerts",
		Long: "Send a test message to one receiver of alerts, or to all receivers, and wait for the results. Heartbeat receivers and muted\n" +
			"receivers are tested only if you name them.\n\n" +
			"If you run the command on a voter or a standby (the managers that store the raft log), that node sends the message itself.\n" +
			"Run the test on each of those nodes, because any of them may have to send alerts one day.",
		Example:           "  isonomia alerts test\n  isonomia alerts test ops",
		Args:              oneOrNone,
		ValidArgsFunction: completeAlertReceivers(c),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			results, err := client.TestAlerts(cmd.Context(), api.AlertTestRequest{Name: cmp.Or(args...)})
			if err != nil {
				return err
			}
			return printAlertTests(c, results)
		}),
	}
}

func printAlertTests(c *console, results []api.AlertTest) error {
	var text string
	var failures []string
	for _, r := range results {
		switch {
		case r.Error != "":
			failures = append(failures, fmt.Sprintf("receiver %s was not reached from %s with the test message: %s", r.Receiver, r.Node, r.Error))
		case r.Skipped != "":
			text += oneLine(r.Receiver+": tested only if you name it in the command, because "+r.Skipped) + "\n"
		default:
			text += oneLine(r.Receiver+": delivered from "+r.Node) + "\n"
		}
	}
	if len(failures) == 0 {
		return c.printJSONOrText(results, text)
	}
	fmt.Fprint(c.talk(), text)
	return &api.Error{Code: api.CodeFailed, Message: oneLine(strings.Join(failures, "; "))}
}

type alertTimingSetting struct {
	name    string
	value   *time.Duration
	meaning string
}

func alertTimingSettings(t *api.AlertTiming) []alertTimingSetting {
	return []alertTimingSetting{
		{"check", &t.Check, "interval between checks for problems"},
		{"delay", &t.Delay, "how long a problem must last before its alert fires"},
		{"group", &t.Group, "how long a message waits so that more alerts can join it"},
		{"repeat", &t.Repeat, "interval between reminders"},
		{"resolve", &t.Resolve, "how long a problem must be gone before its alert is resolved"},
		{"flap", &t.Flap, "a problem that returns within this time is treated as flapping"},
		{"heartbeat", &t.Heartbeat, "interval between calls to heartbeat receivers and Alertmanager"},
	}
}

func newAlertsTimingCommand(c *console) *cobra.Command {
	return &cobra.Command{
		Use:     "timing [NAME=DURATION...]",
		Short:   "Show or change how soon and how often alerts are sent",
		Example: "  isonomia alerts timing\n  isonomia alerts timing delay=5m repeat=24h",
		Args:    cobra.ArbitraryArgs,
		RunE: c.withAlerts(func(cmd *cobra.Command, client *api.Client, all api.Alerts, args []string) (err error) {
			times := alertTimingSettings(&all.Timing)
			for _, arg := range args {
				name, value, _ := strings.Cut(arg, "=")
				i := slices.IndexFunc(times, func(t alertTimingSetting) bool { return t.name == name })
				if i < 0 {
					return usagef("isonomia alerts timing lists the names.", "there is no timing setting named %q", name)
				}
				if *times[i].value, err = time.ParseDuration(value); err != nil {
					return usagef("Write for example "+name+"=90s, 5m or 24h.", "%q is not a duration", value)
				}
			}
			if len(args) > 0 {
				if all.Timing, err = client.SetAlertTiming(cmd.Context(), all.Timing); err != nil {
					return err
				}
			}
			var rows [][]string
			for _, t := range times {
				rows = append(rows, []string{t.name, t.value.String(), t.meaning})
			}
			return c.printJSONOrText(all.Timing, plainTable(c.paint(), c.wrapWidth(), []string{"NAME", "TIME", "MEANING"}, rows))
		}),
	}
}
