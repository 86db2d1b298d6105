package cli

import (
	"context"
	"fmt"
	"os"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/scaffold"
	"github.com/isonomia-mesh/isonomia/model/config"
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
	cmd.Flags().BoolVar(&op.options.Rebuild, "rebuild", false, "build all images and packages again, even if nothing has changed")
	cmd.Flags().StringArrayVar(&op.options.Inventories, "inventory", nil, "`FILE` with attributes of nodes as JSON, or a program that prints such a file (repeatable)")
	_ = cmd.MarkFlagFilename("inventory")
	valueFlags(cmd, &op.options.Values)
	cmd.Flags().BoolVar(&op.compose.flags.KeepVariables, "keep-variables", false, "keep the deployed values of variables that are no longer set here, or that secret set has replaced")
	cmd.Flags().StringArrayVar(&op.options.Imports, "import", nil, "`VOLUME=SOURCE`: fill a volume that is not deployed yet from a directory, a tar archive or the Docker volume docker:NAME (repeatable)")
	cmd.Flags().BoolVar(&op.options.FromDocker, "from-docker", false, "fill the project's volumes that are not deployed yet with the data of the matching Docker volumes on this machine")
	cmd.Flags().BoolVar(&op.options.StartEmpty, "start-empty", false, "let new volumes that get no import start empty, although Docker has data for them on this machine")
	_ = cmd.RegisterFlagCompletionFunc("import", cobra.NoFileCompletions)
	insecureFlag(cmd, &op.options.InsecureRegistries)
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

// readModel prepares the deployment of the model in dir, which sends its packages to the node.
func (op *operation) readModel(ctx context.Context, dir string) (err error) {
	debug.SetGCPercent(400) // a command ends before its memory matters
	if op.prepared, err = op.workflow().Prepare(ctx, dir, op.deployOptions(ctx, dir)); err != nil {
		return err
	}
	op.prepared.Request.AbandonVolumes, op.prepared.Request.NoSnapshot, op.prepared.Request.StopTimeout = op.req.AbandonVolumes, op.req.NoSnapshot, op.req.StopTimeout
	op.req = op.prepared.Request
	return nil
}

// deployOptions returns the flags, with callbacks that use this terminal.
func (op *operation) deployOptions(ctx context.Context, dir string) client.DeployOptions {
	o := op.options
	o.Getenv, o.Compose, o.DryRun, o.BuildOutput, o.BeginUpload = op.getenv, op.compose.options(), op.dryRun, op.err, op.beginUpload
	if !o.FromCluster {
		o.Compose.Implied = op.implyCompose(dir)
	}
	if o.DefaultSystem = op.req.System; op.givenSystem == nil || op.givenSystem() {
		o.System = op.req.System
	}
	o.Loaded = func(m *client.Model) {
		if op.showDiagnostics(m); o.System == "" && m.Config.System != "" {
			op.console.system = m.Config.System
		}
	}
	if !op.yes && !op.cannotAsk() {
		o.Confirm = func(question string) error { return op.confirm(ctx, question) }
	}
	return o
}

// workflow returns a client that reports on this terminal. With --json, its warnings go into the plan.
func (op *operation) workflow() *client.Client {
	progress := op.progressShowingOnlyNotes()
	if progress.Notice = op.note; !op.json {
		progress.Warning = op.warn
	}
	return op.newWorkflowClient(op.client, progress)
}

func (c *console) beginUpload() (progress client.Progress, end func()) {
	show := c.display()
	return c.uploadProgress(show), show.Close
}

// loadModel reads a Compose project or HCL model without a cluster, and renders what the parser says for this terminal.
func (c *console) loadModel(ctx context.Context, dir string, opts client.LoadOptions) (m *client.Model, err error) {
	var isProject bool
	opts.Getenv, opts.Loaded = c.getenv, c.showDiagnostics
	opts.Compose, isProject = c.compose.loadOptions(dir)
	if opts.Compose.Implied = c.implyCompose(dir); isProject || opts.Compose.Implied != "" {
		m, err = client.Check(ctx, opts)
	} else {
		m, err = client.Load(ctx, dir, opts)
	}
	return m, err
}

func (c *console) showDiagnostics(m *client.Model) {
	if m.Compose != nil {
		c.showComposeDiagnostics(m)
	} else if len(m.Diagnostics) > 0 && !c.json {
		fmt.Fprintln(c.err, m.Diagnostics.Text(m.Source, c.width, c.colorErr))
	}
}

// implyCompose returns and shows the Compose file for a directory that has a Dockerfile and no model; otherwise "".
// Commands that read no model ignore such a directory: its project may be deployed from elsewhere, as another system.
func (c *console) implyCompose(dir string) string {
	if _, isProject := c.compose.loadOptions(dir); isProject {
		return ""
	}
	port, found := scaffold.ExposedPort(os.DirFS(dir))
	if !found || source.CheckNoModel(dir) != nil {
		return ""
	}
	text := compose.ForDockerfile(port)
	if !c.json {
		fmt.Fprintf(c.err, "There is only a Dockerfile, so the following text is used as compose.yaml. Save the text under that name to add HTTPS, volumes or variables.\n\n%s\n", text)
	}
	return text
}
