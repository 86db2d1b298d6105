package cli

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func newConfigShowCommand(c *console) *cobra.Command {
	var system string
	var generation uint64
	cmd := &cobra.Command{
		Use:   "show [FILE]",
		Short: "Print the model that is deployed",
		Long: "Print the files of the newest deployment that has succeeded, with the values of its variables, or only FILE. Secrets appear\n" +
			"by name. For a Compose project, this is the model that it was translated to.",
		Example:           "  isonomia config show\n  isonomia config show services.hcl | diff - services.hcl\n  isonomia config show --generation 12",
		Args:              oneOrNone,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			m, err := client.Model(cmd.Context(), system, generation)
			if err != nil {
				return err
			}
			if len(args) > 0 {
				text, ok := m.Files[args[0]]
				if !ok {
					return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("the model has no file %q", args[0]), Hint: "it has " + strings.Join(state.SortedKeys(m.Files), ", ")}
				}
				m.Files = map[string][]byte{args[0]: text}
			}
			switch {
			case c.json:
				return c.printJSON(m)
			case len(args) > 0:
				_, err = c.out.Write(m.Files[args[0]])
			default:
				_, err = io.WriteString(c.out, renderModel(m))
			}
			return err
		}),
	}
	systemFlag(cmd, &system)
	cmd.Flags().Uint64Var(&generation, "generation", 0, "the model of the generation with this `NUMBER` in the history")
	return cmd
}

func renderModel(m api.Model) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# System %s, generation %d, deployed by %s at %s.\n", m.System, m.Generation, oneLine(m.By), m.At.Local().Format(time.DateTime))
	for _, service := range state.SortedKeys(m.Scaled) {
		fmt.Fprintf(&b, "# %s was scaled to %d.\n", service, m.Scaled[service])
	}
	for _, service := range m.Undeployed {
		fmt.Fprintf(&b, "# %s was undeployed.\n", service)
	}
	for _, name := range state.SortedKeys(m.Files) {
		fmt.Fprintf(&b, "\n# --- %s\n%s\n", oneLine(name), bytes.TrimRight(m.Files[name], "\n"))
	}
	return b.String()
}
