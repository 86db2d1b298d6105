package cli

import (
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/server"
)

// A test adds this file to package cli of a source tree. The program then prints what it offers, one promise a line.
func init() {
	printSurface("isonomia", newRootCommand(newConsole(os.Stdin, io.Discard, io.Discard, func(string) string { return "" })))
	for needs, routes := range server.New(server.Config{Identity: &mesh.Identity{}}).Routes() {
		for pattern := range routes {
			for right := needs; right <= access.Operate; right++ {
				fmt.Printf("%s for those who may %s\n", pattern, right)
			}
		}
	}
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
