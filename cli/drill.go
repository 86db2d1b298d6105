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
		Short: "Test that an application can be restored from its backup",
		Long: "Run a restore drill, which tests that an application can be restored from its backup. The drill downloads the newest backup\n" +
			"of a service, and of the rest of its application, from a remote (a backup destination). It restores the data, and starts the\n" +
			"application's services in a sandbox that is isolated from production. The running services are not affected.\n\n" +
			"The drill then runs the health checks and your verify commands, and compares the amount of data with earlier drills. The\n" +
			"result applies to every volume and database of the application, except those that the drill reports as left out.\n\n" +
			"The exit code is 1 if the drill failed, could not be run, or found that the data has shrunk. A drill that has started\n" +
			"continues if you interrupt this command, and isonomia events shows its result.",
		Example: "  isonomia drill db\n  isonomia drill db --random --remote offsite\n  isonomia drill db --accept-shrink\n  isonomia drill db --exempt jobs",
		Args:    between(1, 1),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			req.Service = args[0]
			if accept || req.Exempt+req.Watch != "" {
				return c.acceptDrillDataShrinkage(cmd.Context(), client, req)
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
	cmd.Flags().BoolVar(&fresh, "fresh", false, "make a new backup of the project first; its snapshots may pause or restart services")
	cmd.Flags().BoolVar(&req.Random, "random", false, "test a randomly chosen backup of the service instead of the newest backup")
	cmd.Flags().StringVar(&req.Remote, "remote", "", "`NAME` of the backup remote (default: a remote whose last drill did not pass, or else the least recently tested)")
	cmd.Flags().StringVar(&req.Node, "node", "", "run the drill on this `NODE` (default: a node other than the service's own, if possible)")
	cmd.Flags().BoolVar(&accept, "accept-shrink", false, "instead of running a drill, accept the decrease in data that the last drill found")
	cmd.Flags().StringVar(&req.Exempt, "exempt", "", "instead of running a drill, allow this `TABLE` to shrink from now on, for example because it is a queue")
	cmd.Flags().StringVar(&req.Watch, "watch", "", "instead of running a drill, undo --exempt for this `TABLE`")
	cmd.MarkFlagsMutuallyExclusive("fresh", "random")
	for _, flag := range []string{"fresh", "random", "remote", "node"} {
		cmd.MarkFlagsMutuallyExclusive("accept-shrink", "exempt", "watch", flag)
	}
	return cmd
}

// backUpForDrill makes a fresh backup for a restore drill. A partial failure is an error, or the drill could pass on an older backup.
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

// followDrill runs a restore drill, and prints each step, with periodic progress for long steps.
func (c *console) followDrill(ctx context.Context, client *api.Client, req api.DrillRequest) (result api.Drill, _ error) {
	step, shown := "", time.Time{}
	for ev, err := range client.Drill(ctx, req) {
		switch {
		case step != "" && api.CodeOf(err) == api.CodeUnreachable:
			return result, &api.Error{Code: api.CodeUnreachable, Message: "the connection to the node was lost during the restore drill", Hint: "The cluster finishes or repeats the drill. For the result, see isonomia events."}
		case err != nil:
			return result, err
		case ev.Result != nil:
			result = *ev.Result
		case ev.Step != step:
			step, shown = ev.Step, time.Now()
			c.sayf("  %s", oneLine(step))
		case ev.Total > 0 && time.Since(shown) >= progressInterval:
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
			c.sayf("%s", oneLine(line))
		}
		for _, store := range d.Stores {
			if store.Service != d.Service {
				c.sayf("  with snapshot %d of %s: %s", store.Generation, oneLine(store.Service), store.Verdict)
			}
		}
		for _, o := range d.LeftOut {
			c.sayf("  left out %s: %s", oneLine(o.Service), oneLine(o.Reason))
		}
		if d.Verdict == api.DrillShrunk {
			c.sayf("If the data was deleted on purpose: isonomia drill %s --accept-shrink; for a table that is a queue, use --exempt TABLE", oneLine(d.Service))
		}
	} else if err := c.printJSON(d); err != nil {
		return err
	}
	if d.Verdict != api.DrillPassed {
		return exitStatus(1)
	}
	return nil
}

func (c *console) acceptDrillDataShrinkage(ctx context.Context, client *api.Client, req api.DrillRequest) error {
	accepted, err := client.AcceptShrink(ctx, req)
	switch {
	case err != nil:
		return err
	case c.json:
		return c.printJSON(accepted)
	case req.Exempt+req.Watch != "":
		c.sayf("The tables of %s that may shrink without failing a restore drill: %s.", oneLine(req.Service), cmp.Or(oneLine(accepted.Exempt), "none"))
	case accepted.Shrink == "":
		c.sayf("No drill has found that the data of %s has shrunk.", oneLine(req.Service))
	default:
		c.sayf("Accepted for %s: %s.", oneLine(req.Service), oneLine(accepted.Shrink))
	}
	return nil
}
