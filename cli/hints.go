package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/text/hint"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// noteSystem remembers the --system of the command that is about to run, if that names the one system that it works on.
func (c *console) noteSystem(cmd *cobra.Command, _ []string) {
	if flag := cmd.Flags().Lookup("system"); flag != nil && flag.Value.Type() == "string" {
		c.system = flag.Value.String()
		if c.system == api.DefaultSystem && !flag.Changed {
			c.system = ""
		}
	}
}

// hinted adds --system to the commands that a text suggests, and makes its positions those of a Compose file.
func (c *console) hinted(text string) string {
	return hint.ForSystem(c.system, c.compose.relocate(text))
}

// hintedError returns a copy of e whose commands have their --system.
func (c *console) hintedError(e *api.Error) *api.Error {
	out := *e
	out.Where, out.Hint, out.Diagnostics = c.compose.relocate(e.Where), c.hinted(e.Hint), nil
	if e.Code != api.CodeUsage { // such a message names the command that was typed
		out.Message = c.hinted(e.Message)
	}
	const label = "\n  hint: " // the lines before it quote the model
	for _, d := range e.Diagnostics {
		if quote, advice, _ := strings.Cut(d, label); strings.Contains(advice, "isonomia") {
			d = quote + label + c.hinted(oneLine(advice)) + "\n" // a folded command could not be pasted
		}
		out.Diagnostics = append(out.Diagnostics, c.compose.relocate(d))
	}
	return &out
}
