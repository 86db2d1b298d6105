package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message"
)

func newIngressCommand(c *console) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ingress",
		Short: "List the published hosts, and the services behind them",
		Long: "List the host names that are published through the ingress, which is the built-in reverse proxy. For each host, the command\n" +
			"shows its certificate, the nodes that serve it, and the service that receives its requests.",
		Example: "  isonomia ingress\n  isonomia ingress --json | jq -r '.[].urls[]'",
		Args:    noArguments,
	}
	system := cmd.Flags().String("system", "", "show only the system (deployed project) with this `NAME`")
	_ = cmd.RegisterFlagCompletionFunc("system", cobra.NoFileCompletions)
	cmd.RunE = c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
		all, err := client.Ingresses(cmd.Context(), *system)
		switch {
		case err != nil:
			return err
		case len(all) == 0:
			return printListOrText(c, all, c.emptyListMessage("Nothing is published. To publish a host, add x-isonomia: {ingress: shop.example.org} to a Compose service, or "+
				"ingress \"shop.example.org\" { service = \"web\" } to an HCL model.\n"))
		}
		var parts []string
		for _, in := range all {
			parts = append(parts, renderIngress(in, c.paint(), c.wrapWidth()))
		}
		return printListOrText(c, all, strings.Join(parts, "\n"))
	})
	cmd.AddCommand(newAccessLogCommand(c), newMaintenanceCommand(c), newAdoptCommand(c))
	return cmd
}

func newMaintenanceCommand(c *console) *cobra.Command {
	var req api.MaintenanceRequest
	cmd := &cobra.Command{
		Use:   "maintenance on|off [HOST...]",
		Short: "Switch the maintenance page on or off",
		Long: "Show or stop showing a maintenance page on all published hosts of a project, or only on the given hosts. The services keep\n" +
			"running. The setting stays in effect across deployments.",
		Example:           "  isonomia ingress maintenance on --system shop\n  isonomia ingress maintenance off shop.example.org --system shop",
		ValidArgsFunction: oneArgument(cobra.FixedCompletions([]string{"on", "off"}, cobra.ShellCompDirectiveNoFileComp)),
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 || args[0] != "on" && args[0] != "off" {
				return usagef("for example: isonomia ingress maintenance on", "the first argument must be on or off")
			}
			return nil
		},
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			if req.On, req.Hosts = args[0] == "on", args[1:]; len(req.Hosts) == 0 {
				if err := c.sureOfSystem(cmd.Context(), cmd, client, nil); err != nil {
					return err
				}
			}
			all, err := client.SetMaintenance(cmd.Context(), req)
			if err != nil {
				return err
			}
			if c.json {
				return printList(c, all)
			}
			for _, in := range all {
				c.sayf("%s: maintenance is %s.", oneLine(strings.Join(in.Hosts, ", ")), map[bool]string{true: "on", false: "off"}[in.Maintenance])
			}
			return nil
		}),
	}
	systemFlag(cmd, &req.System)
	return cmd
}

func renderIngress(in api.Ingress, p painter, width int) string {
	hosts, paths := table{}, table{words.Table{Indent: "  "}}
	var serving, warnings []string
	for i, url := range in.URLs {
		note := plain("no TLS")
		if i < len(in.Certificates) {
			note = certificateCell(in.Certificates[i], p)
			if dns := in.Certificates[i].DNS; dns != "" {
				warnings = append(warnings, dns)
			}
		}
		hosts.row(cell{url, p.bold}, note)
	}
	for _, n := range in.Nodes {
		if n.Fault == "" {
			serving = append(serving, n.Name)
		} else {
			warnings = append(warnings, "node "+n.Name+": "+n.Fault)
		}
	}
	warnings = slices.Concat(warnings, in.Faults, in.Losses)
	for _, host := range in.Plain {
		warnings = append(warnings, host+" stays on plain HTTP until it has a certificate")
	}
	if in.Maintenance {
		warnings = append(warnings, message.Reader{System: in.System}.Prepare("visitors see the maintenance page; to switch it off: isonomia ingress maintenance off"))
	}
	paths.head(p, "PATH", "GOES TO", "ON", "RULES")
	for _, path := range in.Paths {
		addIngressPathRows(&paths, path, p)
	}
	about := fmt.Sprintf("  System %s, served by %s.\n", oneLine(in.System), oneLine(cmp.Or(strings.Join(serving, ", "), "no node")))
	if in.ApproveHosts != "" {
		about += fmt.Sprintf("  Hosts approved by %s: %d. To list them: isonomia certificates\n", oneLine(in.ApproveHosts), in.ApprovedHosts)
	}
	return hosts.render(width) + about + renderFloatingAndDNS(in) + paths.render(width) + renderWarnings(warnings, p, width)
}

func certificateCell(c api.Certificate, p painter) cell {
	if c.State == api.CertificateValid {
		return cell{fmt.Sprintf("certificate (%s) valid until %s", c.Source, c.NotAfter.Format(time.DateOnly)), p.green}
	}
	return cell{strings.TrimSuffix(fmt.Sprintf("certificate (%s) %s: %s", c.Source, c.State, c.Failure), ": "), p.yellow}
}

func addIngressPathRows(t *table, path api.IngressPath, p painter) {
	rules := plain(describeIngressPathRules(path))
	if path.Redirect != "" {
		t.row(plain(path.Prefix), plain("redirect to "+path.Redirect), plain(""), rules)
	} else if path.OnlyRedirects {
		t.row(plain(path.Prefix), plain("only redirects"), plain(""), rules)
	} else if path.Upstream != "" {
		t.row(plain(path.Prefix), plain(path.Upstream), plain("outside the system"), rules)
	} else if len(path.Backends) == 0 {
		t.row(plain(path.Prefix), cell{"an undeployed service", p.red}, plain(""), rules)
	}
	for _, b := range path.Backends {
		to, on := b.Service+":"+b.Port, plain(strings.Join(b.Upstreams, ", "))
		if b.ContainerPort != 0 {
			to = fmt.Sprintf("%s:%d", b.Service, b.ContainerPort)
		}
		if path.Files != "" {
			to = "files of " + path.Files
		}
		if len(path.Backends) > 1 {
			to += fmt.Sprintf(" (%.3g%%)", 100*b.Share)
		}
		if len(b.Upstreams) == 0 {
			on = cell{"no instance is up", p.red}
		}
		t.row(plain(path.Prefix), plain(to), on, rules)
	}
}

func describeIngressPathRules(path api.IngressPath) string {
	var rules []string
	add := func(applies bool, rule string) {
		if applies {
			rules = append(rules, rule)
		}
	}
	add(path.Exact, "only this path")
	add(path.TextPrefix, "all paths that begin with this text")
	add(path.StripPrefix, "prefix stripped")
	add(len(path.RedirectRules) > 0, "redirects "+strings.Join(path.RedirectRules, ", "))
	add(path.Protocol != "http", path.Protocol)
	add(len(path.Allow) > 0, "from "+strings.Join(path.Allow, ", "))
	add(len(path.Users) > 0, "password of "+strings.Join(path.Users, ", "))
	add(path.MaxBody > 0, "up to "+units.Bytes(path.MaxBody))
	add(path.ForwardAuth != "", "admitted by "+path.ForwardAuth)
	add(path.Affinity != "", "affinity by "+path.Affinity)
	add(path.Compress, "compressed")
	add(path.BufferRequests > 0, "buffers "+units.Bytes(path.BufferRequests))
	add(path.BufferUploads, "buffers uploads")
	add(path.MaxRequests > 0, fmt.Sprintf("%d at a time", path.MaxRequests))
	return strings.Join(rules, "; ")
}

// renderIngressChanges lists the ingress changes of a plan or a generation, or returns "" if there are none.
func renderIngressChanges(changes []api.IngressChange, p painter, width int) string {
	if len(changes) == 0 {
		return ""
	}
	t := table{words.Table{Indent: "  "}}
	for _, ch := range changes {
		like := actionNamed(map[string]string{"add": "start", "change": "restart", "remove": "stop"}[ch.Action])
		paint := func(text string) string { return like.paint(p, text) }
		t.row(cell{like.sign, paint}, cell{ch.Action, paint}, cell{"ingress " + ch.Host, p.bold}, plain(strings.Join(ch.Reasons, "; ")))
	}
	return "\n" + t.render(width)
}

// renderURLs returns a "Published at" line for each of a system's first ten URLs.
func renderURLs(s api.Status, p painter) string {
	const most = 10
	var b strings.Builder
	for _, url := range s.URLs[:min(most, len(s.URLs))] {
		b.WriteString("Published at " + p.cyan(oneLine(url)))
		if slices.Contains(s.Maintenance, url) {
			b.WriteString(p.yellow(" (shows the maintenance page)"))
		}
		b.WriteString("\n")
	}
	if len(s.URLs) > most {
		fmt.Fprintf(&b, "and at %d more: %s\n", len(s.URLs)-most, message.Reader{System: s.System}.Prepare("isonomia ingress"))
	}
	return b.String()
}
