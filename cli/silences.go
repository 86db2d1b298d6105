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

func newSilenceCommand(c *console) *cobra.Command {
	var req api.SilenceRequest
	var systems []string
	var every bool
	cmd := &cobra.Command{
		Use:   "silence [ALERT]",
		Short: "Suppress alerts for a period of time",
		Long: "Suppress one alert, given by its id, or all alerts that match the flags. If a problem still exists when the silence ends,\n" +
			"its alert is sent at that time.\n\n" +
			"A critical problem stops the calls to heartbeat receivers even while it is silenced.",
		Example: "  isonomia alerts silence --on n3 --for 2h --why 'new disk'\n  isonomia alerts silence --system shop --code snapshot_overdue\n  isonomia alerts silence list",
		Args:    oneOrNone,
		RunE: c.withAlerts(func(cmd *cobra.Command, client *api.Client, all api.Alerts, args []string) error {
			req.Alert, req.System = cmp.Or(args...), cmp.Or(systems...)
			switch i := slices.IndexFunc(all.Alerts, func(a api.Alert) bool { return a.ID == req.Alert }); {
			case every == (req.AlertMatch != api.AlertMatch{}):
				return usagef("See isonomia alerts silence --help.", "give either --all, or an alert's id, --code, --system, --service or --on")
			case len(systems) > 1:
				return usagef("Create a separate silence for each system.", "a silence can name only one system")
			case i >= 0:
				req.System = all.Alerts[i].System
			case req.Alert != "":
				return usagef("isonomia alerts shows the ids.", "there is no alert %q", req.Alert)
			}
			silence, err := client.AddSilence(cmd.Context(), req)
			if err != nil {
				return err
			}
			return c.printJSONOrText(silence, fmt.Sprintf("Silenced for %s: %s.\nTo end the silence sooner: isonomia alerts silence end %s\n", duration(req.For), describeAlertMatch(req.AlertMatch), silence.ID))
		}),
	}
	flags := cmd.Flags()
	flags.DurationVar(&req.For, "for", time.Hour, "end the silence after `DURATION`")
	flags.StringVar(&req.Code, "code", "", "only problems with this `CODE`")
	flags.StringSliceVar(&systems, "system", nil, "only problems of the system (deployed project) with this `NAME` (default: problems of all systems and of the cluster)")
	flags.StringVar(&req.Service, "service", "", "only problems of the service `NAME`")
	flags.StringVar(&req.Node, "on", "", "only problems that concern this `NODE`")
	flags.StringVar(&req.Why, "why", "", "`REASON` to show in the list of silences")
	flags.BoolVar(&every, "all", false, "silence all alerts")
	cmd.AddCommand(newSilenceListCommand(c), newSilenceEndCommand(c))
	return cmd
}

func newSilenceListCommand(c *console) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the active silences",
		Example: "  isonomia alerts silence list",
		Args:    noArguments,
		RunE: c.withAlerts(func(_ *cobra.Command, _ *api.Client, all api.Alerts, _ []string) error {
			return c.printJSONOrText(all.Silences, renderSilences(all.Silences, c.now(), c.paint(), c.wrapWidth()))
		}),
	}
}

func newSilenceEndCommand(c *console) *cobra.Command {
	return &cobra.Command{
		Use:     "end ID",
		Short:   "End a silence",
		Example: "  isonomia alerts silence end k3xq7a2mfd",
		Args:    exactlyOne,
		RunE: c.withAlerts(func(cmd *cobra.Command, client *api.Client, all api.Alerts, args []string) error {
			id, system := args[0], ""
			if i := slices.IndexFunc(all.Silences, func(s api.Silence) bool { return s.ID == id }); i >= 0 {
				system = all.Silences[i].System
			}
			if err := client.EndSilence(cmd.Context(), system, id); err != nil {
				return err
			}
			return c.printJSONOrText(map[string]string{"ended": id}, "The silence "+id+" has ended.\n")
		}),
	}
}

func renderSilences(silences []api.Silence, now time.Time, p painter, width int) string {
	if len(silences) == 0 {
		return "No silences.\n"
	}
	var rows [][]string
	for _, s := range silences {
		rows = append(rows, []string{s.ID, describeAlertMatch(s.AlertMatch), duration(s.Until.Sub(now)), s.By, s.Why})
	}
	return plainTable(p, width, []string{"SILENCE", "MATCHES", "ENDS IN", "BY", "WHY"}, rows)
}

func describeAlertMatch(m api.AlertMatch) string {
	var parts []string
	for _, field := range [][2]string{{"alert", m.Alert}, {"code", m.Code}, {"system", m.System}, {"service", m.Service}, {"node", m.Node}} {
		if field[1] != "" {
			parts = append(parts, field[0]+" "+field[1])
		}
	}
	return cmp.Or(strings.Join(parts, ", "), "all alerts")
}
