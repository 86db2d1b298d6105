package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// As in Docker, exec and run pass the flags after the user's command to that command. Release da9688d parsed them as isonomia's own, so long flags
// keep that meaning in any command line which that release accepted. Short flags mostly do not, because they too often belong to the user's command,
// as in mysqldump -uroot.

// Cobra annotations: the first marks the commands exec and run, and the second marks their flags that count only before the user's command.
const (
	annotationTakesCommand      = "takes-command"
	annotationOnlyBeforeCommand = "only-before-command"
)

const (
	endOfFlags = "--"
	helpFlag   = "help"
)

// flagsKeptAfterUserCommand decide where and whether a command runs, so isonomia takes them as its own even after the user's command.
var flagsKeptAfterUserCommand = []string{"system", "context", "node", "index", "dry-run"}

// insertDashesBeforeCommand inserts -- before the user's command in exec and run. note tells the user if isonomia still consumes a later argument.
func insertDashesBeforeCommand(root *cobra.Command, args []string) (separated []string, note string) {
	cmd, _, err := root.Find(args)
	if err != nil || cmd.Annotations[annotationTakesCommand] == "" {
		return args, ""
	}
	cmd.InitDefaultHelpFlag()
	start := userCommandIndex(cmd.Flags(), args)
	if start < 0 {
		return args, ""
	}
	_, _, wasAccepted := extractFlags(cmd.Flags(), args[start:], func(f *pflag.Flag, words []string) bool {
		return f.Annotations[annotationOnlyBeforeCommand] == nil && (f.Name != helpFlag || isLongFlag(words[0]))
	})
	isOurs := func(f *pflag.Flag, _ []string) bool { return slices.Contains(flagsKeptAfterUserCommand, f.Name) }
	if wasAccepted {
		isOurs = func(_ *pflag.Flag, words []string) bool {
			return isLongFlag(words[0]) || len(words[0]) == len("-u") && areAllFlags(cmd.Flags(), words)
		}
	}
	ours, command, allOurs := extractFlags(cmd.Flags(), args[start:], isOurs)
	separated = args
	if !allOurs {
		separated = slices.Concat(args[:start], ours, []string{endOfFlags}, command)
	}
	switch {
	case len(ours) > 0:
		taken, _ := parseLeadingFlags(cmd.Flags(), ours)
		note = fmt.Sprintf("a flag after %s is treated as isonomia's own --%s. To pass the flag to %[1]s, write -- before %[1]s", args[start], taken[0].Name)
	case allOurs && slices.Contains(args[start:], endOfFlags):
		note = fmt.Sprintf("%s does not get the -- that follows it, because isonomia reads that -- as the end of its own flags. To pass the -- to %[1]s, write another -- before %[1]s", args[start])
	}
	return separated, note
}

// userCommandIndex returns the index of the argument after the subcommand and the service, or -1 if -- or an unknown flag comes first.
func userCommandIndex(known *pflag.FlagSet, args []string) int {
	const wordsBefore = 2
	for i, words := 0, 0; i < len(args); {
		flags, length := parseLeadingFlags(known, args[i:])
		switch {
		case len(flags) > 0:
		case isFlag(args[i]):
			return -1
		case words == wordsBefore:
			return i
		default:
			words++
		}
		i += length
	}
	return -1
}

// extractFlags removes from args the flags, with their values, for which chosen returns true. all is false if any other flag remains before --.
// chosen receives the arguments from the flag onwards.
func extractFlags(known *pflag.FlagSet, args []string, chosen func(f *pflag.Flag, words []string) bool) (taken, rest []string, all bool) {
	all = true
	for len(args) > 0 && args[0] != endOfFlags {
		flags, length := parseLeadingFlags(known, args)
		if len(flags) > 0 && !slices.ContainsFunc(flags, func(f *pflag.Flag) bool { return !chosen(f, args) }) {
			taken = append(taken, args[:length]...)
			args = args[length:]
			continue
		}
		all = all && !isFlag(args[0])
		rest = append(rest, args[0])
		args = args[1:]
	}
	return taken, append(rest, args...), all
}

func isFlag(word string) bool { return len(word) > 1 && word[0] == '-' }

func isLongFlag(word string) bool { return strings.HasPrefix(word, "--") }

func areAllFlags(known *pflag.FlagSet, args []string) bool {
	_, rest, _ := extractFlags(known, args, func(*pflag.Flag, []string) bool { return true })
	return len(rest) == 0
}

// parseLeadingFlags returns the flags in args[0], and how many arguments they consume. It returns no flags if pflag would reject args[0].
func parseLeadingFlags(known *pflag.FlagSet, args []string) (flags []*pflag.Flag, length int) {
	if !isFlag(args[0]) {
		return nil, 1
	}
	for length := 1; length <= min(2, len(args)); length++ {
		scratch := pflag.NewFlagSet("", pflag.ContinueOnError)
		scratch.Usage = func() {} // otherwise pflag prints the usage when it sees --help
		scratch.AddFlagSet(known)
		flags = nil
		collect := func(f *pflag.Flag, _ string) error {
			flags = append(flags, f)
			return nil
		}
		if scratch.ParseAll(args[:length], collect) == nil {
			return flags, length
		}
	}
	return nil, 1
}
