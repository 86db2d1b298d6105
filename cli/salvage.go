package cli

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func newSnapshotSalvageCommand(c *console) *cobra.Command {
	var req api.SalvageRequest
	cmd := &cobra.Command{
		Use:   "salvage SERVICE[@NUMBER] [PATH...]",
		Short: "List or recover files that were left behind by a failover",
		Long: "Recover writes that were lost in a take-over. In a take-over, a service's node fails, and the service continues on another\n" +
			"node from a snapshot. When the failed node is online again, it saves its old copy of the data. This command lists the files\n" +
			"that exist only in that saved copy.\n\n" +
			"If you give paths, the missing files below those paths are added to the running service. The path . means all files. No file\n" +
			"is overwritten.\n\n" +
			"--dismiss clears the problem writes_lost from isonomia status, and deletes nothing.",
		Example: "  isonomia snapshots salvage uploads\n  isonomia snapshots salvage uploads 2027/01\n  isonomia snapshots salvage uploads --dismiss",
		Args:    between(1, math.MaxInt),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) (err error) {
			if req.Service, req.Generation, err = parseGeneration(args[0]); err != nil {
				return err
			}
			req.Paths = args[1:]
			if slices.Contains(req.Paths, "") {
				return usagef("write . for all files", "a path is empty")
			}
			show := c.display()
			meter := show.Meter("comparing")
			found, err := client.Salvage(cmd.Context(), req)
			meter.End()
			show.Close()
			if err != nil {
				return err
			}
			if c.json {
				return c.printJSON(found)
			}
			c.printSalvageResult(req, found)
			return nil
		}),
	}
	systemFlag(cmd, &req.System)
	cmd.Flags().BoolVar(&req.Dismiss, "dismiss", false, "clear the problem writes_lost, and keep the saved copy")
	return cmd
}

var salvageStatuses = map[api.SalvageStatus]string{
	api.SalvageMissing: "missing",
	api.SalvageFetched: "brought back",
	api.SalvagePresent: "present",
	api.SalvageTaken:   "has another version",
	api.SalvageJournal: "left out: a database's journal",
}

func (c *console) printSalvageResult(req api.SalvageRequest, found api.Salvage) {
	for _, loss := range found.Losses {
		c.sayf("%s.", oneLine(loss))
	}
	snapshot := fmt.Sprintf("%s@%d", oneLine(req.Service), found.Generation)
	switch {
	case len(found.Losses) == 0 && (found.Generation == 0 || req.Dismiss):
		c.sayf("No take-over has left writes of %s behind on a failed node.", oneLine(req.Service))
	case req.Dismiss:
		c.sayf("The report of lost writes is dismissed. Nothing was deleted.")
		return
	case found.Whole:
		c.sayf("This kind of data cannot be brought back file by file. To load the whole saved copy elsewhere: isonomia snapshots export %s", snapshot)
	case found.Generation != 0:
		c.printSalvagedFiles(snapshot, found)
	}
	if len(found.Losses) > 0 {
		c.sayf("When you are done: isonomia snapshots salvage %s --dismiss", oneLine(req.Service))
	}
}

func (c *console) printSalvagedFiles(snapshot string, found api.Salvage) {
	if len(found.Files) == 0 {
		c.sayf("%s has no new or changed file.", snapshot)
		return
	}
	var t table
	t.head(c.paint(), "FILE", "SIZE", "IN THE SERVICE")
	counts := map[api.SalvageStatus]int{}
	for _, f := range found.Files {
		counts[f.Status]++
		t.row(plain(f.Path), plain(byteSize(f.Size)), plain(salvageStatuses[f.Status]))
	}
	fmt.Fprintf(c.out, "\n%s\n", t.render(c.wrapWidth()))
	if found.More {
		c.sayf("Only the first %d files are listed.", len(found.Files))
	}
	if n := counts[api.SalvageMissing]; n > 0 {
		c.sayf("To bring back %s: isonomia snapshots salvage %s .", count(n, "missing file"), snapshot)
	}
	if counts[api.SalvageTaken] > 0 {
		c.sayf("To compare the files that exist in two versions: isonomia snapshots resolve %s", snapshot)
	}
}

// startServiceWithoutData implements "restore --empty", which starts a service without its data.
func (c *console) startServiceWithoutData(ctx context.Context, client *api.Client, req api.StartEmptyRequest, yes bool) error {
	if req.DryRun {
		return showDryRun(ctx, c, client.StartEmpty, req)
	}
	if !yes {
		look := req
		look.DryRun = true
		shown, err := client.StartEmpty(ctx, look)
		if err != nil {
			return err
		}
		fmt.Fprintln(c.talk(), renderActionPlan(shown, c.paint(), c.wrapWidth()))
		if err := c.confirm(ctx, "Start the service empty, without its data?"); err != nil {
			return err
		}
	}
	done, err := client.StartEmpty(ctx, req)
	if err != nil {
		return err
	}
	return c.printJSONOrSayf(done, "%s starts empty; see isonomia status.", oneLine(req.Service))
}
