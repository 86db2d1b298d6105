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
)

func newBackupCommand(c *console) *cobra.Command {
	return withSubcommands(&cobra.Command{
		Use:   "backup",
		Short: "Back up the cluster to S3, SFTP or a directory",
		Long: "Manage backups outside the cluster. Backups are stored on a remote, which is an S3 bucket, an SFTP server or a directory.\n" +
			"Once you have added a remote, the cluster backs itself up automatically.\n\n" +
			"A backup is encrypted. It contains the deployments, secrets, images and packages, and the data of all volumes and databases\n" +
			"that Isonomia manages. See docs/guides/BACKUP.md.",
		Example: "  isonomia backup remote add nas file:///mnt/nas/isonomia\n  isonomia backup run\n  isonomia backup status",
	}, newRemoteCommand(c), newBackupRunCommand(c), newBackupStatusCommand(c), newBackupListCommand(c), newBackupCheckCommand(c), newBackupPruneCommand(c),
		withFileArguments(newBackupFetchCommand(c)))
}

func newBackupRunCommand(c *console) *cobra.Command {
	var req api.BackupRequest
	cmd := backupTaskCommand(c, api.BackupRun, &req, &cobra.Command{
		Short: "Take snapshots now, and upload them to the backup remotes",
		Long: "Take a snapshot of every volume and database that Isonomia manages, even if it is stopped or undeployed, and make a\n" +
			"backup on every writable remote (backup destination).\n" +
			"Containers and programs whose files are snapshotted are briefly paused or restarted.\n\n" +
			"The exit code is 1 if a snapshot or a remote fails. Everything else is still backed up. The backup continues if you\n" +
			"interrupt this command, or if the cluster's leader changes.",
		Example: "  isonomia backup run\n  isonomia backup run --remote nas --json",
	})
	cmd.Flags().StringVar(&req.System, "system", "", "take new snapshots only of the system (deployed project) with this `NAME`")
	return cmd
}

func newBackupCheckCommand(c *console) *cobra.Command {
	var req api.BackupRequest
	cmd := backupTaskCommand(c, api.BackupCheck, &req, &cobra.Command{
		Short: "Check that the backups are complete and undamaged",
		Long: "Check that each remote (backup destination) contains all the data that its backups need, and read a random 256 MiB of that\n" +
			"data. The cluster also runs this check every day.\n\n" +
			"The exit code is 1 if the check finds damage. The cluster then uploads the damaged data again, if it still has a copy.",
		Example: "  isonomia backup check\n  isonomia backup check --read-data --remote nas",
	})
	cmd.Flags().BoolVar(&req.ReadData, "read-data", false, "download and verify all data")
	return cmd
}

func backupTaskCommand(c *console, task api.BackupTask, req *api.BackupRequest, cmd *cobra.Command) *cobra.Command {
	cmd.Use, cmd.Args = string(task), noArguments
	cmd.Flags().StringVar(&req.Name, "remote", "", "use only the backup remote with this `NAME`")
	cmd.RunE = c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
		return runBackupTask(cmd.Context(), c, client, task, *req)
	})
	return cmd
}

func runBackupTask(ctx context.Context, c *console, client *api.Client, task api.BackupTask, req api.BackupRequest) error {
	show := c.display()
	stop := showProgress(ctx, show, func(ctx context.Context) string { return describeUploads(ctx, client) })
	report, err := client.RunBackupTask(ctx, task, req)
	stop()
	show.Close()
	switch {
	case err != nil && ctx.Err() != nil:
		return &api.Error{Code: api.CodeFailed, Message: "stopped waiting; the cluster continues the backup task in the background", Hint: "See isonomia backup remote list."}
	case err != nil:
		return err
	}
	return printBackupReport(c, report)
}

func printBackupReport(c *console, report api.BackupReport) (err error) {
	if c.json {
		err = c.printJSON(report)
	} else {
		printBackupOutcomes(c, "", report.Snapshots)
		printBackupOutcomes(c, "remote ", report.Remotes)
	}
	if err == nil && !report.OK {
		return exitStatus(exitFailed)
	}
	return err
}

func describeUploads(ctx context.Context, client *api.Client) string {
	all, _ := client.BackupProgress(ctx) // ignore errors, which are expected during a leader election
	var parts []string
	for _, p := range all {
		parts = append(parts, fmt.Sprintf("remote %s: %s of %s read, %s sent", p.Remote, byteSize(p.Done), byteSize(p.Total), byteSize(p.Uploaded)))
	}
	return oneLine(strings.Join(parts, "; "))
}

func printBackupOutcomes(c *console, kind string, outcomes []api.BackupOutcome) {
	for _, o := range outcomes {
		name := kind + cmp.Or(o.Label, o.Name)
		if o.Summary != "" {
			c.sayf("%s", oneLine(name+": "+o.Summary))
		}
		if o.Failure != "" {
			c.failText(&api.Error{Message: name + ": " + o.Failure, Hint: o.Hint}, nil)
		}
	}
}

func newBackupStatusCommand(c *console) *cobra.Command {
	var system string
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show how old each service's snapshots and backups are",
		Long: "Show, for each volume or service with data, the age of its newest snapshot, and the age of its data on each remote (backup\n" +
			"destination).\n\n" +
			"VERIFIED is the last test restore of any copy. PROVEN is the last restore drill, which restores the data from a remote and\n" +
			"starts the application on it. RESTORES IN is the time that the restore took in the last drill or, without a drill, in the\n" +
			"last test restore. SURVIVES ITS NODE names the best copy that would be left if the data's node were lost now.",
		Example: "  isonomia backup status\n  isonomia backup status --json | jq '.[] | select(.last_offsite == null)'",
		Args:    noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			list, err := client.BackupStatus(cmd.Context(), system)
			if err != nil {
				return err
			}
			if c.json {
				return printList(c, list)
			}
			if len(list) == 0 {
				c.sayf("No service has managed state (data that Isonomia snapshots and backs up).")
			} else {
				fmt.Fprint(c.out, renderBackupStatus(list, c.now(), c.paint(), c.wrapWidth()))
			}
			return showBackupProblems(cmd.Context(), c, client, system)
		}),
	}
	cmd.Flags().StringVar(&system, "system", "", "show only the system (deployed project) with this `NAME`")
	return cmd
}

func showBackupProblems(ctx context.Context, c *console, client *api.Client, system string) error {
	remotes, err := client.Remotes(ctx)
	if err != nil {
		return err
	}
	fmt.Fprint(c.out, renderRemoteTraffic(remotes, c.paint(), c.wrapWidth()))
	if !slices.ContainsFunc(remotes, func(r api.Remote) bool { return !r.ReadOnly }) {
		c.warn("nothing is backed up, because there is no writable remote to store backups on: see isonomia backup remote --help")
	}
	all, err := client.Overview(ctx, false)
	problems := slices.DeleteFunc(all.Problems, func(p api.Problem) bool {
		return system != "" && p.System != "" && p.System != system || !api.ConcernsBackups(p.Code)
	})
	fmt.Fprint(c.out, c.withContextFlag(renderProblems(problems, system, c.now(), c.paint(), c.wrapWidth())))
	return err
}

func renderRemoteTraffic(remotes []api.Remote, p painter, width int) string {
	if !slices.ContainsFunc(remotes, func(r api.Remote) bool { return r.Traffic.Month != "" }) {
		return ""
	}
	var t table
	t.head(p, "REMOTE", "MONTH", "REQUESTS", "SENT", "RECEIVED")
	for _, r := range remotes {
		for _, of := range []api.RemoteTraffic{r.TrafficBefore, r.Traffic} {
			if of.Month != "" {
				t.row(plain(r.Name), plain(of.Month), plain(number(uint64(of.Requests))), plain(byteSize(of.Sent)), plain(byteSize(of.Received)))
			}
		}
	}
	return "\n" + t.render(width)
}

func renderBackupStatus(list []api.BackupStatus, now time.Time, p painter, width int) string {
	span := func(seconds *float64, otherwise string) string {
		if seconds == nil {
			return otherwise
		}
		if *seconds < 10 {
			return fmt.Sprintf("%.1fs", max(*seconds, 0.1))
		}
		return duration(time.Duration(*seconds * float64(time.Second)))
	}
	var t table
	t.head(p, "SYSTEM", "SERVICE", "SNAPSHOT", "VERIFIED", "PROVEN", "RESTORES IN", "AGE OFF-SITE", "SURVIVES ITS NODE")
	var leftOut strings.Builder
	for _, s := range list {
		if d := s.LeftOut; d != nil {
			fmt.Fprintln(&leftOut, oneLine(fmt.Sprintf("%s: %s is not backed up: %s", s.System, d.Path, d.Reason)))
			continue
		}
		offsite := cell{}
		var copies []string
		for _, r := range s.Remotes {
			text := r.Remote + ": " + span(r.AgeSeconds, "no copy")
			if r.Bad != 0 {
				text += fmt.Sprintf(" (snapshot %d there is bad)", r.Bad)
			}
			if r.Doubt != "" {
				text, offsite = text+" ("+r.Doubt+")", cell{"", p.red}
			}
			copies = append(copies, text)
		}
		offsite.text = cmp.Or(strings.Join(copies, ", "), "not backed up")
		verified, proven := timeAgoOrNeverCell(now, s.LastVerified, p), timeAgoOrNeverCell(now, s.LastProven, p)
		if s.BadSnapshot != 0 {
			verified = cell{fmt.Sprintf("snapshot %d is bad", s.BadSnapshot), p.red}
		}
		if d := s.FailedDrill; d != nil {
			proven = cell{string(d.Verdict) + " " + ago(now, d.At) + " ago", p.red}
		}
		t.row(plain(s.System), plain(cmp.Or(s.Label, s.Service)), timeAgoOrNeverCell(now, s.LastSnapshot, p), verified, proven,
			plain(span(s.RestoreSeconds, "-")), offsite, survivalCell(s.Survival, now, p))
	}
	return t.render(width) + leftOut.String()
}

func survivalCell(s *api.Survival, now time.Time, p painter) cell {
	switch {
	case s == nil:
		return plain("-")
	case !s.Survives:
		return cell{"no", p.red}
	case s.AsOf.IsZero():
		return plain(s.Copy)
	}
	return plain(s.Copy + ", " + ago(now, s.AsOf) + " old")
}

func timeAgoOrNeverCell(now time.Time, t *time.Time, p painter) cell {
	if t == nil {
		return cell{"never", p.yellow}
	}
	return plain(ago(now, *t) + " ago")
}

func newBackupListCommand(c *console) *cobra.Command {
	var only string
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the backups on the remotes",
		Long: "List the backups on the remotes (backup destinations), newest first. The column KEPT shows why the retention policy keeps\n" +
			"each backup. With --json, the output also lists the snapshots in each backup.",
		Example: "  isonomia backup list\n  isonomia backup list --remote nas --json",
		Args:    noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			list, failure := listBackups(cmd.Context(), client, only)
			switch {
			case c.json && failure == nil:
				return printList(c, list)
			case !c.json && len(list) > 0:
				fmt.Fprint(c.out, renderBackups(list, c.now(), c.paint(), c.wrapWidth()))
			case failure == nil:
				c.sayf("There is no backup. See isonomia backup --help.")
			}
			return failure
		}),
	}
	cmd.Flags().StringVar(&only, "remote", "", "use only the backup remote with this `NAME`")
	return cmd
}

// listBackups returns the backups on all reachable remotes, and the error of the first remote that fails.
func listBackups(ctx context.Context, client *api.Client, only string) (all []api.Backup, failure error) {
	if only != "" {
		return client.Backups(ctx, only)
	}
	remotes, failure := client.Remotes(ctx)
	for _, r := range remotes {
		list, err := client.Backups(ctx, r.Name)
		all, failure = append(all, list...), cmp.Or(failure, err)
	}
	return all, failure
}

func renderBackups(list []api.Backup, now time.Time, p painter, width int) string {
	var t table
	t.head(p, "REMOTE", "BACKUP", "MADE", "AGO", "SNAPSHOTS", "SIZE", "KEPT", "DAMAGE")
	for _, b := range list {
		newest := slices.CompactFunc(b.Snapshots, func(x, y api.BackupSnapshot) bool { return x.System == y.System && x.Service == y.Service })
		var size int64
		for _, snap := range newest {
			size += snap.Size
		}
		kept := plain(b.Kept)
		if b.Expired {
			kept = cell{"expired", p.dim}
		} else if len(b.Unrecovered) > 0 {
			kept = cell{b.Kept + ": " + strings.Join(b.Unrecovered, ", "), p.yellow}
		}
		t.row(plain(b.Remote), plain(b.ID), plain(b.At.UTC().Format(time.RFC3339)), plain(ago(now, b.At)), plain(strconv.Itoa(len(newest))), plain(byteSize(size)), kept, cell{b.Damage, p.red})
	}
	return t.render(width)
}
