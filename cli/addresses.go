package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func newAddressesCommand(c *console) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "addresses",
		Short: "List floating IP addresses and the public addresses of nodes",
		Long: "List the IP addresses at which clients reach the cluster's ingress, which is its built-in reverse proxy. A floating address\n" +
			"moves between nodes. A node's public address always belongs to that node, and is used in DNS records.",
		Example: "  isonomia addresses",
		Args:    noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			return c.printAddresses(client.Addresses(cmd.Context()))
		}),
	}
	cmd.AddCommand(newAddAddressCommand(c), &cobra.Command{
		Use:     "remove ADDRESS",
		Short:   "Remove a floating address or a node's public address",
		Example: "  isonomia addresses remove 192.168.1.50",
		Args:    between(1, 1),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			return c.printAddresses(client.RemoveAddress(cmd.Context(), args[0]))
		}),
	})
	return cmd
}

func newAddAddressCommand(c *console) *cobra.Command {
	var req api.AddressRequest
	cmd := &cobra.Command{
		Use:   "add ADDRESS (--floating [-- HOOK...] | --on NODE)",
		Short: "Add a floating IP address, or the public address of a node",
		Long: "With --floating, add an IP address that moves between nodes. An ingress (a host published through the built-in reverse\n" +
			"proxy) can then list the address in floating_addresses. Isonomia assigns the address to a node that can serve the ingress,\n" +
			"and that node announces the address on its local network.\n\n" +
			"If your provider routes the address, also give a hook, which is a program that assigns the address at the provider. The\n" +
			"leader calls the hook with the address and the name of the node. The program must be installed on every manager, and every\n" +
			"node can read the hook's command line.\n\n" +
			"With --on, set the public address of a node, which the cluster uses in the DNS records that it manages. A manager needs this\n" +
			"setting if clients reach it at a different address than other nodes do. A worker gets no DNS record without this setting.",
		Example: "  isonomia addresses add 192.168.1.50 --floating\n" +
			"  isonomia addresses add 203.0.113.5 --floating -- /opt/assign-address\n" +
			"  isonomia addresses add 203.0.113.9 --on n4",
		Args: between(1, -1),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			if len(args) > 1 && cmd.ArgsLenAtDash() != 1 {
				return usagef("add one address at a time, and put -- before the command of a hook", "too many arguments: expected one address")
			}
			req.Address, req.Hook = args[0], args[1:]
			return c.printAddresses(client.AddAddress(cmd.Context(), req))
		}),
	}
	cmd.Flags().BoolVar(&req.Floating, "floating", false, "add a floating address, which moves between nodes")
	cmd.Flags().StringVar(&req.Node, "on", "", "add the address as the public address of `NODE`")
	cmd.Flags().StringSliceVar(&req.Systems, "for", nil, "allow only these `SYSTEMS` to use the floating address")
	cmd.Flags().StringVar(&req.User, "user", "", "run the hook as `USER` (default: nobody)")
	_ = cmd.RegisterFlagCompletionFunc("on", completeNodes(c))
	return cmd
}

func (c *console) printAddresses(all []api.Address, err error) error {
	switch {
	case err != nil:
		return err
	case len(all) == 0:
		return printListOrText(c, all, c.emptyListMessage("No floating or public addresses are configured. To add one: isonomia addresses add --help\n"))
	}
	var rows [][]string
	var warnings []string
	for _, a := range all {
		kind, systems := "of a node", ""
		if a.Floating {
			kind, systems = "floating", cmp.Or(strings.Join(a.Systems, ", "), "all")
		}
		rows = append(rows, []string{a.Address, kind, cmp.Or(a.Node, "not in use"), systems, strings.Join(a.Hook, " ")})
		for _, fault := range a.Faults {
			warnings = append(warnings, a.Address+": "+fault)
		}
	}
	return printListOrText(c, all, plainTable(c.paint(), c.wrapWidth(), []string{"ADDRESS", "KIND", "ON", "SYSTEMS", "HOOK"}, rows)+renderWarnings(warnings, c.paint(), c.wrapWidth()))
}

func newAdoptCommand(c *console) *cobra.Command {
	var req api.AdoptRequest
	cmd := &cobra.Command{
		Use:   "adopt HOST",
		Short: "Replace a host's DNS records that the cluster did not create",
		Long: "Allow the cluster to replace the existing A, AAAA and CNAME records of a host. Use this command for foreign records, which\n" +
			"are records that this cluster did not create, such as those of a former server or of a lost cluster.\n\n" +
			"The records are replaced as soon as a node can serve the host. To see the records first, run isonomia ingress.",
		Example: "  isonomia ingress adopt shop.example.org --system shop",
		Args:    between(1, 1),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			req.Host = args[0]
			done, err := client.AdoptRecords(cmd.Context(), req)
			if err != nil {
				return err
			}
			text := oneLine(done.Host) + " has no foreign records (DNS records that this cluster did not create).\n"
			if len(done.Replaced) > 0 {
				text = oneLine(fmt.Sprintf("The DNS records of %s pointed to %s. They will point to the cluster as soon as a node can serve the host.", done.Host, strings.Join(done.Replaced, ", "))) + "\n"
			}
			return c.printJSONOrText(done, text)
		}),
	}
	cmd.Flags().BoolVarP(&req.Confirmed, "yes", "y", false, "continue even if the host loses its last public IPv4 or IPv6 address")
	systemFlag(cmd, &req.System)
	return cmd
}

// renderFloatingAndDNS returns one line for each floating address of an ingress, and one for each host whose DNS records the cluster manages.
func renderFloatingAndDNS(in api.Ingress) string {
	var b strings.Builder
	for _, a := range in.Floating {
		fmt.Fprintf(&b, "  The floating address %s is on %s.\n", oneLine(a.Address), oneLine(cmp.Or(a.Node, "no node")))
	}
	for _, host := range in.Records {
		var values []string
		for _, r := range host.Records {
			if r.Foreign {
				r.Node = "foreign"
			}
			values = append(values, strings.TrimSuffix(r.Value+" ("+r.Node+")", " ()"))
		}
		fmt.Fprintf(&b, "  DNS (%s): %s leads to %s.\n", oneLine(host.Provider), oneLine(host.Host), oneLine(cmp.Or(strings.Join(values, ", "), "nothing yet")))
	}
	return b.String()
}
