package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func newAbortCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: deployKind}
	cmd := &cobra.Command{
		Use:               "abort",
		Short:             "Stop the running deployment and go back to what ran before",
		Example:           "  isonomia abort\n  isonomia abort --no-wait --system staging",
		Args:              noArguments,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := op.connect(); err != nil {
				return err
			}
			return op.abort(cmd.Context())
		},
	}
	systemFlag(cmd, &op.req.System)
	cmd.Flags().BoolVar(&op.noWait, "no-wait", false, "return at once, without waiting for the end")
	cmd.Flags().DurationVar(&op.timeout, "timeout", 0, "stop waiting after this `DURATION` (default: wait until it ends)")
	return cmd
}

func (op *operation) abort(ctx context.Context) error {
	running, err := op.running(ctx)
	if err != nil {
		return err
	}
	proposal, err := newProposal()
	if err != nil {
		return err
	}
	err = op.client.Abort(ctx, api.AbortRequest{System: op.req.System, Proposal: proposal})
	if err != nil {
		return err
	}
	reply := api.DeployReply{System: op.req.System, Generation: running.Generation, Intent: running.Intent}
	op.sayf("Aborting generation %d.", running.Generation)
	if op.noWait {
		return op.result(reply, "aborted", "")
	}
	w := &watcher{console: op.console, client: op.client, system: op.req.System, intent: running.Intent, generation: running.Generation, kind: op.kind}
	last, err := w.follow(ctx, op.timeout)
	if err != nil && api.CodeOf(err) != api.CodeAborted {
		return err
	}
	if last.Outcome == "aborted" {
		op.sayf("Aborted; generation %d runs.", last.Status.Generation)
	}
	return op.result(reply, last.Outcome, last.Why)
}

// running finds the newest intent that has no outcome yet.
func (op *operation) running(ctx context.Context) (api.HistoryEntry, error) {
	entries, err := op.client.History(ctx, op.req.System, true)
	if err != nil {
		return api.HistoryEntry{}, err
	}
	newestFirst(entries)
	for _, e := range entries {
		if e.Outcome == "running" {
			return e, nil
		}
	}
	return api.HistoryEntry{}, &api.Error{Code: api.CodeConflict, Where: op.req.System, Message: "no deployment of system " + op.req.System + " is under way",
		Hint: "to undo a finished deployment, use isonomia rollback"}
}

// patience returns how long to retry: d, or the shorter limit that a test has set.
func (c *console) patience(d time.Duration) time.Duration {
	if c.impatience > 0 {
		return min(d, c.impatience)
	}
	return d
}
