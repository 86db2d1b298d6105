package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
)

// runKind is the kind of operation that runs a job by hand.
const runKind = api.KindRun

func newRunCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: runKind}
	return op.adjustment(&cobra.Command{
		Use:   "run JOB [-- ARGUMENT...]",
		Short: "Run a job now, and show its output",
		Long: "Run a deployed job now, whether it has a schedule or not, and show its output while it runs. The arguments are added to its\n" +
			"command, for this run only. The job's exit code becomes that of this command.\n\n" +
			"Ctrl-C ends only the waiting: the job goes on.",
		Example: "  isonomia run migrate\n  isonomia run report -- --month 2030-01",
		Args:    between(1, -1),
	}, func(args []string) error {
		op.req.Services, op.req.Args = args[:1], args[1:]
		return nil
	})
}

// followJob shows the output of a job until its run ends.
func (op *operation) followJob(ctx context.Context, d *client.Deployment) error {
	if op.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, op.timeout)
		defer cancel()
	}
	began := op.now()
	_, err := op.flows(op.client, client.Progress{Output: op.showOutput}).Watch(ctx, d)
	failed, _ := errors.AsType[*client.ServiceError](err)
	switch {
	case err == nil:
		op.sayf("%s in %s.", op.paint().green("Done"), op.now().Sub(began).Round(100*time.Millisecond))
		return op.result(d.DeployReply, api.RunDone, "")
	case failed != nil:
		return exitStatus(max(op.fail(err), failed.ExitCode))
	case ctx.Err() != nil:
		return &api.Error{Code: api.CodeFailed, Message: "stopped waiting; the job goes on", Hint: "see isonomia status, and isonomia logs --follow " + d.Services[0]}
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
