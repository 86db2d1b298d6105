package cli

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Kinds of operation that adjust deployed services, and wait only for those services.
const (
	restartKind = api.KindRestart
	stopKind    = api.KindStop
	startKind   = api.KindStart
	scaleKind   = api.KindScale
)

const allServices = "Without a service, the command acts on all services of the project in the current directory, or of --system."

func (op *operation) adjusts() bool {
	return slices.Contains([]string{runKind, restartKind, stopKind, startKind, scaleKind}, op.kind)
}

// adjustment completes a command that adjusts services. The command asks for confirmation only if it stops other services, too.
func (op *operation) adjustment(cmd *cobra.Command, request func(args []string) error) *cobra.Command {
	cmd.ValidArgsFunction = oneArgument(completeServices(op.console))
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := request(args); err != nil {
			return err
		}
		if err := op.connect(); err != nil {
			return err
		}
		if err := op.sureOfSystem(cmd.Context(), cmd, op.client, op.req.Services); err != nil {
			return err
		}
		if len(op.req.Services) == 0 {
			if nothing, err := op.chooseAllServices(cmd); nothing || err != nil {
				return err
			}
		}
		return op.execute(cmd.Context())
	}
	op.waitFlags(cmd)
	dryRunFlag(cmd, &op.dryRun)
	if op.kind == stopKind || op.kind == restartKind {
		op.stopTimeoutFlag(cmd)
	}
	return cmd
}

// chooseAllServices makes a command without services act on the whole system, as in Docker. nothing is true if no service fits.
func (op *operation) chooseAllServices(cmd *cobra.Command) (nothing bool, err error) {
	if !cmd.Flags().Changed("system") { // in a wrong directory, the default system would be hit
		return false, usagef("for all services, run it in the project's directory, or add --system NAME", "%s needs a service", cmd.Name())
	}
	status, err := op.client.Status(cmd.Context(), op.req.System, false)
	if err != nil {
		return false, err
	}
	for _, in := range status.Instances {
		staysStopped := op.kind == restartKind && (in.StoppedBy != "" || in.Container == types.Job)
		if isProgram(in) && !in.Obsolete && !staysStopped && !slices.Contains(op.req.Services, in.Service) {
			op.req.Services = append(op.req.Services, in.Service)
		}
	}
	switch {
	case len(op.req.Services) > 0:
		return false, nil
	case op.kind == startKind:
		return true, &api.Error{Code: api.CodeNotFound, Message: "nothing is deployed as system " + op.req.System, Hint: "to deploy it: isonomia up"}
	}
	return true, op.nothingRuns(status)
}

func newRestartCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: restartKind}
	return op.adjustment(&cobra.Command{
		Use:   "restart [SERVICE[@NODE]...]",
		Short: "Restart a service, without an interruption where possible",
		Long: "Restart a service on all of its nodes, or on one of them. This works like an upgrade: the new instance\n" +
			"starts beside the old one, which stops once the new one has been healthy for some seconds. If the new one fails, the\n" +
			"old one keeps running.\n\n" +
			"A service that has data of its own, or of which only one may run, stops first, and its clients wait.\n\n" + allServices,
		Example: "  isonomia restart web\n  isonomia restart web@n2 --why 'too much memory'",
	}, func(args []string) error {
		op.req.Services = nil
		for _, arg := range args {
			service, node, _ := strings.Cut(arg, "@")
			if node != "" && len(args) > 1 {
				return usagef("restart the others with a second command", "only a single service can be restarted on one node")
			}
			op.req.Services = append(op.req.Services, service)
			op.req.Node = node
		}
		return nil
	})
}

func newStopCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: stopKind}
	cmd := op.adjustment(&cobra.Command{
		Use:   "stop [SERVICE...]",
		Short: "Stop a service until it is started again",
		Long: "Stop a service. It keeps its node, ports and data, and stays stopped until isonomia start or up, or until a deployment\n" +
			"changes it, whatever happens to nodes meanwhile.\n\n" +
			"Services that depend on it stop as well. In that case the command asks for confirmation.\n\n" + allServices,
		Example: "  isonomia stop web\n  isonomia stop db --yes   # and all that depend on it",
	}, op.services)
	cmd.Flags().BoolVarP(&op.yes, "yes", "y", false, "do not ask")
	return cmd
}

func newStartCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: startKind}
	return op.adjustment(&cobra.Command{
		Use:     "start [SERVICE...]",
		Short:   "Start a service that was stopped",
		Long:    "Start a service that isonomia stop has stopped, and those that it depends on.\n\n" + allServices,
		Example: "  isonomia start web",
	}, op.services)
}

func newScaleCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: scaleKind}
	return op.adjustment(&cobra.Command{
		Use:   "scale SERVICE NUMBER",
		Short: "Change how many instances of a service run",
		Long: "Change on how many nodes a service runs. The next deployment goes back to the\n" +
			"number in its model.",
		Example: "  isonomia scale web 3",
		Args:    between(2, 2),
	}, func(args []string) error {
		n, err := strconv.Atoi(args[1])
		if err != nil || n < 1 {
			return usagef("give a number of at least 1; to stop all instances: isonomia stop "+args[0], "%q is not a valid number of instances", args[1])
		}
		op.req.Services, op.req.Instances = args[:1], n
		return nil
	})
}

func (op *operation) services(args []string) error {
	op.req.Services = args
	return nil
}
