package cli

import (
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// A test adds this file to package cli of a source tree. The program then prints its commands and flags, one promise a line.
// The file imports no package of the tree, because their paths differ between releases.
func init() {
	printSurface("isonomia", newRootCommand(newConsole(os.Stdin, io.Discard, io.Discard, func(string) string { return "" })))
	os.Exit(0)
}

func printSurface(path string, cmd *cobra.Command) {
	for args := []string{}; len(args) < 4; args = append(args, "x") {
		if cmd.ValidateArgs(args) == nil {
			fmt.Printf("%s with %d arguments\n", path, len(args))
		}
	}
	flag := func(f *pflag.Flag) {
		fmt.Printf("%s --%s: %s, default %q, alone %q\n", path, f.Name, f.Value.Type(), f.DefValue, f.NoOptDefVal)
		if f.Shorthand != "" {
			fmt.Printf("%s -%s for --%s\n", path, f.Shorthand, f.Name)
		}
	}
	cmd.LocalFlags().VisitAll(flag)
	cmd.InheritedFlags().VisitAll(flag)
	for _, sub := range cmd.Commands() {
		for _, name := range append([]string{sub.Name()}, sub.Aliases...) {
			printSurface(path+" "+name, sub)
		}
	}
}
