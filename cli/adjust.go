package cli

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// Kinds of operation that adjust deployed services, and wait only for those services.
const (
	restartKind = "restart"
	stopKind    = "stop"
	startKind   = "start"
	scaleKind   = "scale"
)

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
		return op.execute(cmd.Context())
	}
	op.waitFlags(cmd)
	return cmd
}

func newRestartCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: restartKind}
	return op.adjustment(&cobra.Command{
		Use:   "restart SERVICE[@NODE]",
		Short: "Restart a service, without an interruption where possible",
		Long: "Restart a service on all of its nodes, or on one of them. This works like an upgrade: the new instance\n" +
			"starts beside the old one, which stops once the new one has been healthy for some seconds. If the new one fails, the\n" +
			"old one keeps running.\n\n" +
			"A service that has data of its own, or of which only one may run, stops first, and its clients wait.",
		Example: "  isonomia restart web\n  isonomia restart web@n2 --why 'too much memory'",
		Args:    exactlyOne,
	}, func(args []string) error {
		service, node, _ := strings.Cut(args[0], "@")
		op.req.Services, op.req.Node = []string{service}, node
		return nil
	})
}

func newStopCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: stopKind}
	cmd := op.adjustment(&cobra.Command{
		Use:   "stop SERVICE",
		Short: "Stop a service until it is started again",
		Long: "Stop a service. It keeps its node, ports and data, and stays stopped until isonomia start, or until a deployment\n" +
			"changes it, whatever happens to nodes meanwhile.\n\n" +
			"Services that depend on it stop as well. In that case the command asks for confirmation.",
		Example: "  isonomia stop web\n  isonomia stop db --yes   # and all that depend on it",
		Args:    exactlyOne,
	}, op.services)
	cmd.Flags().BoolVarP(&op.yes, "yes", "y", false, "do not ask")
	return cmd
}

func newStartCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: startKind}
	return op.adjustment(&cobra.Command{
		Use:     "start SERVICE",
		Short:   "Start a service that was stopped",
		Long:    "Start a service that isonomia stop has stopped, and those that it depends on.",
		Example: "  isonomia start web",
		Args:    exactlyOne,
	}, op.services)
}

func newScaleCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: scaleKind}
	return op.adjustment(&cobra.Command{
		Use:   "scale SERVICE NUMBER",
		Short: "Change how many instances of a service run",
		Long: "Change how many instances of a service run, each on its own node. The next deployment goes back to the\n" +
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

// others returns the services that plan changes although the request does not name them.
func (op *operation) others(plan api.Plan) (names []string) {
	for _, ch := range plan.Changes {
		if !slices.Contains(op.req.Services, ch.Service) {
			names = append(names, oneLine(ch.Service))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// onlyThese returns s with only the instances of the given services.
func onlyThese(s api.Status, services []string) api.Status {
	s.Instances = slices.DeleteFunc(slices.Clone(s.Instances), func(in api.Instance) bool { return !slices.Contains(services, in.Service) })
	return s
}

// adjusted reports whether all instances in s have reached the phase that generation wants, or one has failed. It also returns that one.
func adjusted(s api.Status, generation uint64) (over bool, failed *api.Instance) {
	if s.Generation < generation {
		return false, nil
	}
	over = true
	for _, in := range withoutDispensable(s).Instances {
		if in.Phase == "failed" && !in.Obsolete {
			return true, &in
		}
		there := in.Phase == "active" || in.Phase == "sleeping"
		if in.StoppedBy != "" {
			there = in.Phase == "stopped"
		}
		over = over && !in.Obsolete && (there || in.Phase == "done")
	}
	return over, nil
}

// adjustment prints the result of an adjustment, or returns an error if an instance failed.
func (w *watcher) adjustment(last api.Status, took time.Duration) error {
	if _, failed := adjusted(last, w.generation); failed != nil {
		w.track.failed = failed
		if failed.Container == "job" {
			return w.track.failure(api.CodeFailed, "the job failed", failed.Reason)
		}
		what := fmt.Sprintf("the new %s does not work, and is tried again", failed.Service)
		if slices.ContainsFunc(last.Instances, func(in api.Instance) bool { return in.Service == failed.Service && in.Phase == "active" }) {
			what += "; the old instance keeps running"
		}
		return w.track.failure(api.CodeFailed, what, failed.Reason)
	}
	w.sayf("%s in %s: %s of %s.", w.paint().green("Done"), took.Round(100*time.Millisecond), count(activeInstances(last), "active instance"),
		oneLine(strings.Join(w.only, ", ")))
	return nil
}

// alivePatience is how long alive waits for an instance to look healthy: an agent that has just started has not checked it yet.
const alivePatience = 5 * time.Second

// alive returns an error if a deployed instance is not working, although the operation changed no service. The error's
// message begins with the text in but.
func (op *operation) alive(ctx context.Context, but string) error {
	if op.kind != deployKind && op.kind != rollbackKind {
		return nil
	}
	for again := newRetry(op.patience(alivePatience)); ; {
		status, err := op.client.Status(ctx, op.req.System, false)
		if err != nil {
			return nil // what was asked for is done
		}
		down := notRunning(withoutDispensable(status), op.now())
		if len(down) == 0 {
			op.sayStopped(status)
			return nil
		}
		if !again.wait(ctx) {
			return &api.Error{Code: api.CodeFailed, Message: but + " " + strings.Join(down, "; "),
				Hint: "see isonomia status; to restart a service: isonomia restart SERVICE"}
		}
	}
}

// sayStopped names the services that somebody stopped.
func (op *operation) sayStopped(s api.Status) {
	for _, in := range s.Instances {
		if in.StoppedBy != "" {
			op.sayf("%s on %s stays stopped, by %s. To start it: isonomia start %s", oneLine(in.Service), oneLine(in.Node), oneLine(in.StoppedBy), oneLine(in.Service))
		}
	}
}

// withoutDispensable omits the lost instances of services that have others. No operation waits for them.
func withoutDispensable(s api.Status) api.Status {
	hasOthers := map[string]bool{}
	for _, in := range s.Instances {
		hasOthers[in.Service] = hasOthers[in.Service] || !in.Obsolete && in.Phase != "lost"
	}
	s.Instances = slices.DeleteFunc(slices.Clone(s.Instances), func(in api.Instance) bool { return in.Phase == "lost" && hasOthers[in.Service] })
	return s
}

// notRunning returns a line for each deployed instance that is not working.
func notRunning(s api.Status, now time.Time) (lines []string) {
	for _, in := range s.Instances {
		if in.Obsolete || in.Phase == "active" && in.Health != "degraded" || in.Phase == "sleeping" || in.Phase == "done" || in.StoppedBy != "" {
			continue
		}
		line := fmt.Sprintf("%s on %s is %s", oneLine(in.Service), oneLine(in.Node), shownPhase(in))
		if in.Reason != "" {
			line += ": " + oneLine(in.Reason)
		}
		if in.NextTry != nil && in.NextTry.After(now) {
			line += ", tried again in " + in.NextTry.Sub(now).Round(time.Second).String()
		}
		lines = append(lines, line)
	}
	return lines
}
