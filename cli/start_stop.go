package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const bringsEdits = "In the directory of a Compose project, your edits of the files that the services mount arrive too. A new image or variable needs\n" +
	"the command up.\n\n"

func newRestartCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: restartKind}
	cmd := &cobra.Command{
		Use:   "restart [SERVICE[@NODE]...]",
		Short: "Restart services, without an interruption where possible",
		Long: "Restart a service on all of its nodes, or on one node with SERVICE@NODE. A restart works like an update. The new instance\n" +
			"starts beside the old instance, and the old instance stops once the new one has been healthy for a few seconds. If the new\n" +
			"instance fails, the old instance keeps running.\n\n" +
			"A service that has its own data, or that must never run twice, is stopped before its new instance starts. Its clients wait\n" +
			"during that time. A service of a Compose project that is stopped or has finished is started.\n\n" + bringsEdits + allServices,
		Example: "  isonomia restart web\n  isonomia restart web@n2 --why 'too much memory'",
		RunE: func(cmd *cobra.Command, args []string) error {
			var services []string
			for _, arg := range args {
				service, node, _ := strings.Cut(arg, "@")
				if node != "" && len(args) > 1 {
					return usagef("restart the other services with a second command", "SERVICE@NODE cannot be combined with other services: only a single service can be restarted on one node")
				}
				services, op.req.Node = append(services, service), node
			}
			return op.startOrStop(cmd, services)
		},
	}
	op.addStartOrStopFlags(cmd)
	cmd.Flags().BoolVar(&op.req.NoDeps, "no-deps", false, "do not restart the services that depend on these with restart: true")
	return cmd
}

func newStopCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: stopKind}
	cmd := &cobra.Command{
		Use:   "stop [SERVICE...]",
		Short: "Stop services until you start them again",
		Long: "Stop a service. The service keeps its node, its ports and its data. It stays stopped, even if nodes fail or reboot, until\n" +
			"you run isonomia start or isonomia up, or until a deployment changes the service.\n\n" +
			"In a Compose project, the services that depend on it keep running, unless they share its network. In an HCL model, they are\n" +
			"stopped as well. The command asks for confirmation before it stops a service that you have not named.\n\n" + allServices,
		Example: "  isonomia stop web\n  isonomia stop -t 60 db",
		RunE:    op.startOrStop,
	}
	op.addStartOrStopFlags(cmd)
	cmd.Flags().BoolVarP(&op.yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

func newStartCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: startKind}
	var failOnExit bool
	var waitSeconds uint
	cmd := &cobra.Command{
		Use:   "start [SERVICE...]",
		Short: "Start services that were stopped or have finished",
		Long: "Start a service that was stopped, or a container of a Compose project that has finished, and wait until it is ready. The services\n" +
			"that it depends on are started too.\n\n" + bringsEdits + allServices,
		Example: "  isonomia start web",
		RunE: func(cmd *cobra.Command, args []string) error {
			if waitSeconds > 0 {
				op.timeout = time.Duration(min(waitSeconds, maxWaitSeconds)) * time.Second
			}
			if err := op.startOrStop(cmd, args); err != nil || !failOnExit || op.dryRun {
				return err
			}
			return op.checkNoneFailed(cmd.Context(), op.req.Services)
		},
	}
	op.addStartOrStopFlags(cmd)
	cmd.Flags().BoolVar(&failOnExit, "wait", false, "fail if a container exits with an error while the command waits")
	cmd.Flags().UintVar(&waitSeconds, "wait-timeout", 0, "stop waiting after this many `SECONDS`; the start continues")
	return cmd
}

func (op *operation) addStartOrStopFlags(cmd *cobra.Command) {
	cmd.ValidArgsFunction = completeServices(op.console)
	op.waitFlags(cmd)
	addDryRunFlag(cmd, &op.dryRun)
	if op.kind != startKind {
		op.addStopTimeoutFlag(cmd)
	}
	if op.kind != stopKind {
		addEditFlags(cmd, &op.options)
	}
}

func (op *operation) startOrStop(cmd *cobra.Command, named []string) error {
	ctx := cmd.Context()
	chosen, err := op.chooseContainers(cmd, named)
	if err != nil {
		return err
	}
	if op.kind != stopKind && op.req.Node == "" && chosen.files != nil && len(servicesWithContainers(chosen.status, nil)) > 0 {
		return op.startInCheckout(ctx, chosen, named)
	}
	switch op.req.Services = chosen.services; {
	case len(chosen.services) == 0 && op.kind == startKind:
		op.req.Services = named // none of them has a container, which the cluster reports
	case len(named) == 0 && op.kind == restartKind && !chosen.status.Compose:
		op.req.Services = runningServices(chosen)
	}
	op.req.NoDeps = op.req.NoDeps || len(named) == 0 // other dependents are not in the Compose files, or not in an enabled profile
	switch {
	case len(op.req.Services) == 0 && op.kind == startKind:
		return &api.Error{Code: api.CodeNotFound, Message: "nothing is deployed as system " + op.req.System, Hint: "to deploy the project: isonomia up"}
	case len(op.req.Services) == 0:
		return op.reportNothingRuns(chosen.status)
	case op.kind == restartKind && chosen.files != nil:
		return op.executeWithEdits(ctx, chosen)
	}
	return op.execute(ctx)
}

func (op *operation) executeWithEdits(ctx context.Context, chosen containerChoice) (err error) {
	if op.prepared, err = op.workflow().PrepareEdits(ctx, op.req, chosen.files, chosen.last, op.deployOptions(ctx, chosen.files.Dir)); err != nil {
		return err
	}
	return op.execute(ctx)
}

// startInCheckout starts or restarts by the dependencies in the local files, because the cluster's include orphans and disabled profiles.
// As in Docker, a service without a container is an error only if another waits for it.
func (op *operation) startInCheckout(ctx context.Context, chosen containerChoice, named []string) (err error) {
	if err := knownServices(chosen.status, chosen.services); err != nil {
		return err
	}
	for _, name := range named {
		if !slices.Contains(chosen.services, name) {
			op.note(fmt.Sprintf("%s has no container to start. To create it: isonomia up %[1]s", name))
		}
	}
	start := chosen.files.PlanStart(named, serviceNames(chosen.status))
	if op.kind == restartKind {
		start = chosen.files.PlanRestart(named, serviceNames(chosen.status), op.req.NoDeps)
	}
	if op.req.Services, op.req.NoDeps = start.Services, true; len(start.Services) > 0 {
		err = op.executeWithEdits(ctx, chosen)
	} else if start.Blocked == "" {
		err = op.reportNothingRuns(chosen.status)
	}
	if err == nil && start.Blocked != "" {
		return &api.Error{Code: api.CodeNotFound, Where: start.Blocked, Message: fmt.Sprintf("%s waits for %s, which has no container", start.Blocked, start.Missing),
			Hint: "To create and start both: isonomia up " + start.Blocked}
	}
	return err
}

// runningServices returns the chosen services that are neither stopped nor jobs.
func runningServices(chosen containerChoice) (names []string) {
	for _, in := range chosen.instances() {
		if in.StoppedBy == "" && in.Container != types.Job && !slices.Contains(names, in.Service) {
			names = append(names, in.Service)
		}
	}
	return names
}

// checkNoneFailed returns an error if a container of some services, or of any if none is named, has exited with an error.
func (op *operation) checkNoneFailed(ctx context.Context, services []string) error {
	status, err := op.client.Status(ctx, op.req.System, false)
	for _, in := range presentContainers(status, services) {
		if in.StaysDown {
			return &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("%s has exited with code %d", in.Service, in.ExitCode), Hint: "see isonomia logs " + in.Service}
		}
	}
	return err
}
