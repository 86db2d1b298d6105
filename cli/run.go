package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// runKind is the kind of operation that runs a job by hand.
const runKind = "run"

// jobLook is the interval at which a running job is polled.
const jobLook = 200 * time.Millisecond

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

// followJob shows the output of the job run that reply's generation started, until the run ends.
func (op *operation) followJob(ctx context.Context, reply api.DeployReply) error {
	if op.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, op.timeout)
		defer cancel()
	}
	name, began := op.req.Services[0], op.now()
	for again := newRetry(op.patience(watchPatience)); ctx.Err() == nil; wait.For(ctx, jobLook) {
		look := time.Now()
		status, err := op.client.Status(ctx, op.req.System, false)
		if err == nil {
			err = op.showOutput(ctx) // after the status, so that a finished job's output is complete
		}
		if err != nil && ctx.Err() == nil && !again.wait(ctx) {
			return withHint(err, "the job goes on; see isonomia status on another node")
		}
		if err != nil || status.Generation < reply.Generation {
			continue
		}
		again = newRetry(op.patience(watchPatience))
		i := slices.IndexFunc(status.Instances, func(in api.Instance) bool {
			return in.Service == name && in.Run != nil && in.Run.Generation == reply.Generation
		})
		if i < 0 {
			return &api.Error{Code: api.CodeConflict, Where: name, Message: "the run of " + name + " was cut off by another change", Hint: "see isonomia history"}
		}
		switch in := status.Instances[i]; in.Run.Outcome {
		case api.RunDone:
			op.sayf("%s in %s.", op.paint().green("Done"), op.now().Sub(began).Round(100*time.Millisecond))
			return op.result(reply, api.RunDone, "")
		case api.RunFailed:
			code := op.fail(&api.Error{Code: api.CodeFailed, Where: name, Message: fmt.Sprintf("job %s failed on %s: %s", name, in.Node, in.Run.Reason)})
			return exitStatus(max(code, in.Run.ExitCode))
		}
		wait.Rest(ctx, look) // poll less often if a long log makes it expensive
	}
	return &api.Error{Code: api.CodeFailed, Message: "stopped waiting; the job goes on", Hint: "see isonomia status, and isonomia logs --follow " + name}
}

// logPlaces records how much of a log was shown.
type logPlaces struct {
	since   time.Time // all earlier lines were shown
	streams map[string]logPlace
}

// logPlace is a time, and how many lines of a stream with that time were shown.
type logPlace struct {
	at    time.Time
	lines int
}

// streamLag is how far stdout and stderr may lag behind each other in a log.
const streamLag = 5 * time.Second

// skipOutput notes where the job's log ends before the run, by the clock of the job's node.
func (op *operation) skipOutput(ctx context.Context) {
	op.shown.streams = map[string]logPlace{}
	for line, err := range op.client.Logs(ctx, api.LogQuery{System: op.req.System, Service: op.req.Services[0], Tail: 1}) {
		if err == nil { // else earlier runs are shown, too
			op.shown.since = line.At.Add(time.Nanosecond)
		}
	}
}

// showOutput shows the lines of the job that were not shown yet.
func (op *operation) showOutput(ctx context.Context) error {
	read, to := map[string]logPlace{}, map[string]io.Writer{"stdout": op.talk(), "stderr": op.err}
	for line, err := range op.client.Logs(ctx, api.LogQuery{System: op.req.System, Service: op.req.Services[0], Tail: -1, Since: op.shown.since}) {
		if err != nil {
			return err
		}
		place, shown := logPlace{line.At, 1}, op.shown.streams[line.Stream]
		if last := read[line.Stream]; last.at.Equal(line.At) {
			place.lines += last.lines
		}
		if read[line.Stream] = place; to[line.Stream] == nil || cmp.Or(place.at.Compare(shown.at), place.lines-shown.lines) <= 0 {
			continue
		}
		if !line.Cut {
			line.Text += "\n"
		}
		fmt.Fprint(to[line.Stream], line.Text)
		if op.shown.streams[line.Stream] = place; line.At.Sub(op.shown.since) > streamLag {
			op.shown.since = line.At.Add(-streamLag)
		}
	}
	return nil
}
