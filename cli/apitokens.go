package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func newAPITokenCommand(c *console) *cobra.Command {
	return withSubcommands(&cobra.Command{
		Use:     "api-token",
		Short:   "Create, list and revoke tokens for the HTTPS API",
		Long:    "An API token lets a program or a browser use the API, the dashboard and the metrics of an agent that runs with --https.",
		Example: "  isonomia api-token create ci --role deployer --system shop > token.txt\n  isonomia api-token list",
	}, newAPITokenCreateCommand(c), newAPITokenListCommand(c), newAPITokenRevokeCommand(c))
}

func newAPITokenCreateCommand(c *console) *cobra.Command {
	var req api.AccessTokenRequest
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create an API token, and print it once",
		Long: "Create a token for the HTTPS API, and print it. The token cannot be shown again. It has at most your own permissions, and\n" +
			"stops working when your own access is revoked.\n\n" +
			"The roles reader, deployer and admin are the same as for users. The role metrics may only read metrics. Send only tokens\n" +
			"with the role metrics to worker nodes, because workers are not trusted.",
		Example: "  isonomia api-token create ci --role deployer --system shop > token.txt\n  isonomia api-token create pr --role deployer --system 'pr-*' --copy-of shop\n" +
			"  isonomia api-token create prometheus --role metrics --ttl 8760h",
		Args: exactlyOne,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			if cmd.Flags().Changed("ttl") && req.TTL <= 0 {
				return usagef("every token must expire; for one year, use --ttl 8760h", "--ttl must be positive")
			}
			req.Name = args[0]
			made, err := client.CreateAPIToken(cmd.Context(), req)
			if err != nil {
				return err
			}
			return c.printJSONOrText(made, made.Token+"\n")
		}),
	}
	cmd.Flags().StringVar(&req.Role, "role", state.RoleReader, "`ROLE`: metrics, reader, deployer or admin")
	cmd.Flags().StringArrayVar(&req.Systems, "system", nil, "limit the token to the system (deployed project) with this `NAME`, which may end with * (repeatable; default: all systems that you may access)")
	addCopiesOfFlag(cmd, &req.CopiesOf)
	cmd.Flags().DurationVar(&req.TTL, "ttl", 0, "`DURATION` for which the token is valid (default: 90 days)")
	roles := []string{state.RoleMetrics, state.RoleReader, state.RoleDeployer, state.RoleAdmin}
	_ = cmd.RegisterFlagCompletionFunc("role", cobra.FixedCompletions(roles, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func newAPITokenListCommand(c *console) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List your API tokens, or all API tokens if you are an admin", Example: "  isonomia api-token list",
		Args: noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			tokens, err := client.APITokens(cmd.Context())
			if err != nil {
				return err
			}
			if len(tokens) == 0 {
				return c.printJSONOrText(tokens, c.emptyListMessage("There are no API tokens.\n"))
			}
			var rows [][]string
			for _, t := range tokens {
				expires := "expired"
				if t.Expires.After(c.now()) {
					expires = t.Expires.Local().Format(time.DateTime)
				}
				rows = append(rows, []string{t.Name, t.Role, systemsOrAll(t.Systems) + describeCopiesOf(t.CopiesOf), expires, t.By})
			}
			return c.printJSONOrText(tokens, plainTable(c.paint(), c.wrapWidth(), []string{"NAME", "ROLE", "SYSTEMS", "EXPIRES", "CREATED BY"}, rows))
		}),
	}
}

func newAPITokenRevokeCommand(c *console) *cobra.Command {
	return &cobra.Command{
		Use: "revoke NAME", Short: "Revoke an API token, and all tokens that were created with it", Example: "  isonomia api-token revoke ci",
		Args: exactlyOne,
		ValidArgsFunction: completer(c, func(ctx context.Context, _ *cobra.Command, client *api.Client) (names []string) {
			tokens, _ := client.APITokens(ctx)
			for _, t := range tokens {
				names = append(names, t.Name)
			}
			return names
		}),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			revoked, err := client.RevokeAPITokenAndList(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			others := slices.DeleteFunc(slices.Clone(revoked.APITokens), func(name string) bool { return name == args[0] })
			return c.printJSONOrText(revoked, fmt.Sprintf("The API token %s is revoked.\n", args[0])+describeEndedTokens(others))
		}),
	}
}
