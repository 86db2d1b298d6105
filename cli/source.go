package cli

import (
	"context"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/source"
	"github.com/isonomia-mesh/isonomia/model/config"
)

// modelFlags adds the flags of commands that read a model.
func (op *operation) modelFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&op.rebuild, "rebuild", false, "build all packages again, even if nothing changed")
	cmd.Flags().StringArrayVar(&op.inventories, "inventory", nil, "`FILE` with attributes of nodes as JSON, or a program that prints such a file (repeatable)")
	_ = cmd.MarkFlagFilename("inventory")
	valueFlags(cmd, &op.given)
	op.givenSystem = func() bool { return cmd.Flags().Changed("system") }
}

// valueFlags adds the flags that set a model's variables.
func valueFlags(cmd *cobra.Command, given *[]config.Argument) {
	cmd.Flags().Var(source.ValueFlag{Given: given}, "var", "value for a variable of the model, as `NAME=VALUE` (repeatable)")
	cmd.Flags().Var(source.ValueFlag{Given: given, File: true}, "var-file", "`FILE` *.vars.hcl with values for variables, and maybe the system's name (repeatable)")
	_ = cmd.RegisterFlagCompletionFunc("var", cobra.NoFileCompletions)
	_ = cmd.MarkFlagFilename("var-file")
}

// readModel reads and checks the model in dir, sends its packages to the node and completes the request with both.
func (op *operation) readModel(ctx context.Context, dir string) error {
	debug.SetGCPercent(400) // a command ends before its memory matters
	src, err := source.Read(dir)
	if err != nil {
		return err
	}
	if err := source.AddInventories(ctx, op.inventories, src); err != nil {
		return err
	}
	if err := source.AddValues(src, op.given, op.getenv); err != nil {
		return err
	}
	op.req.Files = src.Files
	m, err := op.parse(src, source.Known(dir, src))
	if err != nil {
		return err
	}
	if m.System != "" && op.givenSystem != nil && !op.givenSystem() {
		op.req.System, op.console.system = m.System, m.System
	}
	op.req.Packages, err = op.packages(ctx, dir, m)
	return err
}
