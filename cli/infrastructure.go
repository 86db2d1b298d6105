package cli

import (
	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/source"
)

func newInfrastructureCommand(c *console) *cobra.Command {
	var system string
	cmd := &cobra.Command{
		Use:   "infrastructure",
		Short: "Show the attributes of all nodes, in HCL",
		Long: "Show the attributes of every node, and the servers on it that can host services (containers, in the terms of an HCL model).\n" +
			"The output consists of node blocks that you can copy into an HCL model. A comment shows where each value comes from: the\n" +
			"node itself, an inventory file, or the deployed model.\n\n" +
			"With --json, the output is an inventory file for isonomia deploy --inventory.",
		Example: "  isonomia infrastructure > infrastructure.hcl\n  isonomia infrastructure --json | jq '.[].attributes.zone'",
		Args:    noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			nodes, err := client.Infrastructure(cmd.Context(), system)
			if err != nil {
				return err
			}
			return printListOrText(c, nodes, source.Infrastructure(nodes, c.paint().dim))
		}),
	}
	systemFlag(cmd, &system)
	return cmd
}
