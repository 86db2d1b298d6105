package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/monitor/graph"
)

// systemDescriber is the common part of the graph and document commands: it gets a system's description, and writes the rendered result.
type systemDescriber struct {
	*console
	name, output string
	given        []config.Argument
}

func (d *systemDescriber) addFlags(cmd *cobra.Command) {
	systemFlag(cmd, &d.name)
	valueFlags(cmd, &d.given)
	cmd.Flags().StringVarP(&d.output, "output", "o", "", "`FILE` to write (default: standard output)")
	_ = cmd.MarkFlagFilename("output")
}

func (d *systemDescriber) writesToFile() bool { return d.output != "" && d.output != "-" }

// refuseTerminalOutput returns a usage error if output that people cannot read, such as a PNG file, would go to a terminal.
func (d *systemDescriber) refuseTerminalOutput(example string) error {
	if _, isTerminal := terminal(d.out); isTerminal && !d.writesToFile() && !d.json {
		return usagef("add -o "+example, "the output is meant for a file, but standard output is a terminal")
	}
	return nil
}

// run renders the system's description and writes the result. With --json, standard output gets the description as JSON instead.
func (d *systemDescriber) run(cmd *cobra.Command, args []string, render func(context.Context, api.Graph) (string, error)) error {
	g, err := d.loadSystemGraph(cmd, args)
	if err != nil {
		return err
	}
	if d.json && !d.writesToFile() {
		return d.printJSON(g)
	}
	text, err := render(cmd.Context(), withDirectoryAsTitle(g, args))
	if err != nil {
		return err
	}
	if !d.writesToFile() {
		_, err = io.WriteString(d.out, text)
		return err
	}
	if err := replaceOutput(d.output, []byte(text)); err != nil {
		return err
	}
	if d.json {
		return d.printJSON(g)
	}
	fmt.Fprintf(d.err, "Wrote %s.\n", oneLine(d.output))
	return nil
}

// withDirectoryAsTitle names an unnamed system after its model's directory, which is more informative than "default".
func withDirectoryAsTitle(g api.Graph, args []string) api.Graph {
	if len(args) > 0 && g.System == api.DefaultSystem {
		if dir, err := filepath.Abs(args[0]); err == nil {
			g.System = filepath.Base(dir)
		}
	}
	return g
}

func (d *systemDescriber) loadSystemGraph(cmd *cobra.Command, args []string) (api.Graph, error) {
	forModel := "to use the project or model in this directory: " + cmd.CommandPath() + " ."
	if len(args) > 0 {
		m, err := d.loadModel(cmd.Context(), args[0], client.LoadOptions{Values: d.given})
		if err != nil {
			return api.Graph{}, err
		}
		if !cmd.Flags().Changed("system") {
			d.name = cmp.Or(m.Config.System, d.name)
		}
		labels := message.Reader{Labels: label.Set{Compose: d.compose.model != nil, Services: m.Source.Labels}}
		return graph.Labelled(graph.OfModel(d.name, m.Config), m.Config, labels), nil
	}
	if len(d.given) > 0 {
		return api.Graph{}, usagef(forModel, "--var and --var-file need the directory of a model as an argument")
	}
	g, err := d.fetchDeployedGraph(cmd.Context())
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeUnreachable {
		e.Hint = strings.TrimPrefix(strings.TrimSuffix(e.Hint, ".")+"; "+forModel, "; ")
	}
	return g, err
}

// fetchDeployedGraph gets a deployed system's description from a node. An unknown system is an error if the user may have meant another, so that a
// typo does not overwrite a file with an empty diagram.
func (d *systemDescriber) fetchDeployedGraph(ctx context.Context) (api.Graph, error) {
	node, err := d.client()
	if err != nil {
		return api.Graph{}, err
	}
	g, err := node.Graph(ctx, d.name, true)
	if api.CodeOf(err) == api.CodeNoQuorum {
		g, err = node.Graph(ctx, d.name, false)
		if _, told := node.Stale(); err == nil && !told {
			d.warn("no leader answers; this is the system as this node knows it, which may be out of date")
		}
	}
	if err != nil || g.Generation > 0 {
		return g, err
	}
	status, err := node.Status(ctx, d.name, false)
	if err != nil || len(status.Others) == 0 && d.name == api.DefaultSystem {
		return g, err
	}
	return g, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("nothing is deployed as system %q", d.name),
		Hint: "give the directory of a project or model, or use --system with one of the deployed systems: " + cmp.Or(strings.Join(status.Others, ", "), "there is none")}
}
