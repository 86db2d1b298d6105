package cli

import (
	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func newCACommand(c *console) *cobra.Command {
	var workers bool
	cmd := &cobra.Command{
		Use:   "ca",
		Short: "Print the CA certificate that HTTPS clients must trust",
		Long: "Print the certificate (PEM) of the CA that signs for the HTTPS listeners of managers. It changes when a manager is removed.\n\n" +
			"Workers have another CA. Trust that only for scraping metrics: a worker can get a certificate for any name from it.",
		Example: "  isonomia ca > ca.pem\n  isonomia ca --workers > /etc/prometheus/isonomia-ca.pem",
		Args:    noArguments, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			ca, err := client.Authorities(cmd.Context())
			if err != nil {
				return err
			}
			if workers {
				return c.printEither(ca, ca.Managers+ca.Workers)
			}
			return c.printEither(ca, ca.Managers)
		}),
	}
	cmd.Flags().BoolVar(&workers, "workers", false, "also print the CA of workers")
	return cmd
}
