package cli

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/text/hint"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// noteTarget remembers what hints need to lead to the target of the command that is about to run.
func (c *console) noteTarget(cmd *cobra.Command) {
	if c.context != "" {
		c.commands = slices.DeleteFunc(commandNames(cmd.Root()), func(name string) bool { return name == "context" || name == "agent" })
	}
	if flag := cmd.Flags().Lookup("system"); flag != nil && flag.Value.Type() == "string" {
		c.system = flag.Value.String()
		if c.system == api.DefaultSystem && !flag.Changed && !c.otherSystemHere {
			c.system = ""
		}
	}
}

// hinted adds --system and --context to the commands that a text suggests, and makes its positions those of a Compose file.
func (c *console) hinted(text string) string {
	return c.inContext(hint.ForSystem(c.system, c.compose.relocate(text)))
}

// inContext adds the command's --context to those that a text suggests. Pasted without it, they would go to another cluster.
func (c *console) inContext(text string) string {
	if len(c.commands) == 0 {
		return text
	}
	suggested := regexp.MustCompile(`\bisonomia (` + strings.Join(c.commands, "|") + `)\b`)
	return suggested.ReplaceAllString(text, "isonomia --context "+c.context+" $1")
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
