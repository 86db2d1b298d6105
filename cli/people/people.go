// Package people implements the commands that grant and revoke access to a cluster. These are token for nodes, and
// people and login for people.
package people

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/login"
)

// Console holds the functions of the cli's console that these commands need.
type Console struct {
	Client func() (*api.Client, error)
	Token  func(file string) (string, error) // reads a token from the file, or from the environment
	Getenv func(string) string
	Now    func() time.Time
	// Answer prints value as JSON under --json, and otherwise the text that say returns.
	Answer   func(value any, say func() string) error
	Table    func(head []string, rows [][]string) string
	Duration func(time.Duration) string
	Exact    func(args int) cobra.PositionalArgs // 0 or 1
	None     cobra.PositionalArgs                // for a command that only has subcommands
	TokenIDs cobra.CompletionFunc
	Nothing  func(sentence string) string // optional: see Empty
	Context  func() string                // optional: the name for a new login
	Note     func(text string)            // optional: writes to stderr
}

// Empty returns the sentence for an empty list, or a more careful one if the node cannot be sure.
func (c Console) Empty(sentence string) string {
	if c.Nothing == nil {
		return sentence
	}
	return c.Nothing(sentence)
}

// Login returns the command isonomia login.
func Login(c Console) *cobra.Command {
	var tokenFile string
	cmd := &cobra.Command{
		Use:   "login NAME@HOST:PORT --token-file FILE",
		Short: "Log in to a cluster from your own machine, or on a worker",
		Long: "Create a key on this machine and register it with a cluster, using a token from isonomia people invite. HOST is any node of the\n" +
			"cluster. Later commands then need no --node: they reach a manager over the UDP port that nodes use, and act with your name\n" +
			"and role. If no manager can be reached directly, a worker relays the connection.\n\n" +
			"The login is stored in ~/.config/isonomia, and becomes the current context; --context sets the context's name. Other logins are kept.",
		Example: "  isonomia login ann@n1:7878 --token-file token.txt",
		Args:    c.Exact(1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			name, addr, err := login.Split(args[0])
			if err != nil {
				return err
			}
			token, err := c.Token(tokenFile)
			if err != nil {
				return err
			}
			as := ""
			if c.Context != nil {
				as = c.Context()
			}
			l, err := login.Contexts(login.Dir(c.Getenv)).Enter(cmd.Context(), as, name, addr, token)
			if err != nil {
				return err
			}
			defer l.Close()
			if c.Note != nil {
				c.Note(l.Switched())
			}
			e := l.Person()
			return c.Answer(e, func() string { return fmt.Sprintf("You are %s, %s of %s.\n", e.Name, e.Role, systems(e.Systems)) })
		},
	}
	cmd.Flags().StringVar(&tokenFile, "token-file", "", "`FILE` with the token (or set $ISONOMIA_TOKEN)")
	return cmd
}

func systems(names []string) string {
	if len(names) == 0 {
		return "all systems"
	}
	return strings.Join(names, ", ")
}

// People returns the command isonomia people.
func People(c Console) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "people",
		Short:   "List, invite and revoke the users who log in remotely",
		Example: "  isonomia people list\n  isonomia people invite ann --role deployer > token.txt",
		Args:    c.None,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return &api.Error{Code: api.CodeUsage, Message: "people needs a subcommand: list, invite or revoke", Hint: "see isonomia people --help"}
		},
	}
	cmd.AddCommand(list(c), invite(c), revoke(c))
	return cmd
}

func list(c Console) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the users who have access to the cluster, or are invited", Example: "  isonomia people list",
		Args: c.Exact(0), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, err := c.Client()
			if err != nil {
				return err
			}
			people, err := client.People(cmd.Context())
			if err != nil {
				return err
			}
			return c.Answer(people, func() string {
				if len(people) == 0 {
					return c.Empty("Nobody has remote access to the cluster.\n")
				}
				var rows [][]string
				for _, p := range people {
					since := ""
					if p.Since != nil {
						since = "since " + p.Since.Local().Format(time.DateOnly)
					} else if p.Expires != nil {
						since = fmt.Sprintf("invited, for %v", p.Expires.Sub(c.Now()).Round(time.Minute))
					}
					rows = append(rows, []string{p.Name, p.Role, systems(p.Systems), since, p.InvitedBy, p.ID[:min(8, len(p.ID))]})
				}
				return c.Table([]string{"NAME", "ROLE", "SYSTEMS", "ACCESS", "INVITED BY", "KEY"}, rows)
			})
		},
	}
}

func invite(c Console) *cobra.Command {
	req := api.Invitation{}
	cmd := &cobra.Command{
		Use:   "invite NAME",
		Short: "Create and print a token with which a user logs in",
		Long: "Create and print a token with which a user logs in once, from one machine. Give the token to that user privately.\n\n" +
			"A reader sees status and logs. A deployer can also deploy, and read and change the data of services. An admin may do everything.",
		Example: "  isonomia people invite ann --role deployer > token.txt\n  isonomia people invite bob --role deployer --system shop --ttl 24h",
		Args:    c.Exact(1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			client, err := c.Client()
			if err != nil {
				return err
			}
			req.Name = args[0]
			token, err := client.Invite(cmd.Context(), req)
			if err != nil {
				return err
			}
			return c.Answer(token, func() string { return token.Token + "\n" })
		},
	}
	cmd.Flags().StringVar(&req.Role, "role", "reader", "`ROLE`: reader, deployer or admin")
	cmd.Flags().StringSliceVar(&req.Systems, "system", nil, "limit the access to the system `NAME` (repeatable; default: all systems)")
	cmd.Flags().DurationVar(&req.TTL, "ttl", time.Hour, "`DURATION` for which the token is valid")
	_ = cmd.RegisterFlagCompletionFunc("role", cobra.FixedCompletions([]string{"reader", "deployer", "admin"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func revoke(c Console) *cobra.Command {
	return &cobra.Command{
		Use: "revoke NAME", Short: "Revoke a user's access from all machines", Example: "  isonomia people revoke ann",
		Long: "Revoke a user's access: all keys and tokens for that name are refused from now on. Services that the user deployed keep running.",
		Args: c.Exact(1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			client, err := c.Client()
			if err != nil {
				return err
			}
			if err := client.RevokePerson(cmd.Context(), args[0]); err != nil {
				return err
			}
			return c.Answer(map[string]string{"name": args[0]}, func() string { return fmt.Sprintf("The access of %s is revoked.\n", args[0]) })
		},
	}
}
