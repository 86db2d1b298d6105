package cli

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func newKillCommand(c *console) *cobra.Command {
	op := &operation{console: c}
	var req api.SignalRequest
	var withOrphans, onlyOneOffs bool
	cmd := &cobra.Command{
		Use:   "kill [SERVICE...]",
		Short: "Kill services, or send them a signal",
		Long: "Send a signal to the main process of each running container of the services, and to their one-off commands. The default is KILL.\n\n" +
			"A container of a Compose project that exits after KILL, or after its own stop signal, stays stopped until you run isonomia start\n" +
			"or isonomia up. Any other exit is handled by the service's restart policy.\n\n" + allServices,
		Example:           "  isonomia kill worker\n  isonomia kill -s HUP proxy",
		ValidArgsFunction: completeServices(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			chosen, err := op.chooseContainers(cmd, args)
			if err != nil {
				return err
			}
			req.System, req.Services = op.req.System, chosen.services
			for _, in := range chosen.status.Instances {
				if withOrphans && len(args) == 0 && runsContainerOrProcess(in) && !in.Obsolete && !slices.Contains(req.Services, in.Service) {
					req.Services = append(req.Services, in.Service)
				}
			}
			if req.OneOffsOf = slices.Concat(req.Services, args); len(args) == 0 && chosen.files != nil {
				req.OneOffsOf = append(req.OneOffsOf, chosen.files.EnabledServices()...)
			}
			if onlyOneOffs {
				req.Services = nil
			}
			sent, err := op.client.Signal(cmd.Context(), req)
			if err != nil {
				return err
			}
			return c.showSignalled(sent, req.Signal)
		},
	}
	systemFlag(cmd, &op.req.System)
	cmd.Flags().StringVarP(&req.Signal, "signal", "s", "SIGKILL", "the `SIGNAL` to send, by name or number")
	cmd.Flags().BoolVar(&withOrphans, "remove-orphans", false, "if you name no service, include those that are not in the Compose files")
	cmd.Flags().BoolVar(&onlyOneOffs, "one-off", false, "signal only the one-off commands, and not the services themselves")
	return cmd
}

func (c *console) showSignalled(sent []api.Signalled, signal string) error {
	if c.json {
		return c.printJSON(sent)
	}
	for _, in := range sent {
		target := api.InstanceLabel(in.Service, in.Index)
		if in.OneOff {
			target = "a one-off command of " + in.Service
		}
		c.sayf("Sent %s to %s on %s.", signal, target, in.Node)
	}
	if len(sent) == 0 {
		c.sayf("No container to kill")
	}
	return nil
}
