package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
	"github.com/isonomia-mesh/isonomia/node/client/source"
)

// composeState holds the Compose flags of a command, and the project and model that it has loaded, if any.
type composeState struct {
	flags   compose.Options
	project *compose.Project
	model   *compose.Model

	projectName string // the value of -p, as in docker compose
	parentDir   string // the parent directory in which findParentProject found the Compose file
	// omitsRepeatedWarnings hides the warnings that the last deployment already showed, to keep the output of frequent commands short.
	omitsRepeatedWarnings bool
	// load loads the project together with the cluster's record of its last deployment. It is nil for commands that use no cluster.
	load func(context.Context, compose.Options) (*compose.Project, error)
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

// loadOptions returns the options for loading a command's path argument, and reports whether that path is a Compose project.
func (p *composeState) loadOptions(path string) (opts compose.Options, ok bool) {
	opts = p.flags
	opts.Dir, opts.Environ = path, os.Environ()
	if p.projectName != "" {
		opts.Environ = append(opts.Environ, "COMPOSE_PROJECT_NAME="+p.projectName)
	}
	info, err := os.Stat(path)
	switch ext := strings.ToLower(filepath.Ext(path)); {
	case (ext == ".yaml" || ext == ".yml") && (err != nil || !info.IsDir()):
		opts.Files = append([]string{path}, opts.Files...)
	case len(opts.Files) > 0 && path != ".":
		opts.Files = append([]string{cmp.Or(compose.FileIn(path), path)}, opts.Files...)
	}
	return opts, len(opts.Files) > 0 || compose.FileIn(path) != "" && checkNoModel(path) == nil
}

// toComposePositions rewrites the positions in a message about the generated model, so that they point into the Compose file.
func (p *composeState) toComposePositions(text string) string {
	if p.model == nil {
		return text
	}
	return p.model.Relocate(text)
}

func (p *composeState) allToComposePositions(texts []string) {
	for i, text := range texts {
		texts[i] = p.toComposePositions(text)
	}
}

// loadCompose loads and translates a Compose project. It is the counterpart of loadModel, which loads HCL.
func (c *console) loadCompose(ctx context.Context, opts compose.Options, load client.LoadOptions) (*client.Model, error) {
	if len(load.Values) > 0 {
		return nil, usagef("set the variables of a Compose file in the environment, in .env or with --env-file", "--var and --var-file are not for a Compose file; they apply only to HCL models")
	}
	var err error
	if c.compose.load == nil {
		c.compose.project = compose.Load(ctx, opts)
		c.compose.project.PackagesData = true
		c.compose.project.Nodes = []api.ContainerRights{{}} // assume one node that grants containers no extra rights
	} else if c.compose.project, err = c.compose.load(ctx, opts); err != nil {
		return nil, err
	}
	warnings, err := c.translateProject(nil)
	if err != nil {
		return nil, err
	}
	m := c.compose.model
	for _, svc := range m.Config.Services {
		for i, pkg := range svc.Packages {
			if !pkg.Remote() && m.Builds[pkg.Location] == nil { // use absolute paths, because some packages are outside the project
				svc.Packages[i].Location = cmp.Or(m.Outside[pkg.Location], filepath.Join(c.compose.project.Dir, pkg.Location))
			}
		}
	}
	return &client.Model{Source: m.Source, Config: m.Config, Warnings: warnings, Skip: m.Skips, KeepImages: m.KeepImages, KeepPackages: m.KeptPackages}, source.AddInventories(ctx, load.Inventories, m.Source)
}

// translateProject generates the Compose project's model, and prints the warnings not yet shown. With --json it returns them instead.
func (c *console) translateProject(images map[string]image.Config) (warnings []string, err error) {
	m, yaml := c.compose.project.Translate(images), c.compose.project.Source
	if m.Diagnostics.HasErrors() {
		return nil, c.modelError(&client.ModelError{Diagnostics: m.Failures(), Source: yaml})
	}
	shown := cmp.Or(c.compose.model, &compose.Model{}).Diagnostics
	repeated := 0
	for _, d := range m.Diagnostics {
		switch one := (config.Diagnostics{d}); {
		case slices.ContainsFunc(shown, func(old config.Diagnostic) bool { return old.Subject == d.Subject && old.Summary == d.Summary }):
		case c.json:
			warnings = append(warnings, one.Error()+". "+d.Hint)
		case c.compose.omitsRepeatedWarnings && m.WasShown(d):
			repeated++
		default:
			fmt.Fprintln(c.err, one.Text(yaml, c.width, c.colorErr))
		}
	}
	if repeated > 0 && c.compose.model == nil {
		c.note("the Compose files still have " + count(repeated, "warning") + " that the last deployment already showed. To see the warnings again: isonomia config check")
	}
	c.compose.model = m
	return warnings, nil
}

// uploadComposeImages uploads the images, and then translates the project again, because only the images reveal which services have volumes.
func (op *operation) uploadComposeImages(ctx context.Context, m *client.Model) error {
	images := map[string]image.Config{}
	m.Inspect = func(service string, c image.Config) { images[service] = c }
	if err := op.upload(ctx, m); err != nil {
		return err
	}
	warnings, err := op.translateProject(images)
	maps.Copy(op.req.Files, op.compose.model.Source.Files)
	op.req.Labels, op.req.Language = op.compose.model.Source.Labels, string(state.LanguageCompose)
	op.req.Translation = &op.compose.model.Translation
	op.notes, op.secrets = append(op.notes, warnings...), op.compose.model.Secrets
	if err == nil {
		op.addProjectToRequest()
	}
	return err
}

func newConfigConvertCommand(c *console) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "convert [DIR]",
		Short: "Print the HCL model that a Compose file is translated into",
		Long: "Print the HCL model that isonomia deploy generates from the Compose project in DIR (default: the current directory). An HCL\n" +
			"model is Isonomia's own format for describing services.\n\n" +
			"Passwords from env files appear as references to secrets, without their values. The command does not contact a node or a\n" +
			"registry, and builds no image.",
		Example: "  isonomia config convert compose.yaml\n  isonomia config convert -f compose.yaml -f production.yaml > services.hcl",
		Args:    oneOrNone,
		RunE: func(cmd *cobra.Command, args []string) error {
			opts, ok := c.compose.loadOptions(directory(args))
			if !ok && compose.FileIn(opts.Dir) == "" { // accept a directory that also has an HCL file, which the shell's redirection may just have created
				return source.Invalid(opts.Dir, "there is no Compose file in %q", opts.Dir)
			}
			loaded, err := c.loadCompose(cmd.Context(), opts, client.LoadOptions{})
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
