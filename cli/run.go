package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
)

// runKind is the kind of operation that runs a job by hand.
const runKind = api.KindRun

func newRunCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: runKind}
	var req api.OneOffRequest
	cmd := op.adjustment(&cobra.Command{
		Use:   "run JOB [-- ARGUMENT...] | SERVICE[@NODE] COMMAND...",
		Short: "Run a job, or a one-off command in a new instance of a service",
		Long: "Run a deployed job now, whether or not it has a schedule, and show its output while it runs. A job is a service that runs to\n" +
			"completion, such as a migration. The arguments are appended to the job's command for this run only. Ctrl-C stops only the\n" +
			"waiting; the job continues.\n\n" +
			"For any other service, run COMMAND in a new, temporary instance, as docker compose run does. This works even if the service\n" +
			"is stopped or keeps crashing. The instance has the service's image, entry point, environment and data, but receives no\n" +
			"client connections. It uses your input and terminal, and is removed when this command exits.\n\n" +
			"isonomia run exits with the exit code of the job or command.",
		Example: "  isonomia run migrate\n  isonomia run report -- --month 2030-01\n  isonomia run web -- ./manage.py createsuperuser\n" +
			"  isonomia run db psql -h db -U postgres",
		Args: between(1, -1),
	}, func(args []string) error {
		op.req.Services, op.req.Args = args[:1], args[1:]
		return nil
	})
	runJob := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req.Service, req.Node, _ = strings.Cut(args[0], "@")
		req.System, req.Index, req.Command = op.req.System, indexOf(cmd), args[1:]
		plan, err := c.planOneOff(cmd, req)
		if err != nil {
			return err
		}
		if !plan.Job {
			return op.runOneOff(cmd, req, plan)
		}
		if err := refuseFlags(cmd, "a command in a service", "user", "index", "no-entrypoint", "env", "workdir"); err != nil {
			return err
		}
		return runJob(cmd, args)
	}
	commandFlags(cmd, &req.ExecRequest)
	cmd.Flags().BoolVar(&req.NoEntrypoint, "no-entrypoint", false, "do not pass the command to the image's entry point")
	return cmd
}

// planOneOff takes for a job whatever cannot be a one-off, so that it gets a job's errors.
func (c *console) planOneOff(cmd *cobra.Command, req api.OneOffRequest) (api.OneOffPlan, error) {
	if len(req.Command) == 0 {
		return api.OneOffPlan{Job: true}, nil
	}
	client, err := c.clientFor(cmd, req.Service)
	if err != nil {
		return api.OneOffPlan{}, err
	}
	plan, err := client.PlanOneOff(cmd.Context(), req)
	if api.CodeOf(err) == api.CodeNotFound && req.Node == "" { // also the answer of an earlier release
		return api.OneOffPlan{Job: true}, nil
	}
	return plan, err
}

func (op *operation) runOneOff(cmd *cobra.Command, req api.OneOffRequest, plan api.OneOffPlan) error {
	switch err := refuseFlags(cmd, "jobs", "no-wait", "timeout", "why"); {
	case err != nil:
		return err
	case op.dryRun && op.json:
		return op.printJSON(plan)
	case op.dryRun:
		op.sayf("The command would run on %s.", oneLine(plan.Node))
		return nil
	}
	return op.attach(cmd, &req.ExecRequest, func(streams api.ExecStreams) (int, error) {
		return op.connected.API.RunOneOff(cmd.Context(), req, streams)
	})
}

func refuseFlags(cmd *cobra.Command, onlyFor string, names ...string) error {
	if i := slices.IndexFunc(names, cmd.Flags().Changed); i >= 0 {
		return usagef("see "+cmd.CommandPath()+" --help", "--%s is only for %s", names[i], onlyFor)
	}
	return nil
}

// followJob shows the output of a job until its run ends.
func (op *operation) followJob(ctx context.Context, d *client.Deployment) error {
	if op.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, op.timeout)
		defer cancel()
	}
	began := op.now()
	_, err := op.newWorkflowClient(op.client, client.Progress{Output: op.showOutput}).Watch(ctx, d)
	failed, _ := errors.AsType[*client.ServiceError](err)
	switch {
	case err == nil:
		op.sayf("%s in %s.", op.paint().green("Done"), op.now().Sub(began).Round(100*time.Millisecond))
		return op.result(d.DeployReply, api.RunDone, "")
	case failed != nil:
		return exitStatus(max(op.fail(err), failed.ExitCode))
	case ctx.Err() != nil:
		return &api.Error{Code: api.CodeFailed, Message: "stopped waiting; the job goes on running in the cluster", Hint: "see isonomia status, and isonomia logs --follow " + d.Services[0]}
	}
	return err
}

func (op *operation) showOutput(line api.LogLine) {
	to := op.talk()
	if line.Stream == "stderr" {
		to = op.err
	}
	if !line.Cut {
		line.Text += "\n"
	}
	fmt.Fprint(to, line.Text)
}
