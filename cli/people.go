package cli

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/login"
)

// newLoginCommand returns the command isonomia login.
func newLoginCommand(c *console) *cobra.Command {
	var tokenFile string
	cmd := &cobra.Command{
		Use:   "login NAME@HOST:PORT --token-file FILE",
		Short: "Log in to a cluster from your own machine, or on a worker",
		Long: "Create a key on this machine and register it with a cluster, using a token from isonomia people invite. HOST is any node of the\n" +
			"cluster. Later commands then need no --node: they reach a manager over the UDP port that nodes use, and act with your name\n" +
			"and role. If no manager can be reached directly, a worker relays the connection.\n\n" +
			"The login is stored in ~/.config/isonomia, and becomes the current context; --context sets the context's name. Other logins are kept.",
		Example: "  isonomia login ann@n1:7878 --token-file token.txt",
		Args:    exactlyOne,
		RunE: func(cmd *cobra.Command, args []string) error {
			name, addr, err := login.Split(args[0])
			if err != nil {
				return err
			}
			token, err := readToken("", tokenFile, c.getenv)
			if err != nil {
				return err
			}
			l, err := c.contexts().Enter(cmd.Context(), c.requestedContext(), name, addr, token)
			if err != nil {
				return err
			}
			defer l.Close()
			c.note(l.Switched())
			e := l.Person()
			return c.printJSONOrText(e, fmt.Sprintf("You are %s, %s of %s.\n", e.Name, e.Role, systemsOrAll(e.Systems)))
		},
	}
	cmd.Flags().StringVar(&tokenFile, "token-file", "", "`FILE` with the token (or set $ISONOMIA_TOKEN)")
	return cmd
}

func systemsOrAll(names []string) string {
	return cmp.Or(strings.Join(names, ", "), "all systems")
}

func describeCopiesOf(systems []string) string {
	if len(systems) == 0 {
		return ""
	}
	return "; anonymised copies of " + strings.Join(systems, ", ")
}

func addCopiesOfFlag(cmd *cobra.Command, systems *[]string) {
	cmd.Flags().StringSliceVar(systems, "copy-of", nil, "also allow anonymised copies of this `SYSTEM`, without any other access to it (repeatable)")
	_ = cmd.RegisterFlagCompletionFunc("copy-of", cobra.NoFileCompletions)
}

// newPeopleCommand returns the command isonomia people.
func newPeopleCommand(c *console) *cobra.Command {
	return withSubcommands(&cobra.Command{
		Use:     "people",
		Short:   "List, invite and revoke the users who log in remotely",
		Example: "  isonomia people list\n  isonomia people invite ann --role deployer > token.txt",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return &api.Error{Code: api.CodeUsage, Message: "people needs a subcommand: list, invite or revoke", Hint: "see isonomia people --help"}
		},
	}, newPeopleListCommand(c), newPeopleInviteCommand(c), newPeopleRevokeCommand(c))
}

func newPeopleListCommand(c *console) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the users who have access to the cluster, or are invited", Example: "  isonomia people list",
		Args: noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			people, err := client.People(cmd.Context())
			if err != nil {
				return err
			}
			if len(people) == 0 {
				return c.printJSONOrText(people, c.emptyListMessage("Nobody has remote access to the cluster.\n"))
			}
			var rows [][]string
			for _, p := range people {
				since := ""
				if p.Since != nil {
					since = "since " + p.Since.Local().Format(time.DateOnly)
				} else if p.Expires != nil {
					since = fmt.Sprintf("invited, for %v", p.Expires.Sub(c.now()).Round(time.Minute))
				}
				rows = append(rows, []string{p.Name, p.Role, systemsOrAll(p.Systems) + describeCopiesOf(p.CopiesOf), since, p.InvitedBy, p.ID[:min(8, len(p.ID))]})
			}
			return c.printJSONOrText(people, plainTable(c.paint(), c.wrapWidth(), []string{"NAME", "ROLE", "SYSTEMS", "ACCESS", "INVITED BY", "KEY"}, rows))
		}),
	}
}

func newPeopleInviteCommand(c *console) *cobra.Command {
	req := api.Invitation{}
	cmd := &cobra.Command{
		Use:   "invite NAME",
		Short: "Create and print a token with which a user logs in",
		Long: "Create and print a token with which a user logs in once, from one machine. Give the token to that user privately.\n\n" +
			"A reader sees status and logs. A deployer can also deploy, and read and change the data of services. An admin may do everything.",
		Example: "  isonomia people invite ann --role deployer > token.txt\n  isonomia people invite bob --role deployer --system shop --ttl 24h",
		Args:    exactlyOne,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			req.Name = args[0]
			token, err := client.Invite(cmd.Context(), req)
			if err != nil {
				return err
			}
			return c.printJSONOrText(token, token.Token+"\n")
		}),
	}
	cmd.Flags().StringVar(&req.Role, "role", "reader", "`ROLE`: reader, deployer or admin")
	cmd.Flags().StringSliceVar(&req.Systems, "system", nil, "limit the access to the system `NAME`, which may end with * (repeatable; default: all systems)")
	addCopiesOfFlag(cmd, &req.CopiesOf)
	cmd.Flags().DurationVar(&req.TTL, "ttl", time.Hour, "`DURATION` for which the token is valid")
	_ = cmd.RegisterFlagCompletionFunc("role", cobra.FixedCompletions([]string{"reader", "deployer", "admin"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func newPeopleRevokeCommand(c *console) *cobra.Command {
	return &cobra.Command{
		Use: "revoke NAME", Short: "Revoke a user's access from all machines", Example: "  isonomia people revoke ann",
		Long: "Revoke a user's access: all keys and tokens for that name are refused from now on. Services that the user deployed keep running.",
		Args: exactlyOne,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			revoked, err := client.RevokePersonAndList(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			return c.printJSONOrText(revoked, fmt.Sprintf("The access of %s is revoked.\n", args[0])+describeEndedTokens(revoked.APITokens))
		}),
	}
}

func describeEndedTokens(names []string) string {
	if len(names) == 0 {
		return ""
	}
	return "These API tokens have ended too: " + oneLine(strings.Join(names, ", ")) + ".\n"
}
