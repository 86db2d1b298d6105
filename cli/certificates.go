package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const renewalPollInterval = 200 * time.Millisecond

func newCertificatesCommand(c *console) *cobra.Command {
	list := &cobra.Command{
		Use:     "list",
		Short:   "List the TLS certificates of all published hosts",
		Example: "  isonomia certificates list --json",
		Args:    noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			all, err := client.Certificates(cmd.Context())
			if err != nil {
				return err
			}
			if len(all) == 0 {
				return c.printJSONOrText(all, c.emptyListMessage("No certificates. Each host that you publish through an ingress gets a certificate automatically.\n"))
			}
			return c.printJSONOrText(all, renderCertificates(all, c.now(), c.paint(), c.wrapWidth()))
		}),
	}
	root := &cobra.Command{
		Use:   "root",
		Short: "Print the root certificate of the cluster's local CA",
		Long: "Print the root certificate of the cluster's local CA, in PEM format. The local CA signs certificates for hosts that no\n" +
			"public CA serves, such as shop.localhost.\n\n" +
			"A client that trusts this root accepts certificates from this cluster for every host name.",
		Example: "  isonomia certificates root > root.pem",
		Args:    noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			root, err := client.LocalRoot(cmd.Context())
			if err != nil {
				return err
			}
			return c.printJSONOrText(root, root.Certificate)
		}),
	}
	return withSubcommands(&cobra.Command{
		Use:   "certificates",
		Short: "Show and renew the TLS certificates of published hosts",
		Long: "Show and renew the TLS certificates of the hosts that are published through the ingress, which is the built-in reverse\n" +
			"proxy. The cluster obtains and renews these certificates automatically. Without a subcommand, the certificates are listed.",
		Example: "  isonomia certificates\n  isonomia certificates renew shop.example.org\n  isonomia certificates settings --email ops@example.org",
		RunE:    list.RunE,
	}, list, newCertificateRenewCommand(c), root, newCertificateSettingsCommand(c), newDNSHookCommand(c))
}

func renderCertificates(all []api.Certificate, now time.Time, p painter, width int) string {
	var rows [][]string
	var notes strings.Builder
	for _, cert := range all {
		expires, renewal := "-", "-"
		if !cert.NotAfter.IsZero() {
			expires = cert.NotAfter.UTC().Format(time.DateOnly)
		}
		if cert.Renewing {
			renewal = "now"
		} else if !cert.RenewAt.IsZero() {
			renewal = "in " + ago(cert.RenewAt, now)
		}
		rows = append(rows, []string{cert.Host, cert.System, string(cert.State), expires, renewal, cmp.Or(cert.Issuer, "-")})
		if cert.Hint != "" {
			notes.WriteString("\n" + oneLine(cert.Host) + ":\n")
		}
		for _, line := range [][2]string{{"DNS", cert.DNS}, {"failed", cert.Failure}, {"hint", cert.Hint}} {
			if line[1] != "" {
				notes.WriteString("  " + line[0] + ": " + oneLine(line[1]) + "\n")
			}
		}
	}
	return plainTable(p, width, []string{"HOST", "SYSTEM", "STATE", "EXPIRES", "NEXT", "ISSUER"}, rows) + notes.String()
}

func newCertificateRenewCommand(c *console) *cobra.Command {
	var detach bool
	cmd := &cobra.Command{
		Use:   "renew HOST",
		Short: "Request a new certificate for a host now",
		Long: "Request a new certificate with a new key, and wait for the result. The command skips the waiting time after a failed\n" +
			"request, and skips the DNS check. The CA's rate limits still apply.\n\n" +
			"You do not normally need this command, because certificates are renewed automatically before they expire.",
		Example: "  isonomia certificates renew shop.example.org",
		Args:    between(1, 1),
		ValidArgsFunction: completer(c, func(ctx context.Context, _ *cobra.Command, client *api.Client) (hosts []string) {
			all, _ := client.Certificates(ctx)
			for _, cert := range all {
				hosts = append(hosts, cert.Host)
			}
			return hosts
		}),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			cert, err := client.RenewCertificate(cmd.Context(), args[0])
			if err == nil && !detach {
				c.sayf("The cluster is requesting the certificate now, and continues even if you press Ctrl-C.")
				cert, err = awaitCertificateRenewal(cmd.Context(), client, cert)
			}
			if err != nil {
				return err
			}
			return c.printJSONOrText(cert, renderCertificates([]api.Certificate{cert}, c.now(), c.paint(), c.wrapWidth()))
		}),
	}
	cmd.Flags().BoolVar(&detach, "detach", false, "do not wait for the result")
	return cmd
}

func awaitCertificateRenewal(ctx context.Context, client *api.Client, old api.Certificate) (api.Certificate, error) {
	for {
		wait.For(ctx, renewalPollInterval)
		all, err := client.Certificates(ctx)
		if err != nil {
			return old, err
		}
		cert := api.Certificate{Serial: old.Serial}
		if i := slices.IndexFunc(all, func(c api.Certificate) bool { return c.Host == old.Host }); i >= 0 {
			cert = all[i]
		}
		if cert.Serial != old.Serial {
			return cert, nil
		} else if !cert.Renewing {
			return cert, &api.Error{Code: api.CodeFailed, Message: old.Host + " got no new certificate: " + cmp.Or(cert.Failure, "the host is not published any more"), Hint: cert.DNS}
		}
	}
}
