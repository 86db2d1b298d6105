package cli

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/hint"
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

// adaptHintToCommandLine adds --system and --context to the commands that a text suggests, and rewrites model positions to Compose file positions.
func (c *console) adaptHintToCommandLine(text string) string {
	return c.addContextToHintCommands(hint.ForSystem(c.system, c.compose.toComposePositions(text)))
}

// addContextToHintCommands adds the user's --context to each command that a text suggests. Without it, a pasted command would go to another cluster.
func (c *console) addContextToHintCommands(text string) string {
	if len(c.commands) == 0 {
		return text
	}
	suggested := regexp.MustCompile(`\bisonomia (` + strings.Join(c.commands, "|") + `)\b`)
	return suggested.ReplaceAllString(text, "isonomia --context "+c.context+" $1")
}

// adaptErrorHints returns a copy of e in which adaptHintToCommandLine has been applied to the message, the hint and the diagnostics.
func (c *console) adaptErrorHints(e *api.Error) *api.Error {
	out := *e
	out.Where, out.Hint, out.Diagnostics = c.compose.toComposePositions(e.Where), c.adaptHintToCommandLine(e.Hint), nil
	if e.Code != api.CodeUsage { // a usage error quotes the command as it was typed, so leave that unchanged
		out.Message = c.adaptHintToCommandLine(e.Message)
	}
	const label = "\n  hint: " // in a diagnostic, the lines before this label quote the user's file, and must stay unchanged
	for _, d := range e.Diagnostics {
		if quote, advice, _ := strings.Cut(d, label); strings.Contains(advice, "isonomia") {
			if !strings.Contains(advice, "\n    isonomia ") { // a command that has no line of its own may be wrapped, and could not be pasted
				advice = oneLine(advice) + "\n"
			}
			d = quote + label + c.adaptHintToCommandLine(advice)
		}
		out.Diagnostics = append(out.Diagnostics, c.compose.toComposePositions(d))
	}
	return &out
}
