package cli

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message"
)

// recordFlagsForHints records the command's system and context, so that the commands suggested in hints get the same --system and --context.
func (c *console) recordFlagsForHints(cmd *cobra.Command) {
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

// prepare returns a text as people see it: with the Compose file's names, and with --system and --context in the commands that it suggests.
func (c *console) prepare(text string) string {
	return c.withContextFlag(message.Reader{System: c.system, Labels: c.labels}.Prepare(text))
}

// withContextFlag adds the user's --context to each command that a text suggests. Without it, a pasted command would go to another cluster.
// It is all that a screen of the node's texts needs, because the node has prepared those.
func (c *console) withContextFlag(text string) string {
	if len(c.commands) == 0 {
		return text
	}
	suggested := regexp.MustCompile(`\bisonomia (` + strings.Join(c.commands, "|") + `)\b`)
	return suggested.ReplaceAllString(text, "isonomia --context "+c.context+" $1")
}

// prepareError returns an error as the terminal and --json show it.
func (c *console) prepareError(e *api.Error) *api.Error {
	given := *e
	if model := c.compose.model; model != nil {
		given.Problems = nil
		for _, d := range e.Problems {
			given.Problems = append(given.Problems, model.Relocate(d))
		}
	}
	out := message.PrepareError(&given, c.prepare, message.Style{Width: c.width, Color: c.colorErr && !c.json})
	if e.Code == api.CodeUsage { // a usage error quotes the command as it was typed
		out.Message = e.Message
	}
	out.Where = c.labels.Name(out.Where)
	return out
}
