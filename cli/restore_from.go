package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// restoreSourceFlags make restore take its data from another system, a backup, or a point in time.
type restoreSourceFlags struct {
	system, backup, remote, at string
	target                     time.Time // the value of --at, as parsed by check
}

func (s *restoreSourceFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.system, "from-system", "", "restore from the service with the same name in another `SYSTEM` (deployed project)")
	cmd.Flags().StringVar(&s.backup, "from-backup", "", "restore from the backup with this `ID`; a time or \"latest\" also selects a backup")
	cmd.Flags().StringVar(&s.at, "at", "", "restore a PostgreSQL server, or one of its databases, to this point in `TIME`")
	cmd.Flags().StringVar(&s.remote, "remote", "", "with --from-backup: `NAME` of the backup remote, if there are several")
}

func (s restoreSourceFlags) isSet() bool { return s != restoreSourceFlags{} }

// check validates the flags. It rejects empty values, such as from an unset shell variable, which would restore the wrong data.
func (s *restoreSourceFlags) check(cmd *cobra.Command) (err error) {
	if cmd.Flags().Changed("at") {
		if s.target, err = parseRestoreTime(s.at, time.Local); err != nil {
			return err
		}
	}
	switch changed := cmd.Flags().Changed; {
	case changed("from-system") && s.system == "", changed("from-backup") && s.backup == "":
		return usagef("", "--from-system and --from-backup need a value")
	case s.at != "" && cmd.Flags().NArg() == 0:
		return usagef("name the PostgreSQL server or one of its databases", "--at is for one service, and none was named")
	case s.at != "" && (changed("dry-run") || changed("node")):
		return usagef("isonomia snapshots shows the periods that can be restored", "--at cannot be combined with --dry-run or --node")
	case s.remote != "" && s.backup == "":
		return usagef("add --from-backup latest", "--remote selects the remote that stores a backup, so it needs --from-backup")
	case s.isSet() && changed("dry-run") && !changed("path"):
		return usagef("the plan can be made only after the snapshot is copied, and a dry run copies nothing", "--dry-run cannot be combined with --from-system or --from-backup")
	case s.isSet() && changed("node"):
		return usagef("restore first, and then move the service", "--node cannot be combined with --from-system or --from-backup")
	}
	return nil
}

// describeSourceAndTarget returns the part of the confirmation prompt that says where the data comes from, and which system receives it.
func (s restoreSourceFlags) describeSourceAndTarget(system string) string {
	text := fmt.Sprintf(" in system %s with the data of system %s", system, cmp.Or(s.system, system))
	if s.backup != "" {
		text += " in backup " + s.backup
	}
	if s.at != "" {
		text += " as it was at " + s.target.Format(time.RFC3339Nano)
	}
	return text
}

// copySnapshots asks for confirmation unless yes is set, and has the node copy the source's snapshots. It returns the requests that restore the copies.
// If those delete files in a host path, it shows their plans and asks again.
func (s restoreSourceFlags) copySnapshots(ctx context.Context, c *console, client *api.Client, asked api.RestoreRequest, yes bool) ([]api.RestoreRequest, error) {
	req := api.WholeCopyRequest{System: asked.System, Service: asked.Service, Generation: asked.Generation,
		FromSystem: s.system, FromBackup: backupSelectorWithZone(s.backup), Remote: s.remote, At: s.target}
	if !yes || s.system != "" || req.Service == "" { // show what the node would copy, and pin the request to that
		shown, err := client.CopyForRestore(ctx, api.WholeCopyRequest{CopySnapshotRequest: req.CopySnapshotRequest, DryRun: true})
		if err != nil {
			return nil, err
		}
		req.Services = shown.Services
		fmt.Fprint(c.talk(), renderWarnings(shown.Warnings, c.paint(), c.wrapWidth()))
		if shown.Backup != "" {
			req.FromBackup, s.backup = shown.Backup, shown.Backup
			fmt.Fprintf(c.talk(), "Backup %s was made %s ago.\n", oneLine(shown.Backup), ago(c.now(), shown.BackupAt))
		}
	}
	err := c.needsYes(yes, "restore")
	if err == nil && !yes {
		err = c.confirm(ctx, c.restoreQuestion(req.Services, asked.TakeOver, s.describeSourceAndTarget(req.System)))
	}
	if err != nil {
		return nil, err
	}
	copied, err := s.copy(ctx, c, client, req)
	for i := range copied.Restores {
		copied.Restores[i].TakeOver, copied.Restores[i].Force = asked.TakeOver, asked.Force
	}
	if err == nil && copied.HasHostPaths && !yes {
		err = c.confirmRestore(ctx, client, copied.Restores)
	}
	return copied.Restores, err
}

func (s restoreSourceFlags) copy(ctx context.Context, c *console, client *api.Client, req api.WholeCopyRequest) (api.WholeCopy, error) {
	show := c.display()
	defer show.Close()
	doing := "copying"
	if s.at != "" {
		doing = "recovering"
		show.Line("Taking the data of " + s.target.Format(time.RFC3339Nano) + " from the WAL archive. The service keeps running in the meantime.")
	}
	defer show.Meter(doing).End()
	copied, err := client.CopyForRestore(ctx, req)
	for _, note := range copied.Notes {
		show.Line(oneLine(note))
	}
	return copied, err
}

// parseRestoreTime parses the value of "restore --at". The seconds may have a fraction.
func parseRestoreTime(text string, zone *time.Location) (time.Time, error) {
	plain := strings.Replace(strings.TrimSpace(text), " UTC", "Z", 1)
	for _, clock := range []string{" 15:04:05", "T15:04:05", " 15:04", "T15:04"} {
		for _, offset := range []string{"", "Z07:00", "Z07", "Z0700", " Z07:00", " Z0700"} {
			if t, err := time.ParseInLocation(time.DateOnly+clock+offset, plain, zone); err == nil && !t.IsZero() {
				return t, nil
			}
		}
	}
	return time.Time{}, usagef("for example --at '2026-12-29 14:03:05' in local time, or --at 2026-12-29T14:03:05.25Z", "--at %q is not a date with a time", text)
}

// walCoverageNotes returns one line per PostgreSQL snapshot with archived WAL, giving the period it covers in a format that restore --at accepts.
func walCoverageNotes(list []api.Snapshot, zone *time.Location) string {
	const layout = "2006-01-02 15:04:05.000000Z07:00"
	var b strings.Builder
	for _, s := range list {
		if !s.CoversFrom.IsZero() {
			fmt.Fprintf(&b, "%s@%d covers %s to %s\n", oneLine(s.Service), s.Generation, s.CoversFrom.In(zone).Format(layout), s.CoversUntil.In(zone).Format(layout))
		}
	}
	return b.String()
}
