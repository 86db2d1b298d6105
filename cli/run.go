package cli

import (
	"cmp"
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
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// runKind is the kind of operation that runs a job by hand.
const runKind = api.KindRun

// Flags of run that only one of its two meanings has.
var (
	jobRunFlags     = []string{"no-wait", "timeout", "why"}
	commandRunFlags = slices.Concat([]string{"user", "index", "entrypoint", "no-entrypoint", "env", "env-from-file", "workdir", "detach"}, projectRunFlags)
)

func newRunCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: runKind}
	var req api.OneOffRequest
	var container compose.OneOff
	cmd := op.adjustment(&cobra.Command{
		Use:   "run SERVICE[@NODE] [COMMAND...]",
		Short: "Run a one-off command in a new container, or run a job",
		Long: "Run COMMAND in a new, temporary container of a service, as docker compose run does: COMMAND replaces the service's command,\n" +
			"and the entry point stays. The container has the image, variables and volumes that isonomia up would give the service now.\n" +
			"Outside the project's directory, the Compose files that the cluster has stored apply.\n\n" +
			"The service's dependencies are started first. The service itself is neither started nor updated, and need not be deployed.\n" +
			"The container receives no client connections. It uses your input and terminal, and is removed when the command exits.\n" +
			"With --detach, its output goes to the service's log, and isonomia down --remove-orphans stops it.\n\n" +
			"Without a command, the service's own command runs. A job with a schedule, or the job of an HCL model, then runs as it is\n" +
			"deployed, and Ctrl-C stops only the waiting. Only for the job of an HCL model, further words are appended to its command.\n\n" +
			"isonomia run exits with the exit code of the command or job.",
		Example: "  isonomia run web -- ./manage.py createsuperuser\n  isonomia run db psql -h db -U postgres\n" +
			"  isonomia run --entrypoint sh migrate\n  isonomia run migrate",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 { // as typed, before it is replaced with its name in the model
				container.Service, _, _ = strings.Cut(args[0], "@")
			}
			return between(1, -1)(cmd, args)
		},
	}, func(args []string) error {
		op.req.Services, op.req.Args = args[:1], args[1:]
		return nil
	})
	runJob := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req.Service, req.Node, _ = strings.Cut(args[0], "@")
		req.System, req.Command = op.req.System, args[1:]
		if err := op.applyIndex(cmd, req.System, req.Service, &req.Node, &req.Index); err != nil {
			return err
		}
		if err := completeOneOff(cmd, &req); err != nil {
			return err
		}
		if err := op.connect(); err != nil {
			return err
		}
		if err := c.sureOfSystem(cmd.Context(), cmd, op.client, []string{req.Service}); err != nil {
			return err
		}
		hasFiles, err := op.findFilesToRun(cmd.Context())
		if err != nil {
			return err
		}
		plan := api.OneOffPlan{Job: true}
		if c.reservesOut = hasFiles; hasFiles && !op.meansDeployedJob(cmd, req) {
			if err := refuseFlags(cmd, "running a job's own command", jobRunFlags...); err != nil {
				return err
			}
			container.WorkingDir = req.Workdir
			return op.runInProject(cmd, req, container)
		} else if !hasFiles {
			if plan, err = op.planOneOff(cmd.Context(), req); err != nil {
				return err
			}
		}
		if !plan.Job {
			if err := cmp.Or(refuseFlags(cmd, "a Compose project", projectRunFlags...), refuseFlags(cmd, "running a job's own command", jobRunFlags...)); err != nil {
				return err
			}
			return op.runOneOff(cmd, req, plan)
		}
		if err := refuseFlags(cmd, "a command in a service", commandRunFlags...); err != nil {
			return err
		}
		return runJob(cmd, args)
	}
	commandFlags(cmd, &req.ExecRequest)
	op.addProjectRunFlags(cmd, &container)
	flags := cmd.Flags()
	flags.BoolVar(&req.NoEntrypoint, "no-entrypoint", false, "do not pass the command to the service's entry point")
	flags.String("entrypoint", "", "pass the command to this `PROGRAM`, which may have arguments, instead of the service's entry point")
	flags.StringArray("env-from-file", nil, "set the environment variables in this `FILE` (repeatable)")
	_ = cmd.MarkFlagFilename("env-from-file")
	flags.Bool("rm", false, "has no effect: a one-off container is always removed when its command exits")
	return cmd
}

// meansDeployedJob reports whether run asks for a run of a Compose project's job, which the cluster records and never repeats, instead of a command.
func (op *operation) meansDeployedJob(cmd *cobra.Command, req api.OneOffRequest) bool {
	if len(req.Command) > 0 || slices.ContainsFunc(commandRunFlags, cmd.Flags().Changed) {
		return false
	}
	plan, _ := op.client.PlanOneOff(cmd.Context(), req) // a service that is not deployed has no schedule
	return plan.Scheduled || slices.ContainsFunc(jobRunFlags, cmd.Flags().Changed) || op.json && plan.Node != "" && !op.dryRun
}

// completeOneOff applies the flags that are not sent as they are.
func completeOneOff(cmd *cobra.Command, req *api.OneOffRequest) error {
	files, _ := cmd.Flags().GetStringArray("env-from-file") // run has defined it
	for _, file := range slices.Backward(files) {
		variables, err := compose.ReadEnvFile(file)
		if err != nil {
			return usagef("give a file with one NAME=VALUE on each line", "--env-from-file: %v", err)
		}
		req.Env = slices.Concat(variables, req.Env)
	}
	return replaceEntrypoint(cmd, req)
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
func (op *operation) planOneOff(ctx context.Context, req api.OneOffRequest) (api.OneOffPlan, error) {
	if len(req.Command) == 0 {
		return api.OneOffPlan{Job: true}, nil
	}
	plan, err := op.client.PlanOneOff(ctx, req)
	if api.CodeOf(err) == api.CodeNotFound && req.Node == "" {
		return api.OneOffPlan{Job: true}, nil
	}
	return plan, err
}

func (op *operation) runOneOff(cmd *cobra.Command, req api.OneOffRequest, plan api.OneOffPlan) error {
	switch {
	case op.dryRun && op.json:
		return op.printJSON(plan)
	case op.dryRun:
		fmt.Fprintf(op.out, "The command would run on %s.\n", oneLine(plan.Node))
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
	to := op.out
	if line.Stream == "stderr" || op.json {
		to = op.err
	}
	if !line.Cut {
		line.Text += "\n"
	}
	fmt.Fprint(to, line.Text)
}
