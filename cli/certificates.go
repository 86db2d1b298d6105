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

const renewalPoll = 200 * time.Millisecond

func newCertificatesCommand(c *console) *cobra.Command {
	list := &cobra.Command{
		Use:               "list",
		Short:             "List the certificates of all systems",
		Example:           "  isonomia certificates list --json",
		Args:              noArguments,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			all, err := client.Certificates(cmd.Context())
			if err != nil {
				return err
			}
			if len(all) == 0 {
				return c.printEither(all, c.nothing("No certificates. Each host of an ingress gets one.\n"))
			}
			return c.printEither(all, renderCertificates(all, c.now(), c.paint(), c.wrapWidth()))
		}),
	}
	root := &cobra.Command{
		Use:   "root",
		Short: "Print the root of the local CA",
		Long: "Print the root certificate of the local CA, as PEM. It signs for hosts that no public CA serves, such as shop.localhost.\n" +
			"A client that trusts it believes this cluster about every host.",
		Example:           "  isonomia certificates root > root.pem",
		Args:              noArguments,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			root, err := client.LocalRoot(cmd.Context())
			if err != nil {
				return err
			}
			return c.printEither(root, root.Certificate)
		}),
	}
	cmd := &cobra.Command{
		Use:     "certificates",
		Short:   "Show and renew the certificates of the ingress",
		Example: "  isonomia certificates\n  isonomia certificates renew shop.example.org\n  isonomia certificates settings --email ops@example.org",
		Args:    subcommandOnly,
		RunE:    list.RunE,
	}
	cmd.AddCommand(list, newRenewCommand(c), root, newCertificateSettingsCommand(c), newDNSHookCommand(c))
	return cmd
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

func newRenewCommand(c *console) *cobra.Command {
	var detach bool
	cmd := &cobra.Command{
		Use:   "renew HOST",
		Short: "Try for a new certificate now",
		Long: "Try for a new certificate, with a new key, and wait for the result. This skips the pause after a failure and the check of DNS,\n" +
			"but not the CA's rate limits. Certificates are renewed in time without it.",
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
				c.sayf("The cluster tries now, and goes on if you press Ctrl-C.")
				cert, err = awaitRenewal(cmd.Context(), client, cert)
			}
			if err != nil {
				return err
			}
			return c.printEither(cert, renderCertificates([]api.Certificate{cert}, c.now(), c.paint(), c.wrapWidth()))
		}),
	}
	cmd.Flags().BoolVar(&detach, "detach", false, "do not wait for the result")
	return cmd
}

func awaitRenewal(ctx context.Context, client *api.Client, old api.Certificate) (api.Certificate, error) {
	for {
		wait.For(ctx, renewalPoll)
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
			return cert, &api.Error{Code: api.CodeFailed, Message: old.Host + " got no new certificate: " + cmp.Or(cert.Failure, "it is not published any more"), Hint: cert.DNS}
		}
	}
}
