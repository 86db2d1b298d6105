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
		Short: "Show or change where certificates are ordered",
		Long: "Show or change where the cluster orders certificates. The default is Let's Encrypt. Whichever CA it uses, the cluster accepts\n" +
			"that CA's terms of service for you. Another directory replaces all ordered certificates at once. An empty value restores a default.",
		Example: "  isonomia certificates settings --email ops@example.org\n" +
			"  isonomia certificates settings --directory https://ca.lan/dir --ca-file ca.pem",
		Args:              noArguments,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) (err error) {
			for name, field := range map[string]**string{"directory": &req.Directory, "ca-file": &req.CA, "email": &req.Email, "resolver": &req.Resolver, "eab-key-id": &req.EABKeyID} {
				if flag := cmd.Flag(name); flag.Changed {
					*field = new(flag.Value.String())
				}
			}
			if req.CA != nil {
				if *req.CA, err = c.readSettingFile(cmd.Context(), *req.CA, "certificate"); err != nil {
					return err
				}
			}
			if req.EABKey, err = c.readSettingFile(cmd.Context(), eabFile, "key"); err != nil {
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
	flags.String("ca-file", "", "for the connection to the directory, trust only the roots in `FILE`")
	flags.String("email", "", "`ADDRESS` at which the CA reaches you")
	flags.String("resolver", "", "check DNS records with the server at `IP[:PORT]`")
	flags.String("eab-key-id", "", "`ID` of the key of an external account (EAB)")
	flags.StringVar(&eabFile, "eab-key-file", "", "read that key from `FILE`; - is standard input")
	flags.BoolVar(&req.NewAccount, "new-account", false, "make a new ACME account for the next order")
	flags.BoolVar(&req.NewRoot, "new-root", false, "replace the local CA, and all that it has signed")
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
	return c.printEither(s, text)
}

func newDNSHookCommand(c *console) *cobra.Command {
	var hook api.DNSHook
	set := &cobra.Command{
		Use:   "set NAME -- COMMAND...",
		Short: "Add or replace a DNS hook",
		Long: "Add or replace a program that writes DNS records. An ingress chooses it with dns_hook, or in its dns block. Every manager needs\n" +
			"the program. For DNS-01 it gets three more arguments: present or cleanup, the record's name with a final dot, and its value.\n" +
			"For a dns block it also gets: list NAME; add NAME TYPE VALUE TTL; delete NAME TYPE VALUE.\n\n" +
			"Every node can read the command. Logins belong into secrets, which a model passes with dns_env.",
		Example:           "  isonomia certificates hook set cloudflare --env CF_TOKEN -- /opt/cf-hook",
		Args:              between(2, -1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			hook.Name, hook.Command = args[0], args[1:]
			return c.printCertificateSettings(client.SetDNSHook(cmd.Context(), hook))
		}),
	}
	set.Flags().StringSliceVar(&hook.Env, "env", nil, "`NAMES` of the variables that dns_env may set")
	set.Flags().StringSliceVar(&hook.Systems, "system", nil, "only these `SYSTEMS` may use it")
	set.Flags().StringVar(&hook.User, "user", "", "run it as `USER` (default: nobody)")
	set.Flags().DurationVar(&hook.Wait, "wait", 0, "longest `TIME` for a record to reach the name servers (default: 5m)")
	cmd := &cobra.Command{
		Use:     "hook",
		Short:   "Set the programs that write DNS records",
		Example: set.Example,
		Args:    subcommandOnly,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(set, &cobra.Command{
		Use:               "remove NAME",
		Short:             "Remove a DNS hook",
		Example:           "  isonomia certificates hook remove cloudflare",
		Args:              between(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			return c.printCertificateSettings(client.RemoveDNSHook(cmd.Context(), args[0]))
		}),
	})
	return cmd
}
