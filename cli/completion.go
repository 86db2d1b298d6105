package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// completionPatience is how long a person who pressed TAB waits for a node.
const completionPatience = time.Second

func newCompletionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "completion bash|zsh|fish|powershell",
		Short: "Print a shell's completion script",
		Example: "  source <(isonomia completion bash)\n" +
			"  isonomia completion zsh > ~/.zfunc/_isonomia\n" +
			"  isonomia completion fish > ~/.config/fish/completions/isonomia.fish",
		Args:      exactlyOne,
		ValidArgs: []string{"bash", "zsh", "fish", "powershell"},
		RunE: func(cmd *cobra.Command, args []string) error {
			root, out := cmd.Root(), cmd.OutOrStdout()
			switch args[0] {
			case "bash":
				return root.GenBashCompletionV2(out, true)
			case "zsh":
				return root.GenZshCompletion(out)
			case "fish":
				return root.GenFishCompletion(out, true)
			case "powershell":
				return root.GenPowerShellCompletionWithDesc(out)
			}
			return usagef(didYouMean(args[0], cmd.ValidArgs, "use one of "+strings.Join(cmd.ValidArgs, ", ")), "there is no completion for %q", args[0])
		},
	}
}

// completeNoFilesByDefault reverses cobra's default for cmd and all commands below it, because few arguments are files.
func completeNoFilesByDefault(cmd *cobra.Command) {
	if cmd.ValidArgsFunction == nil && cmd.ValidArgs == nil {
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	for _, sub := range cmd.Commands() {
		completeNoFilesByDefault(sub)
	}
}

// withFileArguments lets the shell complete a command's arguments as file names.
func withFileArguments(cmd *cobra.Command) *cobra.Command {
	cmd.ValidArgsFunction = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault)
	return cmd
}

// completer returns a completion function that asks the node for candidates, and omits those already typed. Without a
// node it offers nothing.
func completer(c *console, list func(context.Context, *cobra.Command, *api.Client) []string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(context.Background(), completionPatience)
		defer cancel()
		client, err := c.client()
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		c.setSystemForCompletion(cmd)
		offers := slices.DeleteFunc(list(ctx, cmd, client), func(s string) bool { return slices.Contains(args, s) })
		return offers, cobra.ShellCompDirectiveNoFileComp
	}
}

func completeServices(c *console) cobra.CompletionFunc {
	return completer(c, func(ctx context.Context, cmd *cobra.Command, client *api.Client) []string {
		system, _ := cmd.Flags().GetString("system")
		status, _ := client.Status(ctx, system, false)
		return serviceNames(status)
	})
}

func completeNodes(c *console) cobra.CompletionFunc {
	return completer(c, func(ctx context.Context, _ *cobra.Command, client *api.Client) []string {
		members, _ := client.Members(ctx)
		var names []string
		for _, m := range members.Members {
			names = append(names, m.Name)
		}
		return names
	})
}

func completeTokens(c *console) cobra.CompletionFunc {
	return completer(c, func(ctx context.Context, _ *cobra.Command, client *api.Client) []string {
		tokens, _ := client.Tokens(ctx)
		var ids []string
		for _, t := range tokens {
			ids = append(ids, t.ID)
		}
		return ids
	})
}

func completeGenerations(c *console) cobra.CompletionFunc {
	return completer(c, func(ctx context.Context, cmd *cobra.Command, client *api.Client) []string {
		system, _ := cmd.Flags().GetString("system")
		entries, _ := client.History(ctx, system, false)
		newestFirst(entries)
		var offers []string
		for _, e := range entries {
			offers = append(offers, number(e.Generation)+"\t"+e.Kind+", "+outcomeText(e.Outcome))
		}
		return offers
	})
}
