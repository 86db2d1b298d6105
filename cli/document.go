package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/internal/catalog"
	"github.com/isonomia-mesh/isonomia/internal/dashboard"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func newDocumentCommand(c *console) *cobra.Command {
	d := &describer{console: c}
	cmd := &cobra.Command{
		Use:   "document [DIR]",
		Short: "Write a catalogue of a system's services as one HTML file",
		Long: "Describe the model in DIR, which needs no cluster, or without DIR the system that is deployed. The file has a picture, and each\n" +
			"service with its description, attributes, dependencies and dependents. It loads nothing from elsewhere. Commands, environments\n" +
			"and the values of settings are left out.",
		Example:           "  isonomia document ./mysystem -o mysystem.html\n  isonomia document --system shop -o shop.html",
		Args:              oneOrNone,
		ValidArgsFunction: completeDirectory,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := d.needsFile("services.html"); err != nil {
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
	d.flags(cmd)
	return cmd
}
