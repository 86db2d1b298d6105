package cli

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

func newScaleCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: scaleKind}
	var counts map[string]int
	cmd := op.adjustment(&cobra.Command{
		Use:   "scale SERVICE=NUMBER...",
		Short: "Change how many containers of a service run",
		Long: "Change the number of containers of a Compose service. The command is the same as isonomia up --scale SERVICE=NUMBER SERVICE, so\n" +
			"it also deploys other changes of that service. The next isonomia up returns to the number in the Compose file.\n\n" +
			"For a service of an HCL model, the command changes the number of nodes on which the service runs, until the next deployment.",
		Example: "  isonomia scale web=3 worker=2\n  isonomia scale web 3",
		Args:    cobra.ArbitraryArgs,
	}, func([]string) error {
		if op.req.Services = state.SortedKeys(counts); len(counts) > 1 {
			return usagef("scale the other services with further commands", "only one service of an HCL model can be scaled at a time")
		}
		if op.req.Instances = counts[op.req.Services[0]]; op.req.Instances == 0 {
			return usagef("give a number of at least 1; to stop all instances: isonomia stop "+op.req.Services[0], `"0" is not a valid number of instances`)
		}
		return nil
	})
	scaleNodes := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if len(args) == 2 && !strings.Contains(args[0]+args[1], "=") {
			args = []string{args[0] + "=" + args[1]}
		}
		if counts, err = parseScale(args); err != nil {
			return err
		} else if len(counts) == 0 {
			return usagef("for example isonomia scale web=3", "scale needs a service and a number")
		}
		if err := op.connect(); err != nil {
			return err
		}
		status, err := op.client.Status(cmd.Context(), op.req.System, false)
		if err != nil {
			return err
		}
		var last *compose.Deployed
		if status.Compose {
			outline, err := op.client.ProjectOutline(cmd.Context(), api.ProjectRequest{System: op.req.System})
			if err != nil {
				return err
			}
			last = &compose.Deployed{DeployedProject: outline}
		}
		isLocal := op.isLocalProjectOf(op.req.System, last)
		if !status.Compose && (len(status.Instances) > 0 || !isLocal) {
			return scaleNodes(cmd, args)
		}
		op.kind, op.asksOnlyIfItCan, op.compose.flags.Scale = deployKind, true, counts
		o := &op.options
		o.LikeUp, o.StartStopped, o.KeepRunning, o.Services, o.FromCluster = true, true, true, state.SortedKeys(counts), !isLocal
		return op.runDeploy(cmd.Context(), op.projectDir())
	}
	cmd.Flags().BoolVar(&op.options.NoDeps, "no-deps", false, "do not start or update the dependencies of the services")
	cmd.Flags().BoolVarP(&op.yes, "yes", "y", false, "do not ask for confirmation")
	addEditFlags(cmd, &op.options)
	op.volumesFlag(cmd)
	c.addDockerFlags(cmd)
	return cmd
}

// parseScale reads arguments of the form SERVICE=NUMBER.
func parseScale(args []string) (map[string]int, error) {
	counts := map[string]int{}
	for _, arg := range args {
		service, number, _ := strings.Cut(arg, "=")
		n, err := strconv.Atoi(number)
		if err != nil || n < 0 || service == "" {
			return nil, usagef("write SERVICE=NUMBER, for example web=3", "%q is not a valid number of instances of a service", arg)
		}
		counts[service] = n
	}
	return counts, nil
}
