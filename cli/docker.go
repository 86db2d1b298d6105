package cli

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/scaffold"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
	"github.com/isonomia-mesh/isonomia/node/client/source"
)

// This file has the code shared by the commands that imitate docker compose. composeCommands lists them.

// annotationDockerStyleCommand is the cobra annotation that marks the commands which imitate docker compose.
const annotationDockerStyleCommand = "docker-verb"

// addDockerFlags lists -f, -p, --env-file and --profile in a command's help. The other commands of docker compose take them without listing them.
func (c *console) addDockerFlags(cmd *cobra.Command) {
	c.addProjectFlags(cmd)
	cmd.Flags().StringVarP(&c.compose.projectName, "project-name", "p", "", "`NAME` of the project; the same as --system")
	_ = cmd.RegisterFlagCompletionFunc("project-name", cobra.NoFileCompletions)
}

// systemOfComposeProject returns the system of the Compose file on the command line, or "". Docker-style commands also default to the project in the
// current directory; as in Docker, they do so in scripts too.
func (c *console) systemOfComposeProject(cmd *cobra.Command, args []string) string {
	opts, isProject := c.compose.loadOptions(c.projectDir())
	if !isProject || len(opts.Files) == 0 && opts.ProjectDir == "" && cmd.Annotations[annotationDockerStyleCommand] == "" || takesSystemFromModel(cmd, args) {
		return ""
	}
	return compose.SystemName(c.localNames().Project)
}

// localNames returns the names in the Compose files that the flags or the current directory select. Without files, it has only the name from -p.
func (c *console) localNames() compose.Names {
	if c.compose.names == nil {
		c.compose.names = &compose.Names{Project: c.compose.projectName}
		if opts, isProject := c.compose.loadOptions(c.projectDir()); isProject {
			*c.compose.names, _ = compose.NamesOf(opts)
		}
	}
	return *c.compose.names
}

// isLocalProjectOf reports whether the command line means that the local Compose files are those of a system, as opposed to another project that it
// names. last is the system's last deployment, or nil if that is not known.
func (c *console) isLocalProjectOf(system string, last *compose.Deployed) bool {
	opts, isProject := c.compose.loadOptions(c.projectDir())
	if !isProject {
		return false
	}
	own := compose.SystemName(c.localNames().Project)
	return len(opts.Files) > 0 || own == system || systemCalled(c.getenv("ISONOMIA_SYSTEM")) == system || last != nil && last.IsCalled(own)
}

// namesOfSystem returns localNames if they are those of the system, and otherwise only the system's name.
func (c *console) namesOfSystem(system string) compose.Names {
	names := c.localNames()
	if names.Project != "" && compose.SystemName(names.Project) == system {
		return names
	}
	if names.Project = system; systemCalled(c.getenv("ISONOMIA_SYSTEM")) == system {
		names.Project = c.getenv("ISONOMIA_SYSTEM")
	}
	if !c.isLocalProjectOf(system, nil) {
		names.Services = nil
	}
	return names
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
