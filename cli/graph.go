package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/diagram"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	formatDot     = "dot"
	formatMermaid = "mermaid"
	formatSVG     = "svg"
	formatPNG     = "png"

	viewByDependency = "dependency"
	viewByMachine    = "machine"
	viewByGroup      = "group"
)

var (
	graphFormats = []string{formatDot, formatMermaid, formatSVG, formatPNG}
	graphViews   = []string{viewByDependency, viewByMachine, viewByGroup}
)

type graphCommand struct {
	systemDescriber
	format, by, group string
}

func newGraphCommand(c *console) *cobra.Command {
	p := &graphCommand{console: c}
	cmd := &cobra.Command{
		Use:   "graph [DIR]",
		Short: "Draw a diagram of services and their dependencies",
		Long: "Draw the services of a Compose project or HCL model. With DIR, the command draws the files in that directory, and needs no\n" +
			"cluster. Without DIR, it draws what is deployed. An arrow points from a service to a service that it depends on.\n\n" +
			"The formats svg and png need Graphviz. --json prints the full description from which the diagram is made.",
		Example: "  isonomia graph ./shop -o shop.svg\n" +
			"  isonomia graph --by machine | dot -Tpdf > machines.pdf\n" +
			"  isonomia graph ./shop --format mermaid --group Data",
		Args:              oneOrNone,
		ValidArgsFunction: completeDirectory,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := p.check(); err != nil {
				return err
			}
			return p.run(cmd, args, p.draw)
		},
	}
	p.addFlags(cmd)
	cmd.Flags().StringVar(&p.format, "format", "", "`FORMAT`: dot, mermaid, svg or png (default: from the extension of the output file, or else dot)")
	cmd.Flags().StringVar(&p.by, "by", viewByDependency, "`VIEW` to draw: dependency, machine or group")
	cmd.Flags().StringVar(&p.group, "group", "", "draw only the services of this `GROUP`, and the services that are connected to them")
	_ = cmd.RegisterFlagCompletionFunc("format", cobra.FixedCompletions(graphFormats, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("by", cobra.FixedCompletions(graphViews, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("group", cobra.NoFileCompletions)
	return cmd
}

// check derives the format from the output file's extension if needed, and rejects invalid combinations of flags.
func (p *graphCommand) check() error {
	byExtension := map[string]string{"": formatDot, ".dot": formatDot, ".gv": formatDot, ".mmd": formatMermaid, ".mermaid": formatMermaid, ".svg": formatSVG, ".png": formatPNG}
	p.format = cmp.Or(p.format, byExtension[strings.ToLower(filepath.Ext(p.output))])
	formats := "--format is one of " + strings.Join(graphFormats, ", ")
	switch {
	case p.format == "":
		return usagef(formats, "the file name %q does not tell the format of the diagram", p.output)
	case !slices.Contains(graphFormats, p.format):
		return usagef(formats, "there is no format %q", p.format)
	case !slices.Contains(graphViews, p.by):
		return usagef("--by is one of "+strings.Join(graphViews, ", "), "there is no view %q", p.by)
	case p.group != "" && p.by != viewByDependency:
		return usagef("use only one of the two flags", "--group cannot be combined with --by %s", p.by)
	case p.format == formatPNG:
		return p.refuseTerminalOutput("graph.png")
	}
	return nil
}

func (p *graphCommand) draw(ctx context.Context, g api.Graph) (string, error) {
	d, err := p.buildDiagram(g)
	if err != nil {
		return "", err
	}
	switch p.format {
	case formatDot:
		return d.Dot(), nil
	case formatMermaid:
		text := d.Mermaid()
		if len(d.Arrows) > diagram.MermaidMaxArrows || len(text) > diagram.MermaidMaxText {
			p.warn("this diagram is larger than Mermaid draws by default; use --by group or --group to make it smaller")
		}
		return text, nil
	}
	return runDot(ctx, d.Dot(), p.format)
}

func (p *graphCommand) buildDiagram(g api.Graph) (diagram.Diagram, error) {
	switch {
	case p.by == viewByMachine:
		return diagram.ByMachine(g), nil
	case p.by == viewByGroup:
		return diagram.ByGroup(g), nil
	case p.group == "":
		return diagram.ByDependency(g), nil
	}
	d := diagram.OfGroup(g, strings.ReplaceAll(p.group, " / ", "/"))
	if len(d.Boxes) > 0 {
		return d, nil
	}
	var groups []string
	for _, s := range g.Services {
		if s.Group != "" {
			groups = append(groups, s.Group)
		}
	}
	slices.Sort(groups)
	return d, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("system %s has no group %q", g.System, p.group),
		Hint: "its groups: " + cmp.Or(strings.Join(slices.Compact(groups), ", "), "none")}
}

func runDot(ctx context.Context, source, format string) (string, error) {
	const without = "--format mermaid and the document command work without Graphviz"
	var said bytes.Buffer
	cmd := exec.CommandContext(ctx, "dot", "-T"+format)
	cmd.Stdin, cmd.Stderr = strings.NewReader(source), &said
	drawn, err := cmd.Output()
	switch {
	case ctx.Err() != nil:
		return "", ctx.Err()
	case errors.Is(err, exec.ErrNotFound):
		return "", &api.Error{Code: api.CodeFailed, Message: "the format " + format + " needs the program dot, which is not in PATH", Hint: "install graphviz; " + without}
	case err != nil:
		return "", &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("run dot: %v: %.500s", err, oneLine(said.String())), Hint: without}
	}
	return string(drawn), nil
}
