package cli

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
	"github.com/isonomia-mesh/isonomia/node/client/pack"
)

// configListing is a flag of config that prints names in place of the project.
type configListing struct {
	flag, what   string
	readsAllEnvs bool // as in Docker, the other listings work although a service's env file is missing
	list         func(*compose.Resolved) []string
}

func configListings() []configListing {
	return []configListing{
		{"services", "the services' names", false, (*compose.Resolved).Services},
		{"volumes", "the volumes' names", false, func(r *compose.Resolved) []string { return r.Spec.VolumeNames() }},
		{"networks", "the networks' names", false, func(r *compose.Resolved) []string { return r.Spec.NetworkNames() }},
		{"models", "the names of the AI models", false, func(r *compose.Resolved) (names []string) {
			for _, key := range r.Spec.ModelNames() {
				names = append(names, r.Spec.Models[key].Model)
			}
			return names
		}},
		{"profiles", "the profiles' names", true, func(r *compose.Resolved) []string {
			return slices.Sorted(slices.Values(r.Spec.AllServices().GetProfiles()))
		}},
		{"images", "the images' names", true, (*compose.Resolved).Images},
		{"environment", "the variables that are available to the Compose files", true, func(r *compose.Resolved) []string {
			return slices.Sorted(slices.Values(r.Spec.Environment.Values()))
		}},
	}
}

// configCommand is isonomia config without a subcommand.
type configCommand struct {
	*console
	skip                        compose.Skipped
	format, output, hash        string
	quiet, variables, pin, lock bool
	insecure                    []string
}

func newConfigCommand(c *console) *cobra.Command {
	o := &configCommand{console: c}
	cmd := &cobra.Command{
		Use:   "config [SERVICE...]",
		Short: "Print or check a Compose project or HCL model",
		Long: "Print the Compose project in the current directory as one file, as docker compose config does: merged, and with its\n" +
			"variables and env files filled in. The output contains the project's passwords. The command needs no cluster.\n\n" +
			"--quiet checks only that the project is valid for Docker Compose. isonomia config check also reports what cannot be deployed.",
		Example: "  isonomia config\n  isonomia config --services\n  isonomia config check\n  isonomia config show --system shop",
		Args:    cobra.ArbitraryArgs,
		RunE:    o.run,
	}
	cmd.AddCommand(newConfigCheckCommand(c), withFileArguments(newConfigConvertCommand(c)), newConfigFormatCommand(c), newConfigShowCommand(c))
	c.addDockerFlags(cmd)
	insecureFlag(cmd, &o.insecure)
	flags := cmd.Flags()
	flags.Lookup("project-name").Usage = "`NAME` of the project"
	for _, listing := range configListings() {
		flags.Bool(listing.flag, false, "print only "+listing.what)
	}
	flags.BoolVar(&o.variables, "variables", false, "print only the variables that the Compose files use, with their defaults")
	flags.StringVar(&o.hash, "hash", "", "print only a hash of the settings of these `SERVICES`, separated by commas, or * for all")
	flags.BoolVarP(&o.quiet, "quiet", "q", false, "print only errors and warnings")
	flags.StringVar(&o.format, "format", "", "`FORMAT` of the output: yaml or json")
	flags.StringVarP(&o.output, "output", "o", "", "write the project to this `FILE`, which only you can read")
	flags.BoolVar(&o.pin, "resolve-image-digests", false, "ask the registries, and add its digest to each image")
	flags.BoolVar(&o.lock, "lock-image-digests", false, "print only an override file that pins each image to its digest")
	flags.BoolVar(&o.skip.Interpolation, "no-interpolate", false, "do not fill in variables")
	flags.BoolVar(&o.skip.Normalization, "no-normalize", false, "do not add defaults, such as the default network")
	flags.BoolVar(&o.skip.PathResolution, "no-path-resolution", false, "leave paths relative")
	flags.BoolVar(&o.skip.Consistency, "no-consistency", false, "do not check that what services refer to exists")
	flags.BoolVar(&o.skip.EnvFiles, "no-env-resolution", false, "do not read the services' env files")
	_ = cmd.MarkFlagFilename("output")
	_ = cmd.RegisterFlagCompletionFunc("hash", cobra.NoFileCompletions)
	_ = cmd.RegisterFlagCompletionFunc("format", cobra.FixedCompletions([]string{"yaml", "json"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func (o *configCommand) run(cmd *cobra.Command, services []string) error {
	if o.json {
		o.format = string(jsonFormat)
	}
	if !slices.Contains([]string{"", "yaml", string(jsonFormat)}, o.format) && (!o.variables || o.format != string(tableFormat)) {
		return usagef("write yaml or json", "--format cannot be %q", o.format)
	}
	o.findParentProject()
	ctx := cmd.Context()
	o.skip.Pruning = o.compose.allResources
	if len(services) > 0 && nearest(services[0], commandNames(cmd)) != "" && o.localNames().Services[compose.ServiceName(services[0])].Service == "" {
		return unknownCommand(cmd, services[0])
	}
	for _, listing := range configListings() {
		if isBoolFlagSet(cmd, listing.flag) {
			return o.printListing(ctx, listing, services)
		}
	}
	switch {
	case o.hash != "":
		return o.printHashes(ctx)
	case o.variables:
		return o.printVariables(ctx)
	}
	return o.printProject(ctx, services)
}

// resolveProject loads the project of the current directory as Docker Compose would, and prints its warnings.
func (c *console) resolveProject(ctx context.Context, services []string, skip compose.Skipped) (*compose.Resolved, error) {
	opts, isProject := c.compose.loadOptions(c.projectDir())
	if !isProject && compose.FileIn(opts.Dir) == "" {
		return nil, usagef("name one with -f; for an HCL model, see isonomia config --help", "there is no Compose file in this directory or its parents")
	}
	opts.Services = services
	r := compose.Resolve(ctx, opts, skip)
	if r.Diagnostics.HasErrors() {
		return nil, &client.ModelError{Diagnostics: r.Diagnostics, Source: r.Source}
	}
	if len(r.Diagnostics) > 0 {
		fmt.Fprintln(c.err, r.Diagnostics.Text(r.Source, c.width, c.colorErr))
	}
	return r, nil
}

func (o *configCommand) printProject(ctx context.Context, services []string) error {
	pins := o.pin || o.lock
	if o.skip.Interpolation && (pins || len(services) > 0) {
		return usagef("omit --no-interpolate", "without their variables, services can be neither selected nor pinned to digests")
	}
	r, err := o.resolveProject(ctx, services, o.skip)
	if err == nil && pins {
		err = r.PinImages(func(image string) (string, error) { return pack.DigestOfName(ctx, image, o.insecure) })
	}
	if err != nil || o.quiet {
		return err
	}
	if o.lock {
		r.KeepOnlyImages()
	}
	text, err := r.Text(o.format == string(jsonFormat))
	switch {
	case err != nil:
		return err
	case o.output != "":
		return writeOutput(o.output, 0o600, func(f *os.File) error {
			_, err := f.Write(text)
			return err
		})
	}
	_, err = o.out.Write(text)
	return err
}

func (o *configCommand) printListing(ctx context.Context, listing configListing, services []string) error {
	if !listing.readsAllEnvs {
		o.skip.EnvFiles, services = true, nil
	}
	o.skip.Interpolation = o.skip.Interpolation && listing.flag == "services" // the other listings need the values
	r, err := o.resolveProject(ctx, services, o.skip)
	if err != nil {
		return err
	}
	return o.printNames(listing.list(r))
}

func (o *configCommand) printHashes(ctx context.Context) error {
	var services []string
	if o.hash != "*" {
		services = strings.Split(o.hash, ",")
	}
	o.skip.Interpolation = false
	r, err := o.resolveProject(ctx, services, o.skip)
	if err != nil {
		return err
	}
	var lines []string
	for _, name := range r.Spec.ServiceNames() {
		hash, err := r.Hash(name)
		if err != nil {
			return err
		}
		if services == nil || slices.Contains(services, name) {
			lines = append(lines, name+" "+hash)
		}
	}
	return o.printNames(lines)
}

func (o *configCommand) printVariables(ctx context.Context) error {
	o.skip.Interpolation, o.skip.Validation = true, true
	r, err := o.resolveProject(ctx, nil, o.skip)
	if err != nil {
		return err
	}
	variables := r.Variables()
	switch o.format {
	case string(jsonFormat):
		return o.printJSON(variables)
	case "yaml":
		text, err := r.VariablesAsYAML()
		if err == nil {
			_, err = o.out.Write(text)
		}
		return err
	}
	rows := [][]string{{"NAME", "REQUIRED", "DEFAULT VALUE", "ALTERNATE VALUE"}}
	for _, name := range state.SortedKeys(variables) {
		v := variables[name]
		rows = append(rows, []string{name, strconv.FormatBool(v.Required), v.DefaultValue, v.PresenceValue})
	}
	return printWideTable(o.out, rows)
}
