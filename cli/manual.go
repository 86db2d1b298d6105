package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/isonomia-mesh/isonomia/node/locate"
)

// newManualCommand generates man pages without cobra/doc, which would link a Markdown parser whose init would run in every isonomia process.
func newManualCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "man-pages DIR",
		Short:   "Write a man page for each command",
		Example: "  isonomia man-pages /usr/local/share/man/man1",
		Hidden:  true,
		Args:    exactlyOne,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return err
			}
			return writeManPages(args[0], cmd.Root())
		},
	}
}

func writeManPages(dir string, cmd *cobra.Command) error {
	for _, sub := range documentedSubcommands(cmd) {
		if err := writeManPages(dir, sub); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(dir, manPageName(cmd)+".1"), []byte(manPage(cmd)), 0o644)
}

func documentedSubcommands(parent *cobra.Command) []*cobra.Command {
	return slices.DeleteFunc(slices.Clone(parent.Commands()), func(sub *cobra.Command) bool { return !sub.IsAvailableCommand() })
}

func manPageName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

func manPage(cmd *cobra.Command) string {
	var page, description, commands strings.Builder
	section := func(title, body string) {
		if body != "" {
			fmt.Fprintf(&page, ".SH %s\n%s", title, body)
		}
	}
	fmt.Fprintf(&page, ".TH %s 1 \"\" Isonomia \"Isonomia Manual\"\n.nh\n.ad l\n", strings.ToUpper(manPageName(cmd)))
	section("NAME", manPageName(cmd)+` \- `+escapeRoff(cmd.Short))
	synopsis := cmd.UseLine()
	if !cmd.HasParent() {
		synopsis = cmd.Name() + " COMMAND [flags]"
	}
	section("SYNOPSIS", escapeRoff(synopsis))
	for paragraph := range strings.SplitSeq(cmd.Long, "\n\n") {
		description.WriteString(".PP\n" + escapeRoff(oneLine(paragraph)))
	}
	section("DESCRIPTION", strings.TrimPrefix(description.String(), ".PP\n"))
	for _, sub := range documentedSubcommands(cmd) {
		fmt.Fprintf(&commands, ".TP\n.BR %s (1)\n%s", strings.TrimSpace(escapeRoff(manPageName(sub))), escapeRoff(sub.Short))
	}
	section("COMMANDS", commands.String())
	section("OPTIONS", manOptions(cmd.LocalFlags())+manOptions(cmd.InheritedFlags()))
	if cmd.Example != "" {
		section("EXAMPLES", ".nf\n"+escapeRoff(cmd.Example)+".fi\n")
	}
	if cmd.HasParent() {
		section("SEE ALSO", ".BR "+manPageName(cmd.Parent())+" (1)\n")
	}
	return page.String()
}

func manOptions(flags *pflag.FlagSet) (text string) {
	flags.VisitAll(func(flag *pflag.Flag) {
		if flag.Hidden {
			return
		}
		value, usage := pflag.UnquoteUsage(flag)
		name := strings.TrimSpace("--" + flag.Name + " " + value)
		if flag.Shorthand != "" {
			name = "-" + flag.Shorthand + ", " + name
		}
		switch flag.DefValue {
		case "", "0", "0s", "false", "[]":
		case locate.DataDir(): // this default depends on the user who generates the page
			usage += " (default " + locate.SystemDataDir + " for root, else ~/.local/state/isonomia)"
		default:
			usage += " (default " + flag.DefValue + ")"
		}
		text += ".TP\n.B " + escapeRoff(name) + escapeRoff(usage)
	})
	return text
}

// escapeRoff escapes text so that man shows it literally, and commands can be copied from the page.
func escapeRoff(text string) string {
	var out strings.Builder
	escapes := strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "~", `\(ti`, "^", `\(ha`, `"`, `\(dq`)
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, ".") {
			out.WriteString(`\&`)
		}
		out.WriteString(escapes.Replace(strings.TrimSuffix(line, "\n")) + "\n")
	}
	return out.String()
}
