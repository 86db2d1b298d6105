package cli

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func newPortsCommand(c *console) *cobra.Command {
	traffic := false
	cmd := &cobra.Command{
		Use:     "ports [--traffic]",
		Short:   "List the ports and numeric ids that are reserved for services",
		Example: "  isonomia ports\n  isonomia ports --traffic\n  isonomia ports --json | jq '.[] | select(.service==\"web\").number'",
		Args:    noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			ports, err := client.Ports(cmd.Context())
			if err != nil {
				return err
			}
			if len(ports) == 0 {
				return printListOrText(c, ports, c.emptyListMessage("No ports or ids are reserved.\n"))
			}
			render := renderPorts
			if traffic {
				render = renderTraffic
			}
			return printListOrText(c, ports, render(ports, c.paint(), c.wrapWidth()))
		}),
	}
	cmd.Flags().BoolVar(&traffic, "traffic", false, "show the number of closed connections of each port, and the bytes received from and sent to clients")
	return cmd
}

// renderTraffic returns a table of the traffic at each service's addresses, summed over all nodes.
func renderTraffic(ports []api.Reservation, p painter, width int) string {
	var t table
	t.head(p, "SYSTEM", "SERVICE", "NAME", "NUMBER", "CONNECTIONS", "RECEIVED", "SENT")
	for _, r := range ports {
		var sum api.Traffic
		counted := false
		for _, w := range r.Ways {
			if w.Traffic != nil {
				counted = true
				sum.Connections, sum.Received, sum.Sent = sum.Connections+w.Traffic.Connections, sum.Received+w.Traffic.Received, sum.Sent+w.Traffic.Sent
			}
		}
		if counted {
			t.row(plain(r.System), plain(cmp.Or(r.Label, r.Service)), plain(portName(r)), plain(strconv.Itoa(r.Number)), plain(strconv.FormatUint(sum.Connections, 10)),
				plain(strconv.FormatUint(sum.Received, 10)), plain(strconv.FormatUint(sum.Sent, 10)))
		}
	}
	return t.render(width)
}

func renderPorts(ports []api.Reservation, p painter, width int) string {
	sorted := slices.SortedStableFunc(slices.Values(ports), func(a, b api.Reservation) int {
		return cmp.Or(cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.Number, b.Number), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Service, b.Service))
	})
	var t table
	t.head(p, "RESOURCE", "NUMBER", "SYSTEM", "SERVICE", "NAME", "SCOPE", "NODE", "WAY", "NOTE")
	several := slices.ContainsFunc(sorted, func(r api.Reservation) bool { return r.System != sorted[0].System })
	for _, r := range sorted {
		system := "" // the column is omitted if there is only one system
		if several {
			system = r.System
		}
		t.row(plain(r.Resource), plain(strconv.Itoa(r.Number)), plain(system), plain(cmp.Or(r.Label, r.Service)), plain(portName(r)), plain(r.Scope), plain(r.Node), plain(portWay(r)), cell{portNote(r), p.yellow})
	}
	return t.render(width) + renderReach(sorted, several, p, width)
}

// renderReach returns a table of who can connect to each port, and by which names. Full names tell several systems apart.
func renderReach(ports []api.Reservation, several bool, p painter, width int) string {
	reach, openOn := map[string]*api.Reach{}, map[string][]string{}
	for _, r := range ports {
		if r.Reach == nil {
			continue
		}
		port := servicePort(r)
		if several {
			port = r.System + "/" + port
		}
		reach[port], openOn[port] = r.Reach, append(openOn[port], r.Reach.OpenOn...)
	}
	if len(reach) == 0 {
		return ""
	}
	var t table
	t.head(p, "PORT", "BY NAME", "ALIASES", "WHO CAN CONNECT")
	for _, port := range slices.Sorted(maps.Keys(reach)) {
		r, clients := reach[port], plain("anybody")
		if nodes := openOn[port]; len(nodes) > 0 {
			clients = cell{"anybody: " + strings.Join(nodes, ", ") + " cannot close the port", p.yellow}
		} else if len(r.Systems) > 0 {
			clients = plain("services of " + strings.Join(r.Systems, ", "))
		}
		if len(r.Hosts) > 0 {
			clients.text += "; visitors of " + strings.Join(r.Hosts, ", ")
		}
		name := r.Name
		if several {
			name = r.FullName
		}
		t.row(plain(port), plain(name+":"+strconv.Itoa(r.VirtualPort)), plain(strings.Join(r.Aliases, " ")), clients)
		if r.ReadPort != 0 {
			t.row(plain(port+" (replicas)"), plain(name+":"+strconv.Itoa(r.ReadPort)), plain(strings.Join(r.Aliases, " ")), clients)
		}
	}
	return "\n" + t.render(width)
}

// portName returns a port's name in the model, or "port 80" for a port of a Compose project.
func portName(r api.Reservation) string {
	if r.ContainerPort != 0 {
		return "port " + strconv.Itoa(r.ContainerPort)
	}
	return r.Name
}

// servicePort returns "web.http", or "web:80" for a port of a Compose project.
func servicePort(r api.Reservation) string {
	if r.ContainerPort != 0 {
		return cmp.Or(r.Label, r.Service) + ":" + strconv.Itoa(r.ContainerPort)
	}
	return r.Service + "." + r.Name
}

// portWay returns how connections reach the service, or "several" if that differs between nodes.
func portWay(r api.Reservation) string {
	way := ""
	for _, w := range r.Ways {
		if way != "" && way != w.Way {
			return "several"
		}
		way = w.Way
	}
	return way
}

// portNote returns the NOTE column of a port: nodes that do not answer, Unix sockets, relays and waiting connections.
func portNote(r api.Reservation) string {
	var parts []string
	if len(r.AlsoOn) > 0 {
		parts = append(parts, "also on "+strings.Join(r.AlsoOn, ", "))
	}
	if len(r.NotAnswering) > 0 {
		parts = append(parts, "not answered on "+strings.Join(r.NotAnswering, ", "))
	}
	for _, w := range r.Ways {
		switch {
		case w.Socket != "":
			parts = append(parts, "the Unix socket "+w.Socket)
		case w.Way == "relay":
			parts = append(parts, "relayed on "+w.Node+": "+w.Why)
		case w.Held > 0:
			parts = append(parts, count(w.Held, "connection")+" waiting on "+w.Node)
		}
	}
	return oneLine(strings.Join(parts, "; "))
}
