package cli

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/isonomia-mesh/isonomia/cli/scaffold"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
	"github.com/isonomia-mesh/isonomia/node/client/source"
)

// This file has the code shared by the commands that imitate docker compose: up, down, ps, pull and images.

// annotationDockerStyleCommand is the cobra annotation that marks the commands which imitate docker compose.
const annotationDockerStyleCommand = "docker-verb"

// addDockerFlags adds docker compose's flags for selecting a project: -f, -p, --env-file and --profile.
func (c *console) addDockerFlags(cmd *cobra.Command) {
	cmd.Annotations = map[string]string{annotationDockerStyleCommand: "true"}
	c.addProjectFlags(cmd)
	cmd.Flags().StringVarP(&c.compose.projectName, "project-name", "p", "", "`NAME` of the project; the same as --system")
	_ = cmd.RegisterFlagCompletionFunc("project-name", cobra.NoFileCompletions)
}

// addIgnoredFlags adds hidden Docker flags that have no effect, because they request the default behaviour or only change the output.
func addIgnoredFlags(cmd *cobra.Command, names ...string) {
	for _, name := range names {
		cmd.Flags().Bool(name, false, "has no effect")
		_ = cmd.Flags().MarkHidden(name)
	}
}

// takeProjectFlags parses docker compose's project flags before the subcommand, as in "isonomia -f production.yaml exec web ls", and returns the
// remaining arguments. A subcommand that defines these flags itself gets them unchanged.
func (c *console) takeProjectFlags(root *cobra.Command, args []string) []string {
	var opts compose.Options
	var name string
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.StringArrayVarP(&opts.Files, "file", "f", nil, "")
	flags.StringArrayVar(&opts.EnvFiles, "env-file", nil, "")
	flags.StringSliceVar(&opts.Profiles, "profile", nil, "")
	flags.StringVarP(&name, "project-name", "p", "", "")
	var taken, rest []string
	for len(args) > 0 && isFlag(args[0]) {
		own, length := parseLeadingFlags(flags, args)
		if len(own) > 0 {
			taken = append(taken, args[:length]...)
		} else {
			_, length = parseLeadingFlags(root.PersistentFlags(), args)
			rest = append(rest, args[:length]...)
		}
		args = args[length:]
	}
	remaining := slices.Concat(rest, args)
	cmd, _, err := root.Find(remaining)
	if err != nil || flags.Parse(taken) != nil || cmd.Flags().Lookup("system") == nil || name == "" && cmd.Flags().Lookup("env-file") != nil {
		return slices.Concat(taken, remaining)
	}
	c.compose.flags, c.compose.projectName = opts, name
	return remaining
}

// systemOfComposeProject returns the system of the Compose file on the command line, or "". Docker-style commands also default to the project in the
// current directory; as in Docker, they do so in scripts too.
func (c *console) systemOfComposeProject(cmd *cobra.Command, args []string) string {
	opts, isProject := c.compose.loadOptions(c.projectDir())
	isAboutAll := len(args) == 0 && slices.Contains([]string{stopKind, startKind, restartKind}, cmd.Name())
	if !isProject || len(opts.Files) == 0 && cmd.Annotations[annotationDockerStyleCommand] == "" && !isAboutAll || takesSystemFromModel(cmd, args) {
		return ""
	}
	name, _ := compose.SystemOf(opts)
	return name
}

func (c *console) projectDir() string { return cmp.Or(c.compose.parentDir, c.dir, ".") }

// findParentProject searches the parent directories for a Compose file, as Docker does, unless the flags or the current directory select a project.
func (c *console) findParentProject() {
	here := c.projectDir()
	if _, isProject := c.compose.loadOptions(here); isProject || source.CheckNoModel(here) != nil {
		return
	}
	for dir, _ := filepath.Abs(here); dir != filepath.Dir(dir); {
		if dir = filepath.Dir(dir); compose.FileIn(dir) != "" {
			c.compose.parentDir = dir
			c.note("using the project in " + dir)
			return
		}
	}
}

// lacksLocalProject reports whether the command names a system, and the current directory has nothing to deploy as that system.
func (c *console) lacksLocalProject(cmd *cobra.Command) bool {
	_, isProject := c.compose.loadOptions(c.projectDir())
	_, hasDockerfile := scaffold.ExposedPort(os.DirFS("."))
	return cmd.Flags().Changed("system") && !isProject && !hasDockerfile && source.CheckNoModel(".") == nil
}

// runsContainerOrProcess reports whether an instance runs a container or process, rather than being a volume, package or replicated disk.
func runsContainerOrProcess(in api.Instance) bool {
	return in.Container != types.Volume && in.Container != types.Package && in.Container != types.Mirror
}

type outputFormat string

const (
	tableFormat outputFormat = "table"
	jsonFormat  outputFormat = "json"
)

func addFormatFlag(cmd *cobra.Command, format *outputFormat) {
	cmd.Flags().StringVar((*string)(format), "format", string(tableFormat), "`FORMAT` of the output: table, or json with Docker's names for the keys")
	_ = cmd.RegisterFlagCompletionFunc("format", cobra.FixedCompletions([]string{"table", "json"}, cobra.ShellCompDirectiveNoFileComp))
}

func (f outputFormat) check() error {
	if f == tableFormat || f == jsonFormat {
		return nil
	}
	hint := "write table or json"
	if strings.Contains(string(f), "{{") {
		hint = "templates are not supported: use --format json, and filter the output with jq"
	}
	return usagef(hint, "--format cannot be %q", f)
}

// addStopTimeoutFlag accepts Docker's -t, which scripts often pass, and prints a note that it has no effect.
func (c *console) addStopTimeoutFlag(cmd *cobra.Command) {
	const name = "stop-timeout"
	cmd.Flags().UintP(name, "t", 0, "has no effect")
	_ = cmd.Flags().MarkHidden(name)
	cmd.PreRun = func(cmd *cobra.Command, _ []string) {
		if cmd.Flags().Changed(name) {
			c.note("-t has no effect: each service is given its own stop_grace_period to exit")
		}
	}
}
