package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/catalog"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/dashboard"
)

func newDocumentCommand(c *console) *cobra.Command {
	d := &systemDescriber{console: c}
	cmd := &cobra.Command{
		Use:   "document [DIR]",
		Short: "Write an HTML page that documents a project's services",
		Long: "Write one HTML file that describes the services of a Compose project or HCL model. With DIR, the command describes the files\n" +
			"in that directory, and needs no cluster. Without DIR, it describes what is deployed.\n\n" +
			"The page has a diagram, and lists each service with its description, attributes, dependencies and dependents. The page loads\n" +
			"nothing from the network. It omits commands, environment variables and the values of settings.",
		Example:           "  isonomia document ./shop -o shop.html\n  isonomia document --system shop -o shop.html",
		Args:              oneOrNone,
		ValidArgsFunction: completeDirectory,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := d.refuseTerminalOutput("services.html"); err != nil {
				return err
			}
			return d.run(cmd, args, func(_ context.Context, g api.Graph) (string, error) {
				assets, err := dashboard.Catalog()
				if err != nil {
					return "", err
				}
				return catalog.HTML(g, assets), nil
			})
		},
	}
	d.addFlags(cmd)
	return cmd
}
