package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

func newSnapshotsCommand(c *console) *cobra.Command {
	var system string
	var latest, copies bool
	cmd := &cobra.Command{
		Use:   "snapshots [SERVICE]",
		Short: "List the snapshots of volumes and databases",
		Long: "List the snapshots of one volume or service, or of all, newest first. The table shows each snapshot's age and size, the disk\n" +
			"space that it added (STORED), the nodes that store a copy, the result and duration of its test restore (VERIFIED), and why\n" +
			"it was taken. A snapshot marked as stray is kept for manual recovery, and is never treated as the newest snapshot.\n\n" +
			"A second table lists the other copies of the data: the live data, replicas, old copies on former nodes, and backups.",
		Example:           "  isonomia snapshots\n  isonomia snapshots uploads --json | jq '.[0].holders'",
		Args:              between(0, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			service := strings.Join(args, "")
			if copies {
				return c.showDataCopies(cmd.Context(), client, system, service)
			}
			list, err := client.Snapshots(cmd.Context(), system, service)
			if err != nil {
				return err
			}
			if latest {
				list = api.NewestSnapshots(list)
			}
			if c.json {
				return printList(c, list)
			}
			if !latest {
				defer c.printNonSnapshotCopies(cmd.Context(), client, system, service)
			}
			if len(list) == 0 && service != "" && c.sayWhereDataIs(cmd.Context(), client, system, service) {
				return nil
			}
			if len(list) == 0 && service != "" {
				c.sayf("There are no snapshots of a service %q. To list the snapshots of all services: isonomia snapshots", service)
				return nil
			}
			if len(list) == 0 {
				c.sayf("There are no snapshots. Take one: isonomia snapshot SERVICE")
				return nil
			}
			_, err = c.out.Write([]byte(renderSnapshots(list, c.labels, c.now(), c.paint(), c.wrapWidth()) + c.prepare(walCoverageNotes(list, c.now().Location())+testRestoreNotes(list))))
			return err
		}),
	}
	systemFlag(cmd, &system)
	cmd.Flags().BoolVar(&latest, "latest", false, "show only the newest snapshot of each service")
	cmd.Flags().BoolVar(&copies, "copies", false, "list every copy of the data, on every node and backup remote; this also works with --json")
	cmd.MarkFlagsMutuallyExclusive("latest", "copies")
	cmd.AddCommand(newSnapshotSalvageCommand(c), newSnapshotDiffCommand(c), newSnapshotExportCommand(c), newSnapshotImportCommand(c), newSnapshotResolveCommand(c))
	return cmd
}

// sayWhereDataIs leads from a service to the snapshots of the volumes and databases that it uses, and reports whether there are any such.
func (c *console) sayWhereDataIs(ctx context.Context, client *api.Client, system, service string) bool {
	status, _ := client.Status(ctx, system, false) // the caller has a message that needs no status
	for _, store := range status.UsedData[service] {
		c.sayf("%s has no snapshots of its own, and uses %s: isonomia snapshots %[2]s", oneLine(service), oneLine(store))
	}
	return len(status.UsedData[service]) > 0
}

func renderSnapshots(list []api.Snapshot, labels label.Set, now time.Time, p painter, width int) string {
	var t table
	t.head(p, "SERVICE", "NUMBER", "AGO", "SIZE", "STORED", "FILES", "COPIES", "ID", "VERIFIED", "WHY")
	last, several := map[string]string{}, map[string]bool{} // containers, by service: each numbers its snapshots
	for _, s := range list {
		several[s.Service] = several[s.Service] || last[s.Service] != "" && last[s.Service] != s.Container
		last[s.Service] = s.Container
	}
	for _, s := range list {
		if several[s.Service] {
			s.Service += "/" + s.Container
		} else {
			s.Service = labels.Name(s.Service) // what a user writes before @NUMBER
		}
		t.row(plain(s.Service), plain(number(s.Generation)), plain(ago(now, s.At)), plain(byteSize(s.Size)), plain(byteSize(s.Stored)),
			plain(strconv.FormatInt(s.Files, 10)), plain(holdersOf(s)), cell{s.ID[:min(len(s.ID), 12)], p.dim}, snapshotVerificationCell(s, p), plain(strayMark(s)+cmp.Or(s.ShownWhy, s.Why)+incompleteMark(s, labels)))
	}
	return t.render(width)
}

func incompleteMark(s api.Snapshot, labels label.Set) string {
	if len(s.CutLacks) == 0 {
		return ""
	}
	var lacks []string
	for _, service := range s.CutLacks {
		lacks = append(lacks, labels.Of(service))
	}
	return "; incomplete: no snapshot of " + strings.Join(lacks, ", ") + " from that moment"
}

func strayMark(s api.Snapshot) string {
	if s.Stray {
		return "stray: "
	}
	return ""
}

func newSnapshotCommand(c *console) *cobra.Command {
	var system, why string
	var dryRun, newDisk bool
	cmd := &cobra.Command{
		Use:   "snapshot [SERVICE...]",
		Short: "Take a snapshot of volumes and databases",
		Long: "Take a snapshot of the given volumes or services. If you name none, the command takes a snapshot of every volume and\n" +
			"database that Isonomia manages in the project. The volumes of one application are captured at the same moment.\n\n" +
			"Databases with one of Isonomia's built-in types are copied while they run. A volume or directory that a process writes to is\n" +
			"copied in two steps. The first step copies the files while the service runs. The second step briefly stops or freezes the\n" +
			"service, and copies what has changed in the meantime.",
		Example:           "  isonomia snapshot\n  isonomia snapshot uploads\n  isonomia snapshot --why 'before the migration' db_data uploads --json",
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			if newDisk && len(args) != 1 {
				return &api.Error{Code: api.CodeUsage, Message: "--new-disk needs exactly one host path", Hint: "For example: isonomia snapshot --new-disk /srv/uploads"}
			}
			if len(args) == 0 {
				var err error
				if args, err = servicesToSnapshot(cmd.Context(), client, system); err != nil {
					return err
				}
			}
			var requests []api.SnapshotRequest
			for _, service := range args {
				requests = append(requests, api.SnapshotRequest{System: system, Service: service, Why: why, NewDisk: newDisk})
			}
			if dryRun {
				return showDryRun(cmd.Context(), c, client.PlanSnapshot, requests...)
			}
			var taken []api.SnapshotTaken
			_, err := runRequestsOnNode(cmd.Context(), client, api.StepSnapshot, groupSnapshotRequests(cmd.Context(), client, requests), func(first api.SnapshotTaken) {
				for _, s := range append([]api.SnapshotTaken{first}, first.With...) {
					s.With = nil
					taken = append(taken, s)
					if !c.json {
						c.sayf("%s", snapshotText(s))
					}
				}
			})
			if err != nil {
				return err
			}
			if c.json {
				slices.SortStableFunc(taken, func(a, b api.SnapshotTaken) int { return slices.Index(args, a.Service) - slices.Index(args, b.Service) })
				return printList(c, taken)
			}
			if len(taken) == 0 {
				c.sayf("No service of system %s has managed state (data that Isonomia snapshots).", system)
			}
			return nil
		}),
	}
	systemFlag(cmd, &system)
	addDryRunFlag(cmd, &dryRun)
	cmd.Flags().BoolVar(&newDisk, "new-disk", false, "accept that the given host path is on another file system, because you have moved its data there")
	cmd.Flags().StringVar(&why, "why", "", "`REASON` to show in isonomia snapshots")
	return cmd
}

// servicesToSnapshot returns the services with managed state. It fails for a system without services, whose volumes
// may well have data that the caller believes to be saved.
func servicesToSnapshot(ctx context.Context, client *api.Client, system string) ([]string, error) {
	status, err := client.Status(ctx, system, true)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(status.Instances, func(in api.Instance) bool { return !in.Obsolete }) {
		return nil, &api.Error{Code: api.CodeNotFound, Message: "no snapshot was taken, because nothing is deployed as system " + system,
			Hint: "Take the snapshot before isonomia down, or use isonomia stop instead. isonomia backup run also saves undeployed data."}
	}
	return new(status.ManagedStores()).Services(), nil
}

func snapshotText(s api.SnapshotTaken) string {
	what := fmt.Sprintf("Saved snapshot %d of %s on %s: %s in %s, %s new", s.Generation, oneLine(s.Service), oneLine(s.Node), byteSize(s.Size),
		count(int(s.Files), "file"), byteSize(s.Stored))
	if !s.New {
		what = fmt.Sprintf("%s has not changed since snapshot %d", oneLine(s.Service), s.Generation)
	}
	if s.Pause > 0 {
		what += fmt.Sprintf("; the service was interrupted for %v", s.Pause.Round(time.Millisecond))
	}
	if len(s.LeftOut) > 0 {
		what += "; not in the snapshot: " + oneLine(strings.Join(s.LeftOut, ", "))
	}
	return what + "."
}

func newRestoreCommand(c *console) *cobra.Command {
	var system, node, path string
	var yes, takeOver, force, dryRun, empty, together bool
	var from restoreSourceFlags
	cmd := &cobra.Command{
		Use:   "restore [SERVICE[@NUMBER]]",
		Short: "Restore volumes and databases from a snapshot or backup",
		Long: "Replace the data of a volume or service with a snapshot. The command uses the newest snapshot, unless NUMBER names\n" +
			"another snapshot.\n\n" +
			"Without SERVICE, every volume and database that has a snapshot is restored. Those that belong to one application are\n" +
			"restored together, to the newest moment at which all of them were saved. With --together, the other volumes and databases of\n" +
			"SERVICE's application are restored to the moment of SERVICE's snapshot. After --together, you can also list each of them\n" +
			"with its snapshot number.\n\n" +
			"A restore stops the services that use the data, and saves the current data as a new snapshot. It then loads and verifies the\n" +
			"old snapshot, and starts the services again. Nothing is lost, because everything that was written after the old snapshot is\n" +
			"in the new snapshot. If any step fails, the data stays as it was.\n\n" +
			"With --path, only that file or directory is restored, with its owner, permissions, times and attributes, and no service\n" +
			"stops. A directory gets the files that it lacks or that differ, and keeps all others. The command asks only before it\n" +
			"replaces a file, whose current version is then not kept. It refuses to restore the files of a database.\n\n" +
			"With --node, the service also moves to that node.\n\n" +
			"With --take-over, a service whose node is down continues on another node, from the snapshot. Data that was written after the\n" +
			"snapshot stays on the old node. If the service has a lease (a time-limited permission to run), the command first waits until\n" +
			"the lease expires. A service without a lease may still be running on the old node, so switch that machine off if you can.\n" +
			"For a PostgreSQL server or one of its databases, a replica that is in sync is promoted instead, unless you give a\n" +
			"NUMBER. Without SERVICE, all services whose data is on failed nodes continue, from snapshots of the same moment.\n\n" +
			"With --from-system or --from-backup, the snapshot is first copied from another deployed project or from a backup. NUMBER\n" +
			"is then the snapshot's number in that source, and the source does not change. A database in a container image, as in a\n" +
			"Compose file, gets the users and passwords of the source along with the data, and the command warns you of that. A service\n" +
			"with one of Isonomia's built-in database types keeps its own owners, roles and passwords.\n\n" +
			"With --at, a service of type postgresql, or one of its databases, is restored to any point in time that its WAL archive\n" +
			"covers, in the cluster or on a backup remote. TIME is local time, unless it has an offset as in RFC 3339 or in the output of\n" +
			"psql.",
		Example: "  isonomia restore uploads --dry-run\n" +
			"  isonomia restore uploads@12 --yes\n" +
			"  isonomia restore uploads@12 --path 2027/cat.jpg\n" +
			"  isonomia restore uploads@12 --node n3\n" +
			"  isonomia restore uploads --take-over\n" +
			"  isonomia restore uploads --system staging --from-system prod\n" +
			"  isonomia restore uploads --from-backup 2026-12-24\n" +
			"  isonomia restore db --at '2026-12-29 14:03:05'",
		Args: func(cmd *cobra.Command, args []string) error {
			if together {
				return nil
			}
			return between(0, 1)(cmd, args)
		},
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			if needsService := node != "" || together || takeOver && from.isSet(); needsService && len(args) == 0 {
				return usagef("for example isonomia restore uploads@12 --node n3", "--node, --together, and --take-over from another system or a backup are for one service, and none was named")
			}
			if empty && len(args) == 0 {
				return usagef("name the service", "--empty is for one service, and none was named")
			}
			if cmd.Flags().Changed("path") && (len(args) == 0 || path == "") { // an unset shell variable must not restore all data
				return usagef("for example isonomia restore uploads@12 --path cat.jpg", "--path needs a value, and the name of a volume or service")
			}
			if force && !takeOver {
				return usagef("add --take-over", "--force is for a take-over, so it needs --take-over")
			}
			if err := from.check(cmd); err != nil {
				return err
			}
			var named []string
			if len(args) > 0 {
				service, _, _ := strings.Cut(args[0], "@")
				named = []string{service}
			}
			if err := c.sureOfSystem(cmd.Context(), cmd, client, named); err != nil {
				return err
			}
			if empty {
				return c.startServiceWithoutData(cmd.Context(), client, api.StartEmptyRequest{System: system, Service: args[0], DryRun: dryRun}, yes)
			}
			asked, err := parseRestoreArgs(api.RestoreRequest{System: system, TakeOver: takeOver, Force: force}, args, together)
			if err != nil {
				return err
			}
			if path != "" {
				return c.restorePath(cmd.Context(), client, api.RestorePathRequest{System: asked.System, Service: asked.Service, Path: path, Generation: asked.Generation,
					FromSystem: from.system, FromBackup: backupSelectorWithZone(from.backup), Remote: from.remote, Replace: yes, DryRun: dryRun})
			}
			if node != "" {
				return c.restoreOnto(cmd.Context(), asked, node, yes, dryRun)
			}
			wanted := []api.RestoreRequest{asked}
			if from.isSet() {
				wanted, err = from.copySnapshots(cmd.Context(), c, client, asked, yes)
			} else if len(args) == 0 || together {
				wanted, err = client.PlanWholeRestore(cmd.Context(), api.WholeRestoreRequest(asked))
			}
			if err != nil {
				return err
			}
			if dryRun {
				return showDryRun(cmd.Context(), c, client.PlanRestore, restoreOfEachMember(wanted...)...)
			}
			if !yes && !from.isSet() {
				if err := c.confirmRestore(cmd.Context(), client, wanted); err != nil {
					return err
				}
			}
			if takeOver && !force && !c.json {
				c.sayf("If %s has a lease (a time-limited permission to run on its old node), this waits until it expires.", strings.Join(restoredServices(wanted), " or "))
			}
			groups, err := restoreAll(cmd.Context(), client, wanted, func(one api.Restored) {
				if !c.json {
					sayRestored(c, one)
				}
			})
			if api.CodeOf(err) == api.CodeUnreachable {
				err = withHint(err, "the restore may have been carried out, and a second one would replace what was written since: see isonomia events before you repeat it")
			}
			if !c.json {
				printUndoCommands(c, groups)
			}
			switch {
			case err != nil || !c.json:
				return err
			case len(args) == 1 && !together:
				return c.printJSON(groups[0][0])
			}
			return printList(c, slices.Concat(groups...))
		}),
	}
	systemFlag(cmd, &system)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().StringVar(&node, "node", "", "also move the service to this `NODE`")
	cmd.Flags().BoolVar(&takeOver, "take-over", false, "continue the service on another node, because its own node is down")
	cmd.Flags().BoolVar(&force, "force", false, "with --take-over: do not wait until the lease has expired; use this only if the failed machine is switched off")
	from.register(cmd)
	addDryRunFlag(cmd, &dryRun)
	cmd.MarkFlagsMutuallyExclusive("node", "take-over")
	cmd.Flags().BoolVar(&together, "together", false, "also restore the application's other volumes and databases, to the same moment")
	cmd.Flags().BoolVar(&empty, "empty", false, "start the service without data, because its data was lost with a removed node")
	for _, source := range []string{"node", "take-over", "from-system", "from-backup", "at"} {
		cmd.MarkFlagsMutuallyExclusive("empty", "together", source)
	}
	cmd.Flags().StringVar(&path, "path", "", "restore only the file or directory at this `PATH` within the data, without stopping any service")
	for _, other := range []string{"node", "take-over", "together", "empty", "at"} {
		cmd.MarkFlagsMutuallyExclusive("path", other)
	}
	return cmd
}

// restoreAll performs restores in order, and returns the results of each group. A take-over ends with the command, so that Ctrl-C can withdraw it
// while it waits for a lease.
func restoreAll(ctx context.Context, client *api.Client, wanted []api.RestoreRequest, each func(api.Restored)) (done [][]api.Restored, err error) {
	note := func(first api.Restored) {
		group := append([]api.Restored{first}, *cmp.Or(first.With, &[]api.Restored{})...)
		group[0].With = nil
		done = append(done, group)
		for _, one := range group {
			each(one)
		}
	}
	if !wanted[0].TakeOver {
		for i := range wanted {
			wanted[i].Continues = i > 0
		}
		_, err = runRequestsOnNode(ctx, client, api.StepRestore, wanted, note)
		return done, err
	}
	for i, req := range wanted {
		req.MoreFollow = i < len(wanted)-1
		one, err := client.Restore(ctx, req)
		if err != nil {
			return nil, err
		}
		note(one)
	}
	return done, nil
}

// restoreOnto restores a snapshot on another node. That is a deployment, so it plans, asks and watches like one.
func (c *console) restoreOnto(ctx context.Context, asked api.RestoreRequest, node string, yes, dryRun bool) error {
	op := &operation{console: c, kind: restoreKind, yes: yes, dryRun: dryRun}
	op.req = api.PlanRequest{System: asked.System, Services: []string{asked.Service}, Node: node, Snapshot: asked.Generation}
	if err := op.begin(ctx); err != nil {
		return err
	}
	return op.execute(ctx)
}

// parseRestoreArgs adds the services and snapshots that the arguments name to req.
func parseRestoreArgs(req api.RestoreRequest, args []string, together bool) (api.RestoreRequest, error) {
	if together {
		req.With = &api.Stores{}
	}
	for i, arg := range args {
		switch service, generation, err := parseGeneration(arg); {
		case err != nil:
			return req, err
		case i == 0:
			req.Service, req.Generation = service, generation
		default:
			*req.With = append(*req.With, api.Store{Service: service, Generation: generation})
		}
	}
	return req, nil
}

func restoredServices(reqs []api.RestoreRequest) (names []string) {
	for _, r := range reqs {
		names = append(names, oneLine(r.Service))
	}
	return names
}

func sayRestored(c *console, done api.Restored) {
	if done.Node == "" {
		if p := done.Promotion; p != nil {
			c.sayf("The replica of %s on %s becomes its primary: %s. See isonomia status.", oneLine(done.Service), oneLine(p.Node), p.Loss())
		} else if done.Undeployed {
			c.sayf("%s is not deployed, and continues from snapshot %d (%s) when you deploy it again.", oneLine(done.Service), done.Generation, byteSize(done.Size))
		} else {
			c.sayf("%s continues from snapshot %d (%s); see isonomia status.", oneLine(done.Service), done.Generation, byteSize(done.Size))
		}
		if done.Destination != "" {
			c.sayf("%s", oneLine(done.Destination))
		}
		if done.MayRunOn != "" {
			c.sayf("The service may still be running on %s, which cannot be reached. That node stops the service when it learns of the take-over, and keeps its copy of the data.", oneLine(done.MayRunOn))
		}
		return
	}
	c.sayf("%s on %s has the data of snapshot %d again (%s). The list of snapshots shows the restored data as snapshot %d. The service was stopped for %v.", oneLine(done.Service), oneLine(done.Node),
		done.Generation, byteSize(done.Size), done.Now, done.Pause.Round(time.Millisecond))
	if p := done.HostPath; p != nil {
		c.sayf("Files in %s: %d deleted, %d replaced, %d brought back.", oneLine(p.Path), p.Deleted, p.Replaced, p.Added)
	}
	if done.Warning != "" {
		c.sayf("warning: %s", oneLine(done.Warning))
	}
	if done.Omitted != "" {
		c.sayf("All tables are restored, but the following could not be rebuilt from them: %s. Fix the cause, and rebuild what is missing.", oneLine(done.Omitted))
	}
	if done.SetAside != "" {
		c.sayf("Damaged data that is in no snapshot was set aside as %s. It is kept until you run isonomia gc --strays.", oneLine(done.SetAside))
	}
}

// parseGeneration splits SERVICE@NUMBER. The number is 0 if there is none.
func parseGeneration(arg string) (service string, generation uint64, err error) {
	service, text, given := strings.Cut(arg, "@")
	if given {
		if generation, err = strconv.ParseUint(text, 10, 64); err != nil || generation == 0 {
			return "", 0, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%q is not the number of a snapshot", text), Hint: "Write SERVICE@NUMBER. isonomia snapshots lists the numbers."}
		}
	}
	if service == "" {
		return "", 0, &api.Error{Code: api.CodeUsage, Message: "the name of the service is missing", Hint: "Write SERVICE or SERVICE@NUMBER."}
	}
	return service, generation, nil
}

func holdersOf(s api.Snapshot) string {
	if s.Remote != "" {
		s.Holders = append(slices.Clone(s.Holders), "remote "+s.Remote)
	}
	return strings.Join(s.Holders, ",")
}
