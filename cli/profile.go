package cli

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func newProfileCommand(c *console) *cobra.Command {
	var node, output string
	var seconds int
	kinds := api.ProfileKinds()
	cmd := &cobra.Command{
		Use:   "profile " + strings.Join(kinds, "|"),
		Short: "Save a CPU or memory profile of an agent, for go tool pprof",
		Long: "Save a Go profile that shows where the agent (the Isonomia process on a node) spends its CPU time or memory. Only admins may\n" +
			"run this command.",
		Example:   "  isonomia profile cpu --on n2 --seconds 30\n  isonomia profile heap -o heap.pprof && go tool pprof -top heap.pprof",
		Args:      between(1, 1),
		ValidArgs: kinds,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			kind := args[0]
			if !slices.Contains(kinds, kind) {
				return usagef("the kinds are "+strings.Join(kinds, ", "), "there is no profile of kind %q", kind)
			}
			file := cmp.Or(output, kind+".pprof")
			var refused error
			err := writeOutput(file, 0o600, func(f *os.File) error { // open the file first, so that a bad path fails before the profile is collected
				var profile []byte
				if profile, refused = client.Profile(cmd.Context(), node, kind, seconds); refused != nil {
					return refused
				}
				_, err := f.Write(profile)
				return err
			})
			if err != nil {
				return cmp.Or(refused, err)
			}
			return c.printJSONOrText(map[string]string{"file": file}, fmt.Sprintf("Saved the profile. To read it: go tool pprof -top %s\n", file))
		}),
	}
	cmd.Flags().StringVar(&node, "on", "", "`NAME` of the node to profile (default: the node that answers this command)")
	cmd.Flags().IntVar(&seconds, "seconds", api.DefaultProfileSeconds, "number of seconds for which a cpu profile collects samples")
	cmd.Flags().StringVarP(&output, "output", "o", "", "`FILE` to write (default: KIND.pprof)")
	_ = cmd.RegisterFlagCompletionFunc("on", completeNodes(c))
	return cmd
}
