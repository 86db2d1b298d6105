package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// In exec and run, the flags after a command are that command's, as with Docker. Release da9688d took them as its own, so its
// long flags keep their meaning in a line that it accepted. Short flags are too often the command's own, as in mysqldump -uroot.

// The annotations of such a command, and of its flags that are newer than that release.
const (
	takesCommand      = "takes-command"
	onlyBeforeCommand = "only-before-command"
)

const (
	endOfFlags = "--"
	helpFlag   = "help"
)

// guardingFlags say where and whether a command runs. They are ours in any line.
var guardingFlags = []string{"system", "context", "node", "index", "dry-run"}

// separateCommand returns a command line with -- before the command, and a note if a word after it has stayed ours.
func separateCommand(root *cobra.Command, args []string) (separated []string, note string) {
	cmd, _, err := root.Find(args)
	if err != nil || cmd.Annotations[takesCommand] == "" {
		return args, ""
	}
	cmd.InitDefaultHelpFlag()
	start := commandStart(cmd.Flags(), args)
	if start < 0 {
		return args, ""
	}
	_, _, wasAccepted := takeFlags(cmd.Flags(), args[start:], func(f *pflag.Flag, words []string) bool {
		return f.Annotations[onlyBeforeCommand] == nil && (f.Name != helpFlag || isLongFlag(words[0]))
	})
	isOurs := func(f *pflag.Flag, _ []string) bool { return slices.Contains(guardingFlags, f.Name) }
	if wasAccepted {
		isOurs = func(_ *pflag.Flag, words []string) bool {
			return isLongFlag(words[0]) || len(words[0]) == len("-u") && areAllFlags(cmd.Flags(), words)
		}
	}
	ours, command, allOurs := takeFlags(cmd.Flags(), args[start:], isOurs)
	separated = args
	if !allOurs {
		separated = slices.Concat(args[:start], ours, []string{endOfFlags}, command)
	}
	switch {
	case len(ours) > 0:
		taken, _ := flagsAt(cmd.Flags(), ours)
		note = fmt.Sprintf("a flag after %s is treated as isonomia's own --%s. To pass the flag to %[1]s, write -- before %[1]s", args[start], taken[0].Name)
	case allOurs && slices.Contains(args[start:], endOfFlags):
		note = fmt.Sprintf("%s does not get the -- that follows it, because isonomia reads that -- as the end of its own flags. To pass the -- to %[1]s, write another -- before %[1]s", args[start])
	}
	return separated, note
}

// commandStart returns the index of the word after our command and the service; -1 if -- or a wrong flag comes first.
func commandStart(known *pflag.FlagSet, args []string) int {
	const wordsBefore = 2
	for i, words := 0, 0; i < len(args); {
		flags, length := flagsAt(known, args[i:])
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

// takeFlags takes the chosen flags out of args, with their values. all is false if another flag is left before --.
// chosen gets the words from the flag to the end of the line.
func takeFlags(known *pflag.FlagSet, args []string, chosen func(f *pflag.Flag, words []string) bool) (taken, rest []string, all bool) {
	all = true
	for len(args) > 0 && args[0] != endOfFlags {
		flags, length := flagsAt(known, args)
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

// areAllFlags reports whether args has only known flags and their values.
func areAllFlags(known *pflag.FlagSet, args []string) bool {
	_, rest, _ := takeFlags(known, args, func(*pflag.Flag, []string) bool { return true })
	return len(rest) == 0
}

// flagsAt returns the flags in the first of args, and how many words they take. It returns none if pflag would refuse the word.
func flagsAt(known *pflag.FlagSet, args []string) (flags []*pflag.Flag, length int) {
	if !isFlag(args[0]) {
		return nil, 1
	}
	for length := 1; length <= min(2, len(args)); length++ {
		scratch := pflag.NewFlagSet("", pflag.ContinueOnError)
		scratch.Usage = func() {} // pflag would print the flags when it meets --help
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
