package cli

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func newClusterCommand(c *console) *cobra.Command {
	return withSubcommands(&cobra.Command{
		Use:     "cluster",
		Short:   "Show and change the settings of the cluster",
		Example: "  isonomia cluster show\n  isonomia cluster set timing=wan",
	}, newClusterShowCommand(c), newClusterSetCommand(c))
}

func newClusterShowCommand(c *console) *cobra.Command {
	return &cobra.Command{
		Use:   "show",
		Short: "Show the cluster's settings and the timeouts in effect",
		Long: "Show the cluster's settings, the latencies that this node has measured, and the timeouts that this node uses. This command\n" +
			"also works while the cluster has no leader.",
		Example: "  isonomia cluster show\n  isonomia cluster show --json",
		Args:    noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			cluster, err := client.Cluster(cmd.Context())
			if err != nil {
				return err
			}
			return printCluster(c, cluster)
		}),
	}
}

func newClusterSetCommand(c *console) *cobra.Command {
	return &cobra.Command{
		Use:   "set NAME=VALUE",
		Short: "Change a setting of the cluster",
		Long: "Change a setting on all nodes.\n\n" +
			"The setting timing controls how soon an unresponsive leader is replaced, and how soon an unresponsive node is marked as\n" +
			"down. With auto, the default, the timeouts adapt to the measured round-trip times. With lan, the timeouts stay short. With\n" +
			"wan, they assume round trips of at least 400 ms.\n\n" +
			"The setting generations is the number of deployments of each project that the history keeps for rollbacks, from 2 to 50.\n" +
			"Older deployments are removed from the history immediately, and isonomia gc can then delete their images and packages.",
		Example:           "  isonomia cluster set timing=wan\n  isonomia cluster set generations=10",
		Args:              exactlyOne,
		ValidArgsFunction: cobra.FixedCompletions([]string{"timing=auto", "timing=lan", "timing=wan", "generations="}, cobra.ShellCompDirectiveNoFileComp),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			to, err := parseClusterSetting(args[0])
			if err != nil {
				return err
			}
			cluster, err := client.Configure(cmd.Context(), to)
			if err != nil {
				return err
			}
			return printCluster(c, cluster)
		}),
	}
}

func parseClusterSetting(text string) (api.Settings, error) {
	if timing, ok := strings.CutPrefix(text, "timing="); ok {
		return api.Settings{Timing: timing}, nil
	}
	value, ok := strings.CutPrefix(text, "generations=")
	if !ok {
		return api.Settings{}, usagef("Write timing=auto, timing=lan or timing=wan, or generations=NUMBER.", "%q is not NAME=VALUE with the name of a setting", text)
	}
	generations, err := strconv.Atoi(value)
	if err != nil || generations <= 0 {
		return api.Settings{}, usagef("For example generations=10.", "%q is not a number of generations", value)
	}
	return api.Settings{Generations: generations}, nil
}

func printCluster(c *console, cluster api.Cluster) error {
	var b strings.Builder
	row := func(name, value string) { fmt.Fprintf(&b, "%-21s%s\n", name, oneLine(value)) }
	span := func(name string, d, unit time.Duration, note string) {
		if d > 0 {
			row("  "+name, max(d.Round(unit), unit).String()+note)
		}
	}
	row("cluster", cluster.ID)
	row("leader", cmp.Or(cluster.Leader, "none"))
	row("voters", strings.Join(cluster.Voters, ", "))
	row("timing", cluster.Settings.Timing)
	if kept := cluster.Settings.Generations; kept > 0 {
		row("generations", strconv.Itoa(kept))
	}
	fmt.Fprintf(&b, "\nOn %s:\n", oneLine(cluster.Node))
	t := cluster.Timing
	span("round trip", t.RoundTrip, time.Millisecond, " to the farthest voter")
	span("raft log write", t.LogWrite, time.Millisecond, "")
	span("heartbeat timeout", t.HeartbeatTimeout, 10*time.Millisecond, "")
	span("election timeout", t.ElectionTimeout, 10*time.Millisecond, "")
	span("node down after", t.DownAfter, 100*time.Millisecond, " of silence")
	if t.Backoff > 1 {
		b.WriteString("\nThe timeouts are temporarily longer, because this node was overloaded or lost contact with the leader several times.\n")
	}
	return c.printJSONOrText(cluster, b.String())
}
