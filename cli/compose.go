package cli

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
	"github.com/isonomia-mesh/isonomia/node/client/source"
)

// composeState holds the Compose flags of a command, and the model that it has translated, if any.
type composeState struct {
	flags compose.Options
	model *compose.Model

	projectName string // the value of -p, as in docker compose
	parentDir   string // the parent directory in which findParentProject found the Compose file

	allResources bool           // --all-resources
	global       *pflag.FlagSet // nil until globalComposeFlags
	names        *compose.Names // nil until localNames
}

// addComposeFlags is like addProjectFlags, but also documents the command's DIR argument.
func (c *console) addComposeFlags(cmd *cobra.Command) {
	c.addProjectFlags(cmd)
	cmd.Long += "\n\nDIR can also be the path of a Compose file. A directory is deployed as a Compose project if it contains a Compose file and\n" +
		"no HCL model (files named *.hcl)."
}

func (c *console) addProjectFlags(cmd *cobra.Command) {
	flags, opts := cmd.Flags(), &c.compose.flags
	flags.StringArrayVarP(&opts.Files, "file", "f", nil, "Compose `FILE` to read; later files override earlier files (repeatable)")
	flags.StringArrayVar(&opts.EnvFiles, "env-file", nil, "read the variables of the Compose file from `FILE` instead of .env (repeatable)")
	flags.StringSliceVar(&opts.Profiles, "profile", nil, "also run the Compose services of this `PROFILE` (repeatable)")
	_ = cmd.MarkFlagFilename("file", "yaml", "yml")
	_ = cmd.MarkFlagFilename("env-file")
	_ = cmd.RegisterFlagCompletionFunc("profile", cobra.NoFileCompletions)
}

// options returns the Compose flags, with the environment that they imply.
func (p *composeState) options() compose.Options {
	opts := p.flags
	if p.projectName != "" {
		opts.Environ = append(os.Environ(), "COMPOSE_PROJECT_NAME="+p.projectName)
	}
	return opts
}

// loadOptions returns the options for loading a command's path argument, and reports whether that path is a Compose project.
func (p *composeState) loadOptions(path string) (opts compose.Options, ok bool) {
	return client.FindCompose(path, p.options())
}

// showComposeDiagnostics prints the warnings of a translation that this command has not shown yet. With --json, it leaves them in m.Warnings instead.
func (c *console) showComposeDiagnostics(m *client.Model) {
	before := c.compose.model
	c.labels = c.labels.With(label.Set{Compose: true, Services: m.Source.Labels})
	if c.compose.model = m.Compose; c.json {
		return
	}
	m.Warnings = nil
	for _, d := range m.Compose.Diagnostics {
		if d.Severity == config.SeverityWarning && (before == nil || !client.HasDiagnostic(before.Diagnostics, d)) {
			fmt.Fprintln(c.err, config.Diagnostics{d}.Text(m.YAML, c.width, c.colorErr))
		}
	}
}

func newConfigConvertCommand(c *console) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "convert [DIR]",
		Short: "Print the HCL model that a Compose file is translated into",
		Long: "Print the HCL model that isonomia deploy generates from the Compose project in DIR (default: the current directory). An HCL\n" +
			"model is Isonomia's own format for describing services.\n\n" +
			"Variables in the values of services appear as references to secrets, without their values. The command does not contact a node or a\n" +
			"registry, and builds no image.",
		Example: "  isonomia config convert compose.yaml\n  isonomia config convert -f compose.yaml -f production.yaml > services.hcl",
		Args:    oneOrNone,
		RunE: func(cmd *cobra.Command, args []string) error {
			opts, ok := c.compose.loadOptions(directory(args))
			if !ok && compose.FileIn(opts.Dir) == "" { // accept a directory that also has an HCL file, which the shell's redirection may just have created
				return source.Invalid(opts.Dir, "there is no Compose file in %q", opts.Dir)
			}
			loaded, err := client.Convert(cmd.Context(), client.LoadOptions{Compose: opts, Loaded: c.showDiagnostics})
			if err != nil {
				return err
			}
			m := c.compose.model
			if c.json {
				return c.printJSON(map[string]any{"system": m.Config.System, "hcl": m.Text(),
					"secrets": append([]string{}, state.SortedKeys(m.Secrets)...), "warnings": append([]string{}, loaded.Warnings...)})
			}
			_, err = fmt.Fprint(c.out, m.Text())
			return err
		},
	}
	c.addComposeFlags(cmd)
	return cmd
}
