package cli

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// topOrders are the values of --sort. Their first letters are the keys of the live view.
var topOrders = []string{"cpu", "memory", "traffic", "restarts", "name"}

const (
	topServices = "services"
	topNodes    = "nodes"
	unmeasured  = "-"
)

// topView is what top shows.
type topView struct {
	only   string // topServices, topNodes, or "" for both
	system string
	order  string
}

func newTopCommand(c *console) *cobra.Command {
	var view topView
	var once bool
	var since, until string
	cmd := &cobra.Command{
		Use:   "top [services|nodes]",
		Short: "Show the CPU, memory and disk usage of nodes and services",
		Long: "Show the CPU, memory and disk usage of each node, and the CPU, memory, network traffic and restarts of each service\n" +
			"instance. CPU usage is in cores. A dash means that a value is not measured. Stalls are the percentage of the last minute in\n" +
			"which a node's processes had to wait for the CPU, memory or disk. Further tables show what else is running, including\n" +
			"Isonomia itself, and the response times of published services.\n\n" +
			"With --since, the command shows a period within the last week: each node's usage over time with its largest consumer, and\n" +
			"the peak usage of every consumer. A shorter period is shown in finer steps, down to one minute. isonomia top nodes also uses\n" +
			"finer steps.\n\n" +
			"In a terminal, the view updates continuously. The keys c, m, t, r and n change the sort order, and q quits. Without a\n" +
			"terminal, the tables are printed once.",
		Example: "  isonomia top\n  isonomia top services --sort memory | head\n  isonomia top --json | jq .nodes\n" +
			"  isonomia top --since 12h\n  isonomia top nodes --since 02:30 --until 03:30",
		Args:      between(0, 1),
		ValidArgs: []string{topServices, topNodes},
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			if view.only = cmp.Or(args...); view.only != "" && !slices.Contains(cmd.ValidArgs, view.only) {
				return usagef("write services or nodes, or nothing for both", "top cannot show %q", view.only)
			}
			if !slices.Contains(topOrders, view.order) {
				return usagef("the sort orders are "+strings.Join(topOrders, ", "), "top cannot sort by %q", view.order)
			}
			if since != "" || until != "" {
				return c.showPast(cmd.Context(), client, view, since, until)
			}
			u, err := client.Usage(cmd.Context(), view.system)
			switch {
			case err != nil:
				return err
			case c.json:
				return c.printJSON(u)
			case c.live && !once:
				return c.showTop(cmd.Context(), client, view, u)
			}
			_, err = fmt.Fprint(c.out, view.render(u, c.paint(), math.MaxInt))
			return err
		}),
	}
	cmd.Flags().StringVar(&view.system, "system", "", "show only the services of the system (deployed project) with this `NAME`")
	cmd.Flags().StringVar(&view.order, "sort", topOrders[0], "sort `ORDER` of the services: "+strings.Join(topOrders, ", "))
	cmd.Flags().BoolVar(&once, "once", false, "print the tables once, even in a terminal")
	cmd.Flags().StringVar(&since, "since", "", "show past usage from this `TIME`: an RFC 3339 time, a time of day, or a duration such as 12h or 7d")
	cmd.Flags().StringVar(&until, "until", "", "show past usage up to this `TIME`; without --since, the hour before that time is shown")
	_ = cmd.RegisterFlagCompletionFunc("sort", cobra.FixedCompletions(topOrders, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// render returns at most so many lines. If that is too few for all, the nodes get a third.
func (v topView) render(u api.Usage, p painter, height int) string {
	nodes, services := renderNodeUsage(u.Nodes, p), v.renderServices(u.Instances, p)
	switch v.only {
	case topNodes:
		return firstLines(nodes, height)
	case topServices:
		return firstLines(services, height)
	}
	nodes = firstLines(nodes, max(height/3, height-1-strings.Count(services, "\n"))) + "\n"
	return nodes + stack(height-strings.Count(nodes, "\n"), services, v.renderOthers(u.Others, p), renderSites("LAST MINUTE", u.Sites, p))
}

// shortestTable is the lines for the heading, two rows, and the count of the others.
const shortestTable = 4

// stack puts empty lines between tables, and shortens the longest until all fit into a height. Failing that, it drops the last.
func stack(height int, tables ...string) string {
	tables = slices.DeleteFunc(tables, func(text string) bool { return text == "" })
	all := strings.Join(tables, "\n")
	for most := height; most >= shortestTable && strings.Count(all, "\n") > height; most-- {
		var short []string
		for _, text := range tables {
			short = append(short, firstLines(text, most))
		}
		all = strings.Join(short, "\n")
	}
	if len(tables) > 1 && strings.Count(all, "\n") > height {
		return stack(height, tables[:len(tables)-1]...)
	}
	return firstLines(all, height)
}

// firstLines shortens a text to n lines, the last of which counts what is left out.
func firstLines(text string, n int) string {
	lines := slices.Collect(strings.Lines(text))
	if n = max(n, 1); len(lines) <= n {
		return text
	}
	return strings.Join(lines[:n-1], "") + fmt.Sprintf("and %d more\n", len(lines)-n+1)
}

func renderNodeUsage(nodes []api.NodeUsage, p painter) string {
	var t table
	t.head(p, "NODE", "CPU", "RESERVED", "MEMORY", "RESERVED", "DISK")
	var notes strings.Builder
	for _, n := range nodes {
		t.row(plain(n.Node), usedOf(n.Used.CPU, cmp.Or(n.Limit.CPU, n.Capacity.CPU), inCores, p), plain(inCores(n.Reserved.CPU)),
			usedOf(n.Used.Memory, cmp.Or(n.Limit.Memory, n.Capacity.Memory), inBytes, p), plain(inBytes(n.Reserved.Memory)),
			usedOf(n.Used.Disk, n.Capacity.Disk, inBytes, p))
		if n.Missing != "" {
			notes.WriteString(p.yellow(oneLine(n.Node+" is not measured: "+n.Missing)) + "\n")
		}
	}
	t.alignRight(1, 5)
	return t.render(0) + notes.String() + renderStalls(nodes, p)
}

func (v topView) renderServices(instances []api.InstanceUsage, p painter) string {
	if len(instances) == 0 {
		return "No services are deployed.\n"
	}
	var t table
	t.head(p, "SYSTEM", "SERVICE", "NODE", "CPU", "MEMORY", "IN/S", "OUT/S", "RESTARTS", "")
	several := slices.ContainsFunc(instances, func(in api.InstanceUsage) bool { return in.System != instances[0].System })
	for _, in := range slices.SortedStableFunc(slices.Values(instances), func(a, b api.InstanceUsage) int { return cmp.Compare(v.weight(b), v.weight(a)) }) {
		system, phase, received, sent, restarts := "", "", unmeasured, unmeasured, unmeasured
		if several {
			system = in.System
		}
		if in.Phase != api.PhaseActive {
			phase = in.Phase
		}
		if in.Traffic != nil {
			received, sent = inBytes(&in.Traffic.Received), inBytes(&in.Traffic.Sent)
		}
		if in.Restarts != nil {
			restarts = strconv.Itoa(*in.Restarts)
		}
		t.row(plain(system), plain(shownName(in.Service, in.Label, in.Index)), plain(in.Node), usedOf(in.Used.CPU, in.Reserved.CPU, inCores, p), usedOf(in.Used.Memory, in.Reserved.Memory, inBytes, p),
			plain(received), plain(sent), plain(restarts), cell{phase, p.dim})
	}
	t.alignRight(3, 7)
	return t.render(0)
}

// weight orders instances, the heaviest first. It ignores digits that are not shown, so that idle rows keep their places.
func (v topView) weight(in api.InstanceUsage) float64 {
	switch {
	case v.order == "cpu" && in.Used.CPU != nil:
		return math.Round(*in.Used.CPU * 100)
	case v.order == "memory" && in.Used.Memory != nil:
		return *in.Used.Memory
	case v.order == "traffic" && in.Traffic != nil:
		return in.Traffic.Received + in.Traffic.Sent
	case v.order == "restarts" && in.Restarts != nil:
		return float64(*in.Restarts)
	}
	return -1
}

// nearlyFull is the share of a limit from which a figure is highlighted.
const nearlyFull = 0.9

func usedOf(used, limit *float64, format func(*float64) string, p painter) cell {
	if limit == nil {
		return plain(format(used))
	}
	c := plain(format(used) + " / " + strings.TrimSuffix(format(limit), ".00"))
	if used != nil && *used >= nearlyFull**limit {
		c.paint = p.yellow
	}
	return c
}

func inCores(v *float64) string {
	if v == nil {
		return unmeasured
	}
	return strconv.FormatFloat(*v, 'f', 2, 64)
}

func inBytes(v *float64) string {
	if v == nil {
		return unmeasured
	}
	return byteSize(int64(*v))
}

// alignRight pads a range of columns on the left.
func (t *table) alignRight(first, last int) {
	rows := append(slices.Clone(t.Rows), t.Names)
	for i := first; i <= last; i++ {
		width := 0
		for _, row := range rows {
			width = max(width, utf8.RuneCountInString(row[i].Text))
		}
		for _, row := range rows {
			row[i].Text = fmt.Sprintf("%*s", width, row[i].Text)
		}
	}
}
