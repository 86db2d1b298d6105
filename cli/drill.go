package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func newDrillCommand(c *console) *cobra.Command {
	var req api.DrillRequest
	var accept, fresh bool
	cmd := &cobra.Command{
		Use:   "drill SERVICE",
		Short: "Test that an application comes back from a remote",
		Long: "Fetch the newest backup of a service and the rest of its application from a remote, restore it, and start all services on\n" +
			"it, cut off from production. Then run their health checks and the verify commands of their state blocks, and compare the\n" +
			"amounts of data with earlier drills. The result counts for each service with data, except those that the drill says it\n" +
			"left out. The running services are not touched.\n\n" +
			"The exit code is 1 if the drill failed, could not be tried, or found that the data have shrunk. A drill that has\n" +
			"begun goes on without this command, and isonomia events has its result.",
		Example:           "  isonomia drill db\n  isonomia drill db --random --remote offsite\n  isonomia drill db --accept-shrink\n  isonomia drill db --exempt jobs",
		Args:              between(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			req.Service = args[0]
			if accept || req.Exempt+req.Watch != "" {
				return c.acceptShrink(cmd.Context(), client, req)
			}
			if fresh {
				if err := c.backUpForDrill(cmd.Context(), client, req); err != nil {
					return err
				}
			}
			result, err := c.followDrill(cmd.Context(), client, req)
			if err != nil {
				return err
			}
			return c.showDrill(result)
		}),
	}
	systemFlag(cmd, &req.System)
	cmd.Flags().BoolVar(&fresh, "fresh", false, "first back up the service's system; its snapshots may pause or restart programs")
	cmd.Flags().BoolVar(&req.Random, "random", false, "take any backup of the service, and not the newest")
	cmd.Flags().StringVar(&req.Remote, "remote", "", "`NAME` of the remote (default: one whose drill did not pass, or was longest ago)")
	cmd.Flags().StringVar(&req.Node, "node", "", "run it on this `NODE` (default: another than the service's, if one can)")
	cmd.Flags().BoolVar(&accept, "accept-shrink", false, "run no drill, but accept the loss of data that the last one found")
	cmd.Flags().StringVar(&req.Exempt, "exempt", "", "run no drill, but let this `TABLE` shrink from now on, as a queue does")
	cmd.Flags().StringVar(&req.Watch, "watch", "", "run no drill, but end the exemption of this `TABLE`")
	cmd.MarkFlagsMutuallyExclusive("fresh", "random")
	for _, flag := range []string{"fresh", "random", "remote", "node"} {
		cmd.MarkFlagsMutuallyExclusive("accept-shrink", "exempt", "watch", flag)
	}
	return cmd
}

// backUpForDrill fails if any part does, for the drill could then pass on an older backup.
func (c *console) backUpForDrill(ctx context.Context, client *api.Client, req api.DrillRequest) error {
	c.sayf("  making a backup")
	report, err := client.RunBackupTask(ctx, api.BackupRun, api.BackupRequest{System: req.System, Name: req.Remote})
	if err != nil {
		return err
	}
	for _, o := range slices.Concat(report.Snapshots, report.Remotes) {
		if o.Failure != "" {
			return &api.Error{Code: api.CodeFailed, Message: "the backup before the drill failed: " + o.Name + ": " + o.Failure, Hint: o.Hint}
		}
	}
	return nil
}

// followDrill prints each step, and now and then how far a long one is.
func (c *console) followDrill(ctx context.Context, client *api.Client, req api.DrillRequest) (result api.Drill, _ error) {
	step, shown := "", time.Time{}
	for ev, err := range client.Drill(ctx, req) {
		switch {
		case step != "" && api.CodeOf(err) == api.CodeUnreachable:
			return result, &api.Error{Code: api.CodeUnreachable, Message: "the connection to the drill broke", Hint: "The cluster finishes or repeats it: see isonomia events."}
		case err != nil:
			return result, err
		case ev.Result != nil:
			result = *ev.Result
		case ev.Step != step:
			step, shown = ev.Step, time.Now()
			c.sayf("  %s", oneLine(step))
		case ev.Total > 0 && time.Since(shown) >= progressEvery:
			shown = time.Now()
			c.sayf("  %s: %s of %s", oneLine(step), byteSize(ev.Done), byteSize(ev.Total))
		}
	}
	return result, nil
}

func (c *console) showDrill(d api.Drill) error {
	if !c.json {
		for _, note := range d.Notes {
			c.warn(oneLine(note))
		}
		for line := range strings.SplitSeq("The "+d.String(), "\n") {
			c.sayf("%s", oneLine(c.labels.In(line)))
		}
		for _, store := range d.Stores {
			if store.Service != d.Service {
				c.sayf("  with snapshot %d of %s: %s", store.Generation, oneLine(c.labels.Of(store.Service)), store.Verdict)
			}
		}
		for _, o := range d.LeftOut {
			c.sayf("  left out %s: %s", oneLine(o.Service), oneLine(o.Reason))
		}
		if d.Verdict == api.DrillShrunk {
			c.sayf("If that is wanted: isonomia drill %s --accept-shrink; for a queue, --exempt TABLE", oneLine(d.Service))
		}
	} else if err := c.printJSON(d); err != nil {
		return err
	}
	if d.Verdict != api.DrillPassed {
		return exitStatus(1)
	}
	return nil
}

func (c *console) acceptShrink(ctx context.Context, client *api.Client, req api.DrillRequest) error {
	accepted, err := client.AcceptShrink(ctx, req)
	switch {
	case err != nil:
		return err
	case c.json:
		return c.printJSON(accepted)
	case req.Exempt+req.Watch != "":
		c.sayf("The tables of %s that may shrink: %s.", oneLine(req.Service), cmp.Or(oneLine(accepted.Exempt), "none"))
	case accepted.Shrink == "":
		c.sayf("No drill has found that the data of %s have shrunk.", oneLine(req.Service))
	default:
		c.sayf("Accepted for %s: %s.", oneLine(req.Service), oneLine(accepted.Shrink))
	}
	return nil
}
