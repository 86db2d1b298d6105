package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/client/login"
)

func (c *console) contexts() login.Contexts { return login.Contexts(login.Dir(c.getenv)) }

// requestedContext returns the context name from --context or $ISONOMIA_CONTEXT, or "" if neither is set.
func (c *console) requestedContext() string { return cmp.Or(c.context, c.getenv("ISONOMIA_CONTEXT")) }

func (c *console) completeContexts(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return c.contexts().Names(), cobra.ShellCompDirectiveNoFileComp
}

func newContextCommand(c *console) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "context",
		Short: "List and select the clusters that you are logged in to",
		Long: "A context is a named login to a cluster. Commands use the context that --context or $ISONOMIA_CONTEXT names, or otherwise\n" +
			"the current context. isonomia login and isonomia node add create contexts.",
		Example: "  isonomia context list\n  isonomia context use prod\n  isonomia status --context staging",
		Args:    subcommandOnly,
		RunE:    func(*cobra.Command, []string) error { return c.listContexts() },
	}
	cmd.AddCommand(&cobra.Command{
		Use: "list", Short: "List the contexts, with the manager nodes of each cluster", Example: "  isonomia context list",
		Args: noArguments,
		RunE: cmd.RunE,
	}, &cobra.Command{
		Use: "use NAME", Short: "Make a context the current one", Example: "  isonomia context use prod",
		Args: exactlyOne, ValidArgsFunction: oneArgument(c.completeContexts),
		RunE: func(_ *cobra.Command, args []string) error {
			if err := c.contexts().Use(args[0]); err != nil {
				return err
			}
			if err := c.connect(); err == nil && c.contextInUse() != args[0] {
				c.note("commands on this machine still go to " + c.describeCluster() + ", unless you give --context")
			}
			return c.printContextChange(args[0], "is the current one")
		},
	}, &cobra.Command{
		Use: "rename NAME NEW", Short: "Rename a context", Example: "  isonomia context rename default prod",
		Args: between(2, 2), ValidArgsFunction: oneArgument(c.completeContexts),
		RunE: func(_ *cobra.Command, args []string) error {
			if err := c.contexts().Rename(args[0], args[1]); err != nil {
				return err
			}
			return c.printContextChange(args[1], "is the new name of context "+args[0])
		},
	}, newContextRemoveCommand(c))
	return cmd
}

func newContextRemoveCommand(c *console) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "remove NAME", Short: "Delete a context and its login from this machine", Example: "  isonomia context remove staging",
		Args: exactlyOne, ValidArgsFunction: oneArgument(c.completeContexts),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := c.contexts().Check(args[0]); err != nil {
				return err
			}
			if !yes {
				if err := c.confirm(cmd.Context(), "Delete the login of context "+args[0]+"? To log in again, you will need a new invitation."); err != nil {
					return err
				}
			}
			if err := c.contexts().Remove(args[0]); err != nil {
				return err
			}
			return c.printContextChange(args[0], "is removed")
		},
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

func (c *console) printContextChange(name, how string) error {
	return c.printJSONOrSayf(map[string]string{"name": name}, "Context %s %s.", name, how)
}

func (c *console) listContexts() error {
	all := c.contexts().List()
	if c.json {
		return printList(c, all)
	}
	if len(all) == 0 {
		c.sayf("You are not logged in to a cluster: see isonomia login --help.")
		return nil
	}
	var rows [][]string
	for _, one := range all {
		if one.Current {
			one.Name += " (current)"
		}
		rows = append(rows, []string{one.Name, fmt.Sprintf("%.8s", one.Cluster), one.Person, one.Role, cmp.Or(one.Error, strings.Join(one.Managers, ", "))})
	}
	_, err := fmt.Fprint(c.out, plainTable(c.paint(), c.wrapWidth(), []string{"CONTEXT", "CLUSTER", "PERSON", "ROLE", "MANAGERS"}, rows))
	return err
}
