package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/scaffold"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
	"github.com/isonomia-mesh/isonomia/node/client/source"
)

// modelFlags adds the flags of commands that read a model.
func (op *operation) modelFlags(cmd *cobra.Command) {
	op.addComposeFlags(cmd)
	op.inputFlags(cmd)
}

// inputFlags adds those of modelFlags that do not say where the model is.
func (op *operation) inputFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&op.rebuild, "rebuild", false, "build all images and packages again, even if nothing has changed")
	cmd.Flags().StringArrayVar(&op.inventories, "inventory", nil, "`FILE` with attributes of nodes as JSON, or a program that prints such a file (repeatable)")
	_ = cmd.MarkFlagFilename("inventory")
	valueFlags(cmd, &op.given)
	op.imports.register(cmd)
	insecureFlag(cmd, &op.insecure)
	op.givenSystem = func() bool { return cmd.Flags().Changed("system") }
}

func insecureFlag(cmd *cobra.Command, registries *[]string) {
	cmd.Flags().StringSliceVar(registries, "insecure-registry", nil, "`HOST[:PORT]` of a registry to which credentials may be sent over plain HTTP (repeatable)")
	_ = cmd.RegisterFlagCompletionFunc("insecure-registry", cobra.NoFileCompletions)
}

// valueFlags adds the flags that set a model's variables.
func valueFlags(cmd *cobra.Command, given *[]config.Argument) {
	cmd.Flags().Var(source.ValueFlag{Given: given}, "var", "set a variable of an HCL model, as `NAME=VALUE` (repeatable)")
	cmd.Flags().Var(source.ValueFlag{Given: given, File: true}, "var-file", "read variables of an HCL model, and optionally the system's name, from this *.vars.hcl `FILE` (repeatable)")
	_ = cmd.RegisterFlagCompletionFunc("var", cobra.NoFileCompletions)
	_ = cmd.MarkFlagFilename("var-file")
}

// readModel reads and checks the model in dir, sends its packages to the node and completes the request with both.
func (op *operation) readModel(ctx context.Context, dir string) error {
	debug.SetGCPercent(400) // a command ends before its memory matters
	m, err := op.loadForCluster(ctx, dir)
	if err != nil {
		return err
	}
	if err := op.applyDeployOptions(ctx, m); err != nil {
		return err
	}
	op.dependents = dependentsByService(m.Config)
	removeImages, err := op.buildImages(ctx, m)
	defer removeImages()
	if err != nil {
		return err
	}
	if op.compose.model != nil {
		err = op.uploadComposeImages(ctx, m)
	} else {
		err = op.upload(ctx, m)
	}
	if err != nil {
		return err
	}
	if err := op.importVolumeData(ctx, m.Config); err != nil {
		return err
	}
	return op.offerToCopyEditedFiles(ctx)
}

// newRereader returns a function that repeats readModel, to merge the project with a newer deployment. It refuses Compose and env files that were
// edited meanwhile, unless a person will see the new plan.
func (op *operation) newRereader(ctx context.Context, dir string) func() error {
	if op.compose.project == nil || op.project.fromCluster || !op.yes && !op.cannotAsk() {
		return func() error { return op.readModel(ctx, dir) }
	}
	project := op.compose.project
	typed := project.ReadInputs()
	return func() error {
		if !maps.EqualFunc(typed, project.ReadInputs(), bytes.Equal) {
			return &api.Error{Code: api.CodeConflict, Message: "nothing was changed: the project's files were edited while this command waited for another deployment",
				Hint: "To deploy the files as they are now, run the command again."}
		}
		return op.readModel(ctx, dir)
	}
}

// loadForCluster is loadModel with what the cluster knows of a Compose project. It also settles which system is meant.
func (op *operation) loadForCluster(ctx context.Context, dir string) (m *client.Model, err error) {
	if err := op.options.check(); err != nil {
		return nil, err
	}
	op.compose.load = op.loadProject
	op.compose.omitsRepeatedWarnings = op.options.isUp
	load := client.LoadOptions{Values: op.given, Inventories: op.inventories}
	if op.project.fromCluster {
		m, err = op.loadCompose(ctx, op.compose.flags, load)
	} else {
		m, err = op.loadModel(ctx, dir, load)
	}
	if err != nil {
		return nil, err
	}
	if system := m.Config.System; system != "" && op.givenSystem != nil && !op.givenSystem() {
		op.req.System, op.console.system = system, system
	}
	return m, nil
}

func (op *operation) upload(ctx context.Context, m *client.Model) error {
	for _, w := range m.Warnings {
		op.warn(w) // before anything is sent
	}
	show := op.display()
	defer show.Close()
	ch, err := op.newWorkflowClient(op.client, op.uploadProgress(show)).Upload(ctx, m, client.UploadOptions{System: op.req.System, Rebuild: op.rebuild,
		InsecureRegistries: strings.Join(op.insecure, ",")})
	if err != nil {
		return err
	}
	op.req.Files, op.req.Packages, op.notes = ch.Request.Files, ch.Request.Packages, ch.Warnings
	op.req.Images, op.req.Language = ch.Request.Images, ch.Request.Language
	if op.json {
		op.notes = slices.Concat(m.Warnings, op.notes)
	}
	return nil
}

// loadModel reads a model, and renders what the parser says for this terminal.
func (c *console) loadModel(ctx context.Context, dir string, opts client.LoadOptions) (*client.Model, error) {
	project, ok := c.compose.loadOptions(dir)
	if !ok {
		project.Implied = c.implyCompose(dir)
	}
	if ok || project.Implied != "" {
		return c.loadCompose(ctx, project, opts)
	} else if len(project.EnvFiles)+len(project.Profiles) > 0 {
		return nil, usagef("specify the Compose file; for an HCL model, use --var and --var-file instead", "--env-file and --profile are only for a Compose file")
	}
	opts.Getenv = c.getenv
	m, err := client.Load(ctx, dir, opts)
	if invalid, ok := errors.AsType[*client.ModelError](err); ok {
		return nil, c.modelError(invalid)
	}
	if err == nil && len(m.Diagnostics) > 0 && !c.json {
		fmt.Fprintln(c.err, m.Diagnostics.Text(m.Source, c.width, c.colorErr))
	}
	return m, err
}

// implyCompose returns and shows the Compose file for a directory that has a Dockerfile and no model; otherwise "".
// Commands that read no model ignore such a directory: its project may be deployed from elsewhere, as another system.
func (c *console) implyCompose(dir string) string {
	port, found := scaffold.ExposedPort(os.DirFS(dir))
	if !found || checkNoModel(dir) != nil {
		return ""
	}
	text := compose.ForDockerfile(port)
	if !c.json {
		fmt.Fprintf(c.err, "There is only a Dockerfile, so the following text is used as compose.yaml. Save the text under that name to add HTTPS, volumes or variables.\n\n%s\n", text)
	}
	return text
}

func (c *console) modelError(invalid *client.ModelError) error {
	e := explain(invalid)
	for i, d := range invalid.Diagnostics {
		e.Diagnostics[i] = config.Diagnostics{d}.Text(invalid.Source, c.width, c.colorErr && !c.json)
	}
	return e
}
