package cli

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func newCertificateSettingsCommand(c *console) *cobra.Command {
	var req api.CertificateSettingsRequest
	var eabFile string
	cmd := &cobra.Command{
		Use:   "settings",
		Short: "Show or change which CA issues the certificates",
		Long: "Show or change the ACME CA from which the cluster orders certificates. The default is Let's Encrypt. The cluster accepts the\n" +
			"terms of service of the chosen CA on your behalf.\n\n" +
			"If you change --directory, all certificates from the previous CA are replaced immediately. To reset a setting to its\n" +
			"default, give an empty value.",
		Example: "  isonomia certificates settings --email ops@example.org\n" +
			"  isonomia certificates settings --directory https://ca.lan/dir --ca-file ca.pem",
		Args: noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) (err error) {
			for name, field := range map[string]**string{"directory": &req.Directory, "ca-file": &req.CA, "email": &req.Email, "resolver": &req.Resolver, "eab-key-id": &req.EABKeyID} {
				if flag := cmd.Flag(name); flag.Changed {
					*field = new(flag.Value.String())
				}
			}
			if req.CA != nil {
				if *req.CA, err = c.readSettingFile(*req.CA, "certificate"); err != nil {
					return err
				}
			}
			if req.EABKey, err = c.readSettingFile(eabFile, "key"); err != nil {
				return err
			}
			if req == (api.CertificateSettingsRequest{}) {
				return c.printCertificateSettings(client.CertificateSettings(cmd.Context()))
			}
			return c.printCertificateSettings(client.SetCertificateSettings(cmd.Context(), req))
		}),
	}
	flags := cmd.Flags()
	flags.String("directory", "", "`URL` of an ACME directory; or letsencrypt, letsencrypt-staging or local")
	flags.String("ca-file", "", "trust only the root certificates in `FILE` when connecting to the ACME directory")
	flags.String("email", "", "email `ADDRESS` at which the CA can contact you")
	flags.String("resolver", "", "check DNS records with the DNS server at `IP[:PORT]`")
	flags.String("eab-key-id", "", "key `ID` for External Account Binding (EAB)")
	flags.StringVar(&eabFile, "eab-key-file", "", "read the EAB key from `FILE`; - is standard input")
	flags.BoolVar(&req.NewAccount, "new-account", false, "create a new ACME account for the next order")
	flags.BoolVar(&req.NewRoot, "new-root", false, "replace the local CA, and all certificates that it has signed")
	return cmd
}

func (c *console) printCertificateSettings(s api.CertificateSettings, err error) error {
	if err != nil {
		return err
	}
	roots := "the machine's"
	if s.CA != "" {
		roots = "from --ca-file"
	}
	text := plainTable(c.paint(), c.wrapWidth(), []string{"SETTING", "VALUE"}, [][]string{{"directory", s.Directory}, {"its roots", roots},
		{"account", cmp.Or(s.Account, "none yet")}, {"email", cmp.Or(s.Email, "none")}, {"EAB key", cmp.Or(s.EABKeyID, "none")}, {"resolver", cmp.Or(s.Resolver, "the machine's")}})
	var hooks [][]string
	for _, h := range s.Hooks {
		hooks = append(hooks, []string{h.Name, cmp.Or(h.User, "nobody"), cmp.Or(strings.Join(h.Systems, ", "), "all"), cmp.Or(strings.Join(h.Env, ", "), "none"), strings.Join(h.Command, " ")})
	}
	if len(hooks) > 0 {
		text += "\n" + plainTable(c.paint(), c.wrapWidth(), []string{"DNS HOOK", "USER", "SYSTEMS", "VARIABLES", "COMMAND"}, hooks)
	}
	return c.printJSONOrText(s, text)
}

func newDNSHookCommand(c *console) *cobra.Command {
	var hook api.DNSHook
	set := &cobra.Command{
		Use:   "set NAME -- COMMAND...",
		Short: "Add or replace a DNS hook",
		Long: "Add or replace a DNS hook, which is a program of yours that writes DNS records at your provider. An ingress (a published\n" +
			"host) selects a hook with dns_hook, or in its setting dns. The program must be installed on every manager.\n\n" +
			"For a DNS-01 challenge, the program gets three more arguments: the word present or cleanup, the record's name with a final\n" +
			"dot, and the record's value. For the setting dns, the program is also called with \"list NAME\", \"add NAME TYPE VALUE TTL\" and\n" +
			"\"delete NAME TYPE VALUE\".\n\n" +
			"Every node can read the hook's command line, so do not put credentials into it. Store credentials as secrets, and pass them\n" +
			"to the hook with dns_env.",
		Example: "  isonomia certificates hook set cloudflare --env CF_TOKEN -- /opt/cf-hook",
		Args:    between(2, -1),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			hook.Name, hook.Command = args[0], args[1:]
			return c.printCertificateSettings(client.SetDNSHook(cmd.Context(), hook))
		}),
	}
	set.Flags().StringSliceVar(&hook.Env, "env", nil, "`NAMES` of the environment variables that dns_env may set")
	set.Flags().StringSliceVar(&hook.Systems, "system", nil, "allow only these `SYSTEMS` (deployed projects) to use the hook")
	set.Flags().StringVar(&hook.User, "user", "", "run the hook as `USER` (default: nobody)")
	set.Flags().DurationVar(&hook.Wait, "wait", 0, "maximum `TIME` to wait for a record to reach the name servers (default: 5m)")
	return withSubcommands(&cobra.Command{
		Use:     "hook",
		Short:   "Configure programs (hooks) that write DNS records",
		Example: set.Example,
	}, set, &cobra.Command{
		Use:     "remove NAME",
		Short:   "Remove a DNS hook",
		Example: "  isonomia certificates hook remove cloudflare",
		Args:    between(1, 1),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			return c.printCertificateSettings(client.RemoveDNSHook(cmd.Context(), args[0]))
		}),
	})
}
