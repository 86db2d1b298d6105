package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mattn/go-shellwords"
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
		Use:   "run SERVICE[@NODE] COMMAND... | JOB [-- ARGUMENT...]",
		Short: "Run a job, or a one-off command in a new instance of a service",
		Long: "Run COMMAND in a new, temporary instance of a service, as docker compose run does: COMMAND replaces the service's command,\n" +
			"and the entry point stays. This works even if the service is stopped, keeps crashing, or is a job. The instance has the\n" +
			"service's image, environment and data, but receives no client connections. It uses your input and terminal, and is removed\n" +
			"when this command exits.\n\n" +
			"Without a command, run a deployed job now, whether or not it has a schedule, and show its output. A job is a service that\n" +
			"runs to completion, such as a migration. Ctrl-C stops only the waiting; the job continues. Only for the job of an HCL\n" +
			"model, further words are appended to the job's command for this run.\n\n" +
			"isonomia run exits with the exit code of the command or job.",
		Example: "  isonomia run web -- ./manage.py createsuperuser\n  isonomia run db psql -h db -U postgres\n" +
			"  isonomia run --entrypoint sh migrate\n  isonomia run migrate",
		Args: between(1, -1),
	}, func(args []string) error {
		op.req.Services, op.req.Args = args[:1], args[1:]
		return nil
	})
	runJob := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req.Service, req.Node, _ = strings.Cut(args[0], "@")
		req.System, req.Index, req.Command = op.req.System, indexOf(cmd), args[1:]
		if err := replaceEntrypoint(cmd, &req); err != nil {
			return err
		}
		plan, err := c.planOneOff(cmd, req)
		if err != nil {
			return err
		}
		if !plan.Job {
			return op.runOneOff(cmd, req, plan)
		}
		if err := refuseFlags(cmd, "a command in a service", "user", "index", "entrypoint", "no-entrypoint", "env", "workdir"); err != nil {
			return err
		}
		return runJob(cmd, args)
	}
	commandFlags(cmd, &req.ExecRequest)
	cmd.Flags().BoolVar(&req.NoEntrypoint, "no-entrypoint", false, "do not pass the command to the service's entry point")
	cmd.Flags().String("entrypoint", "", "pass the command to this `PROGRAM`, which may have arguments, instead of the service's entry point")
	return cmd
}

// replaceEntrypoint puts the words of --entrypoint before the command. As in Docker, they are split as a shell would split them.
func replaceEntrypoint(cmd *cobra.Command, req *api.OneOffRequest) error {
	flag := cmd.Flags().Lookup("entrypoint")
	if !flag.Changed {
		return nil
	}
	words, err := shellwords.Parse(flag.Value.String())
	if err != nil {
		return usagef("check its quotes", "--entrypoint %q cannot be split into words", flag.Value)
	}
	req.Command = slices.Concat(words, req.Command)
	req.NoEntrypoint = true
	if len(req.Command) == 0 {
		return usagef("write the command after the service's name", "--entrypoint is empty, so there is nothing to run")
	}
	return nil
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
	if err != nil || !plan.Job {
		return plan, err
	}
	return plan, refuseAppendingInCompose(cmd.Context(), client, req)
}

// refuseAppendingInCompose guards against a node of release cb9a0d2, which would append the words to the command of a Compose project's job.
func refuseAppendingInCompose(ctx context.Context, client *api.Client, req api.OneOffRequest) error {
	project, err := client.ProjectOutline(ctx, api.ProjectRequest{System: req.System})
	if project.Model != "" {
		return &api.Error{Code: api.CodeConflict, Where: req.Service, Message: "this node would run the command of " + req.Service + " instead of replacing it",
			Hint: "Upgrade the nodes. isonomia members shows the version of each node."}
	}
	if api.CodeOf(err) == api.CodeNotFound {
		return nil
	}
	return err
}

func (op *operation) runOneOff(cmd *cobra.Command, req api.OneOffRequest, plan api.OneOffPlan) error {
	switch err := refuseFlags(cmd, "running a job's own command", "no-wait", "timeout", "why"); {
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
