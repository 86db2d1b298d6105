package cli

import (
	"context"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

func newConfigShowCommand(c *console) *cobra.Command {
	var system string
	var generation uint64
	cmd := &cobra.Command{
		Use:   "show [FILE]",
		Short: "Print the deployed Compose files or HCL model",
		Long: "Print the files of the newest successful deployment, and the values of its variables. With FILE, print only that file.\n" +
			"Secrets appear by name, without their values.\n\n" +
			"For a Compose project, the command prints the YAML files as you wrote them, even after isonomia down. To see the HCL model\n" +
			"that Isonomia generated from those files, give compose.hcl as FILE.",
		Example: "  isonomia config show\n  isonomia config show --system shop compose.yaml > compose.yaml\n  isonomia config show --generation 12",
		Args:    oneOrNone,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			m, err := readDeployedFiles(cmd.Context(), client, system, generation)
			if err != nil {
				return err
			}
			if len(args) == 0 {
				return c.printJSONOrText(m, renderModel(m))
			}
			if err := m.keepOnlyFile(args[0]); err != nil {
				return err
			}
			return c.printJSONOrText(m, string(m.Files[args[0]]))
		}),
	}
	systemFlag(cmd, &system)
	cmd.Flags().Uint64Var(&generation, "generation", 0, "show the files of an earlier deployment, by its generation `NUMBER` in the history")
	return cmd
}

type deployedFiles struct {
	api.Model
	ComposeFiles map[string]string `json:"compose_files,omitempty"`

	variables string // a description of the Compose project's variables, for printing
}

func readDeployedFiles(ctx context.Context, client *api.Client, system string, generation uint64) (out deployedFiles, err error) {
	out.Model, err = client.Model(ctx, system, generation)
	isDown := api.CodeOf(err) == api.CodeNotFound && generation == 0 // isDown is also true if the system's first deployment has not succeeded
	if !isDown && out.Files[api.ComposeModelFile] == nil {
		return out, err
	}
	deployed, projectErr := client.Project(ctx, api.ProjectRequest{System: system, Generation: out.Generation})
	if api.CodeOf(projectErr) == api.CodeNotFound { // no stored project
		return out, err
	}
	if projectErr != nil {
		return out, projectErr
	}
	if isDown {
		out.Model = api.Model{System: system, Generation: deployed.Generation, At: deployed.At, By: deployed.By,
			Files: map[string][]byte{api.ComposeModelFile: []byte(deployed.Model)}}
	}
	if deployed.Project != nil {
		out.ComposeFiles = deployed.Project.Files
		out.variables = compose.DescribeVariables(deployed.Project)
	}
	return out, nil
}

// keepOnlyFile reduces m to the named model file or Compose file, which it puts in m.Files.
func (m *deployedFiles) keepOnlyFile(name string) error {
	text, ok := m.Files[name]
	if written, isCompose := m.ComposeFiles[path.Clean(name)]; isCompose {
		text, ok = []byte(written), true
	}
	if !ok {
		all := append(state.SortedKeys(m.ComposeFiles), state.SortedKeys(m.Files)...)
		return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("the deployed project or model has no file %q", name), Hint: "its files are " + strings.Join(all, ", ")}
	}
	m.Files = map[string][]byte{name: text}
	m.ComposeFiles = nil
	return nil
}

func renderModel(m deployedFiles) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# System %s, generation %d, deployed by %s at %s.\n", m.System, m.Generation, oneLine(m.By), m.At.Local().Format(time.DateTime))
	for _, service := range state.SortedKeys(m.Scaled) {
		fmt.Fprintf(&b, "# %s was scaled to %d.\n", service, m.Scaled[service])
	}
	for _, service := range m.Undeployed {
		fmt.Fprintf(&b, "# %s was undeployed.\n", service)
	}
	files := m.ComposeFiles
	if len(files) == 0 {
		files = map[string]string{}
		for name, text := range m.Files {
			files[name] = string(text)
		}
	}
	for _, name := range state.SortedKeys(files) {
		fmt.Fprintf(&b, "\n# --- %s\n%s\n", oneLine(name), strings.TrimRight(files[name], "\n"))
	}
	if m.variables != "" {
		fmt.Fprintf(&b, "\n# --- Variables\n%s", indent(m.variables, "# "))
	}
	return b.String()
}
