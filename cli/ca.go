package cli

import (
	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func newCACommand(c *console) *cobra.Command {
	var workers bool
	cmd := &cobra.Command{
		Use:   "ca",
		Short: "Print the CA certificate that API clients must trust",
		Long: "Print the certificate of the CA that signs the HTTPS certificates of manager nodes, in PEM format. Clients of the API and\n" +
			"the dashboard (isonomia agent --https) must trust this CA. The CA changes when a manager is removed from the cluster.\n\n" +
			"Worker nodes have a separate CA. Trust the workers' CA only for scraping metrics, because a worker can get a certificate for\n" +
			"any name from that CA.",
		Example: "  isonomia ca > ca.pem\n  isonomia ca --workers > /etc/prometheus/isonomia-ca.pem",
		Args:    noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			ca, err := client.Authorities(cmd.Context())
			if err != nil {
				return err
			}
			if workers {
				return c.printJSONOrText(ca, ca.Managers+ca.Workers)
			}
			return c.printJSONOrText(ca, ca.Managers)
		}),
	}
	cmd.Flags().BoolVar(&workers, "workers", false, "also print the CA of workers")
	return cmd
}
