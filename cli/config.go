package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/source"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
)

func newConfigCommand(c *console) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "config",
		Short:   "Check and format a model, and show the deployed one",
		Example: "  isonomia config check ./mysystem\n  isonomia config fmt ./mysystem",
		Args:    subcommandOnly,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newConfigCheckCommand(c), newConfigConvertCommand(c), newConfigFormatCommand(c), newConfigShowCommand(c))
	return cmd
}

func newConfigCheckCommand(c *console) *cobra.Command {
	var given []config.Argument
	cmd := &cobra.Command{
		Use:   "check [DIR]",
		Short: "Find mistakes in a model, without a cluster",
		Long: "Read the model in DIR (default: the current directory) as isonomia deploy does, and report its mistakes with file and line.\n" +
			"No node is asked. To check what depends on the nodes, for example where services go, use isonomia plan.",
		Example:           "  isonomia config check ./mysystem\n  isonomia config check --var-file prod.vars.hcl",
		Args:              oneOrNone,
		ValidArgsFunction: completeDirectory,
		RunE: func(cmd *cobra.Command, args []string) error {
			loaded, err := c.localModel(cmd.Context(), directory(args), given)
			if err != nil {
				return err
			}
			m, warnings := loaded.Config, loaded.Warnings
			if c.json {
				answer := map[string]any{"system": m.System, "services": len(m.Services)}
				if len(warnings) > 0 {
					answer["warnings"] = warnings
				}
				return c.printJSON(answer)
			}
			for _, w := range warnings {
				c.warn(w)
			}
			c.sayf("The model is correct: it has %s.", count(len(m.Services), "service"))
			return nil
		},
	}
	valueFlags(cmd, &given)
	c.composeFlags(cmd)
	return cmd
}

// localModel reads and checks the model in dir, with the directories of its packages.
func (c *console) localModel(ctx context.Context, dir string, given []config.Argument) (*client.Model, error) {
	m, err := c.loadModel(ctx, dir, client.LoadOptions{Values: given})
	if err != nil {
		return nil, err
	}
	for _, svc := range m.Config.Services {
		for _, pkg := range svc.Packages {
			if c.compose.model != nil && c.compose.model.Builds[pkg.Location] != nil {
				continue
			}
			if err := source.CheckPackage(m.Dir, svc, pkg); err != nil {
				return nil, err
			}
		}
	}
	return m, nil
}

func newConfigFormatCommand(c *console) *cobra.Command {
	var check bool
	cmd := &cobra.Command{
		Use:   "fmt [DIR]",
		Short: "Format the files of a model",
		Long: "Write the files *.hcl in DIR (default: the current directory) in the usual layout, and print the names of those that changed. Their\n" +
			"meaning stays. Files *.hcl.json are left alone.",
		Example:           "  isonomia config fmt ./mysystem\n  isonomia config fmt --check   # only fails if a file would change",
		Args:              oneOrNone,
		ValidArgsFunction: completeDirectory,
		RunE: func(_ *cobra.Command, args []string) error {
			changed, err := source.Format(directory(args), check)
			if err != nil {
				return err
			}
			if c.json && !check {
				return printList(c, changed)
			}
			if check && len(changed) > 0 {
				return &api.Error{Code: api.CodeFailed, Message: "not in the usual layout: " + strings.Join(changed, ", "), Hint: "isonomia config fmt formats them"}
			}
			for _, name := range changed {
				fmt.Fprintln(c.out, name)
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&check, "check", false, "change nothing, and fail if a file would change")
	return cmd
}
