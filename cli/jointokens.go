package cli

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// newTokenCommand returns the command isonomia token, which manages the join tokens of nodes.
func newTokenCommand(c *console) *cobra.Command {
	return withSubcommands(&cobra.Command{
		Use:     "token",
		Short:   "Create, list and revoke tokens with which new nodes join",
		Example: "  isonomia token create > token.txt\n  isonomia token list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return &api.Error{Code: api.CodeUsage, Message: "token needs a subcommand: create, list or revoke", Hint: "see isonomia token --help"}
		},
	}, newTokenCreateCommand(c), newTokenListCommand(c), newTokenRevokeCommand(c))
}

func newTokenCreateCommand(c *console) *cobra.Command {
	req := api.TokenRequest{}
	var systems []string
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Create and print a token with which new nodes join the cluster",
		Long: "Create and print a token with which new nodes join the cluster. The token is shown only once: the cluster cannot show it again.\n" +
			"Give the token to the new node in a file or in $ISONOMIA_TOKEN, because other users can see command lines.\n\n" +
			"A manager may vote in the cluster's decisions, and root on a manager has full control of the cluster. A worker only runs services.\n\n" +
			"A worker receives the data, secrets and TLS keys of any system that it runs or serves. With --system, the worker is dedicated:\n" +
			"it runs and serves only those systems, although it can still read the configuration of all systems.",
		Example: "  isonomia token create > token.txt\n  isonomia token create --uses 5 --ttl 10m\n  isonomia token create --role worker --system shop\n  isonomia agent --join 10.0.0.1:7878 --token-file token.txt",
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if req.Uses < 1 || req.TTL <= 0 {
				return &api.Error{Code: api.CodeUsage, Message: "--uses and --ttl must be positive", Hint: "for example --uses 3 --ttl 10m"}
			}
			if err := checkDedication(req.Role, systems, cmd.Flags().Changed("system")); err != nil {
				return err
			}
			client, err := c.client()
			if err != nil {
				return err
			}
			token, err := client.CreateTokenFor(cmd.Context(), req, systems)
			if err != nil {
				return err
			}
			return c.printJSONOrText(token, token.Token+"\n")
		},
	}
	cmd.Flags().StringVar(&req.Role, "role", "manager", "`ROLE` of the nodes that join: manager, or worker for machines that you trust less")
	cmd.Flags().StringSliceVar(&systems, "system", nil, dedicationUsage)
	cmd.Flags().IntVar(&req.Uses, "uses", 1, "`NUMBER` of nodes that may join with the token")
	cmd.Flags().DurationVar(&req.TTL, "ttl", time.Hour, "`DURATION` for which the token is valid")
	_ = cmd.RegisterFlagCompletionFunc("role", cobra.FixedCompletions([]string{"manager", "worker"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// dedicationUsage describes the flag --system of the commands that add workers.
const dedicationUsage = "with --role worker: dedicate the workers to the project or system of this `NAME`, so that they get nothing of other systems (repeatable)"

// checkDedication checks the flag --system of those commands. An empty value must not stand for all systems.
func checkDedication(role string, systems []string, given bool) error {
	if !given {
		return nil
	}
	if role != state.RoleWorker {
		return &api.Error{Code: api.CodeUsage, Message: "--system needs --role worker, because a manager has the keys of all systems", Hint: "for example --role worker --system shop"}
	}
	if len(systems) == 0 || slices.ContainsFunc(systems, func(name string) bool { return !state.ValidSystem(name) }) {
		return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("--system %q is not the name of a system", strings.Join(systems, ",")), Hint: "see isonomia systems"}
	}
	return nil
}

func newTokenListCommand(c *console) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the tokens for joining the cluster, without their secrets", Example: "  isonomia token list",
		Args: noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			tokens, err := client.Tokens(cmd.Context())
			if err != nil {
				return err
			}
			if len(tokens) == 0 {
				return printListOrText(c, tokens, c.emptyListMessage("There are no tokens.\n"))
			}
			return c.printJSONOrText(tokens, renderTokens(tokens, c.now(), c.paint(), c.wrapWidth()))
		}),
	}
}

func renderTokens(tokens []api.Token, now time.Time, p painter, width int) string {
	var rows [][]string
	for _, tok := range tokens {
		expires := "in " + duration(tok.Expires.Sub(now))
		if !tok.Expires.After(now) {
			expires = "expired"
		}
		role := tok.Role
		if tok.Systems != nil {
			role += " for " + strings.Join(*tok.Systems, ",")
		}
		rows = append(rows, []string{tok.ID, role, strconv.Itoa(tok.UsesLeft), expires, duration(now.Sub(tok.Created)) + " ago", tok.By})
	}
	return plainTable(p, width, []string{"ID", "ROLE", "USES LEFT", "EXPIRES", "CREATED", "BY"}, rows)
}

func newTokenRevokeCommand(c *console) *cobra.Command {
	return &cobra.Command{
		Use: "revoke ID", Short: "Revoke a token; nodes that have joined with it stay in the cluster", Example: "  isonomia token revoke 3f9a1c",
		Args: exactlyOne, ValidArgsFunction: completeTokens(c),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			if err := client.RevokeToken(cmd.Context(), args[0]); err != nil {
				return err
			}
			return c.printJSONOrText(map[string]string{"id": args[0]}, fmt.Sprintf("Revoked %s.\n", args[0]))
		}),
	}
}
