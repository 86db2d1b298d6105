package cli

import (
	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/installer"
	"github.com/isonomia-mesh/isonomia/node"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
)

func nodeHelpers(c *console) []*cobra.Command {
	return []*cobra.Command{{
		Use:     "installer MARK",
		Short:   "Check and change this machine; started by node add and node upgrade",
		Example: "  isonomia node installer mark",
		Hidden:  true,
		Args:    exactlyOne,
		RunE: func(cmd *cobra.Command, args []string) error {
			return installer.Serve(cmd.Context(), c.in, c.out, args[0], func(p doctor.Process) (node.Config, string, error) {
				f, given := parseAgentFlags(p)
				cfg, err := f.nodeConfig(given)
				return cfg, f.config, err
			})
		},
	}}
}
