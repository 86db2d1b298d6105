package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// sureOfSystem returns a usage error if --system is missing and the command could mean a system other than the default.
// It checks the first of services, or the whole system if services is empty.
func (c *console) sureOfSystem(ctx context.Context, cmd *cobra.Command, client *api.Client, services []string) error {
	if cmd.Flags().Changed("system") {
		return nil
	}
	here, err := client.Status(ctx, api.DefaultSystem, false)
	if err != nil || len(here.Others) == 0 {
		return nil // the command itself will report an error
	}
	var in []string
	for _, name := range append([]string{api.DefaultSystem}, here.Others...) {
		there, err := client.Status(ctx, name, false)
		if err == nil && len(there.Instances) > 0 && (len(services) == 0 || slices.Contains(serviceNames(there), services[0])) {
			in = append(in, name)
		}
	}
	if len(in) == 0 || len(in) == 1 && in[0] == api.DefaultSystem {
		return nil
	}
	subject := "The deployed systems are"
	if len(services) > 0 {
		subject = services[0] + " is part of"
	}
	return usagef("specify the system, for example --system "+in[len(in)-1], "which system is meant? %s", oneLine(subject+" "+strings.Join(in, ", ")))
}
